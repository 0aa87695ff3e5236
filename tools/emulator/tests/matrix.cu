// Executes every supported form of mma, ldmatrix and cp.async with one warp. Fragments are gathered element by element
// following the PTX ISA's tables, so only the instruction itself is under test.
#include "tools/emulator/tests/instructions.h"

namespace skewbench::cuda_on_cpu {
namespace {

/// The element of row-major c and d [16][8] that register i holds.
__device__ float& sum_of(float* matrix, int i) {
  return matrix[(threadIdx.x / 4 + (i < 2 ? 0 : 8)) * 8 + 2 * (threadIdx.x % 4) + i % 2];
}

}  // namespace

__global__ void multiply_and_add(const uint32_t* a, const uint32_t* b, float* c, float* d) {
  const int group = threadIdx.x / 4, k = threadIdx.x % 4;
  asm volatile(
      "mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32 {%0, %1, %2, %3}, {%4, %5, %6, %7}, {%8, %9}, "
      "{%10, %11, %12, %13};"
      : "=f"(sum_of(d, 0)), "=f"(sum_of(d, 1)), "=f"(sum_of(d, 2)), "=f"(sum_of(d, 3))
      : "r"(a[group * 8 + k]), "r"(a[(group + 8) * 8 + k]), "r"(a[group * 8 + k + 4]), "r"(a[(group + 8) * 8 + k + 4]),
        "r"(b[k * 8 + group]), "r"(b[(k + 4) * 8 + group]), "f"(sum_of(c, 0)), "f"(sum_of(c, 1)), "f"(sum_of(c, 2)),
        "f"(sum_of(c, 3)));
}

// Matrix rows are stored permuted and 48 bytes apart in shared memory. outputs: [form][register][lane]
__global__ void load_matrices(const uint16_t* matrices, uint32_t* outputs) {
  __shared__ alignas(16) uint16_t rows[32][24];
  const uint32_t lane = threadIdx.x, slot = lane * 7 % 32;
  for (int i = 0; i < 8; ++i) rows[slot][i] = matrices[lane * 8 + i];
  asm volatile("bar.warp.sync 0xffffffff;" : : : "memory");
  const auto address = static_cast<uint32_t>(__cvta_generic_to_shared(rows[slot]));
  uint32_t r0, r1, r2, r3;
#define PUT(...)                              \
  for (const uint32_t word : {__VA_ARGS__}) { \
    outputs[lane] = word;                     \
    outputs += 32;                            \
  }
  asm volatile("ldmatrix.sync.aligned.m8n8.x1.shared.b16 {%0}, [%1];" : "=r"(r0) : "r"(address));
  PUT(r0)
  asm volatile("ldmatrix.sync.aligned.m8n8.x2.shared.b16 {%0, %1}, [%2];" : "=r"(r0), "=r"(r1) : "r"(address));
  PUT(r0, r1)
  asm volatile("ldmatrix.sync.aligned.m8n8.x4.shared.b16 {%0, %1, %2, %3}, [%4];"
               : "=r"(r0), "=r"(r1), "=r"(r2), "=r"(r3)
               : "r"(address));
  PUT(r0, r1, r2, r3)
}

// Each form copies 16 bytes per lane in pieces. The kernel then waits for all copies and outputs them.
#define COPIED(number, bytes, form, rest)                                   \
  for (uint32_t i = 0; i < 16; i += bytes)                                  \
    asm volatile("cp.async." form " [%0], [%1], " rest ";"                  \
                 :                                                          \
                 : "r"(address + (number) * 512 + i), "l"(source + i),      \
                   "r"(source_bytes > i ? min(source_bytes - i, bytes) : 0) \
                 : "memory");
__global__ void copy_asynchronously(const char* from, uint32_t source_bytes, char* to) {
  __shared__ alignas(16) char bytes[kAsyncForms][32][16];
  const auto address = static_cast<uint32_t>(__cvta_generic_to_shared(bytes[0][threadIdx.x]));
  const auto source = reinterpret_cast<uint64_t>(from + 16 * threadIdx.x);
  COPIED(0, 4u, "ca.shared.global", "4")
  COPIED(1, 8u, "ca.shared.global", "8")
  COPIED(2, 16u, "ca.shared.global", "16")
  COPIED(3, 16u, "cg.shared.global", "16")
  asm volatile("cp.async.commit_group;");
  COPIED(4, 4u, "ca.shared.global", "4, %2")
  COPIED(5, 8u, "ca.shared.global", "8, %2")
  COPIED(6, 16u, "cg.shared.global", "16, %2")
  asm volatile("cp.async.commit_group;");
  COPIED(7, 16u, "ca.shared.global", "16, %2")
  const auto put = [&](int form) {
    for (int i = 0; i < 16; ++i) to[(form * 32 + threadIdx.x) * 16 + i] = bytes[form][threadIdx.x][i];
  };
  asm volatile("cp.async.wait_group 1;" : : : "memory");
  for (int form = 0; form < 4; ++form) put(form);
  asm volatile("cp.async.wait_group 0;" : : : "memory");
  for (int form = 4; form < 7; ++form) put(form);
  asm volatile("cp.async.wait_all;" : : : "memory");
  for (int form = 7; form < kAsyncForms; ++form) put(form);
}

}  // namespace skewbench::cuda_on_cpu
