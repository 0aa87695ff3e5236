// Accesses are in assembly, so that the compiler neither removes nor merges them.
#include "tools/emulator/tests/access_patterns.h"

namespace skewbench::cuda_on_cpu {
namespace {

__device__ uint32_t offset_of(const AccessPattern& pattern) {
  return pattern.first + threadIdx.x / pattern.repeat * pattern.stride;
}

__device__ uint32_t shared_array() {
  __shared__ alignas(128) char array[kPatternBytes];
  return static_cast<uint32_t>(__cvta_generic_to_shared(array));
}

__device__ void load_word(const void* from) {
  uint32_t word;
  asm volatile("ld.global.u32 %0, [%1];" : "=r"(word) : "l"(from));
}

}  // namespace

__global__ void load_global_pattern(const char* global, AccessPattern pattern) {
  const char* const from = global + offset_of(pattern);
  uint32_t a, b, c, d;
  if (pattern.bytes == 1) asm volatile("ld.global.u8 %0, [%1];" : "=r"(a) : "l"(from));
  if (pattern.bytes == 4) load_word(from);
  if (pattern.bytes == 8) asm volatile("ld.global.v2.u32 {%0, %1}, [%2];" : "=r"(a), "=r"(b) : "l"(from));
  if (pattern.bytes == 16)
    asm volatile("ld.global.v4.u32 {%0, %1, %2, %3}, [%4];" : "=r"(a), "=r"(b), "=r"(c), "=r"(d) : "l"(from));
}

__global__ void store_shared_pattern(AccessPattern pattern) {
  const uint32_t to = shared_array() + offset_of(pattern);
  if (pattern.bytes == 1) asm volatile("st.shared.u8 [%0], %1;" ::"r"(to), "r"(0));
  if (pattern.bytes == 4) asm volatile("st.shared.u32 [%0], %1;" ::"r"(to), "r"(0));
  if (pattern.bytes == 8) asm volatile("st.shared.v2.u32 [%0], {%1, %1};" ::"r"(to), "r"(0));
  if (pattern.bytes == 16) asm volatile("st.shared.v4.u32 [%0], {%1, %1, %1, %1};" ::"r"(to), "r"(0));
}

__global__ void copy_pattern(const char* global, AccessPattern from, AccessPattern to, uint32_t sources) {
  asm volatile("cp.async.cg.shared.global [%0], [%1], 16, %2;" ::"r"(shared_array() + offset_of(to)),
               "l"(global + offset_of(from)), "r"(threadIdx.x < sources ? 16 : 0));
  asm volatile("cp.async.wait_all;");
}

__global__ void load_matrix_pattern(uint32_t stride) {
  uint32_t a, b;
  asm volatile("ldmatrix.sync.aligned.m8n8.x2.shared.b16 {%0, %1}, [%2];"
               : "=r"(a), "=r"(b)
               : "r"(shared_array() + threadIdx.x * stride));
}

__global__ void store_generic_pattern(float* global) {
  float* const array = threadIdx.x % 2 == 0 ? global : static_cast<float*>(__cvta_shared_to_generic(shared_array()));
  asm volatile("st.u32 [%0], %1;" ::"l"(array + threadIdx.x), "r"(0));
}

__global__ void load_in_turns(const float* rows, uint32_t rounds) {
#pragma unroll 1
  for (uint32_t i = 0; i < rounds; ++i)
    if (threadIdx.x / 8 == i % 4) load_word(rows + 32 * i + threadIdx.x);
  load_word(rows + threadIdx.x);
}

__global__ void load_triangle(const float* rows) {
#pragma unroll 1
  for (uint32_t i = 0; i <= threadIdx.x / 8; ++i) load_word(rows + 32 * i + threadIdx.x);
  load_word(rows + threadIdx.x);
}

}  // namespace skewbench::cuda_on_cpu
