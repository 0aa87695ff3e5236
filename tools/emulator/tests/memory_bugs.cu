// Out-of-bounds and misaligned accesses, reads of uninitialised shared memory, and accesses to the destination of
// a pending cp.async.
#include "tools/emulator/tests/bugs.h"

namespace skewbench::cuda_on_cpu {
namespace {

// --- bounds and alignment

constexpr int kLast = BugData::kFloats - 1;

BUG(past_an_array, 1, 32, cudaErrorIllegalAddress, "a write of 4 bytes of global memory at 0x",
    "0 bytes past the end of an allocation of 16384 bytes", "thread (3,0,0)", "memory_bugs.cu:") {
  data[kLast + (kBug && threadIdx.x == 3 ? 1 : -static_cast<int>(threadIdx.x))] = 1;
}

BUG(before_an_array, 1, 32, cudaErrorIllegalAddress, "a read of 4 bytes of global memory at 0x", "allocation of",
    "thread (0,0,0)") {
  data[32 + threadIdx.x] = data[static_cast<int>(threadIdx.x) - (kBug ? 1 : 0)];
}

// The last float4 straddles the end of the array.
BUG(half_past_an_array, 1, 1, cudaErrorIllegalAddress, "of 4 bytes of global memory",
    "12 bytes past the end of an allocation of 16384 bytes") {
  const auto shifted = reinterpret_cast<float4*>(data + (kBug ? 4 : 0));
  data[threadIdx.x] = shifted[BugData::kFloats / 4 - 1].w;
}

BUG(unaligned_vector, 1, 32, cudaErrorMisalignedAddress, "a read of 8 bytes", "which is not a multiple of 8") {
  const float2 value = *reinterpret_cast<const float2*>(data + (kBug ? 1 : 2));
  data[64 + threadIdx.x] = value.x + value.y;
}

BUG(through_null, 1, 32, cudaErrorIllegalAddress, "a write of 4 bytes of ", " at 0x") {
  float* const nowhere = reinterpret_cast<float*>(threadIdx.x * 0x10);
  *(kBug ? nowhere : data + threadIdx.x) = 1;
}

BUG(past_shared_memory, 1, 32, cudaErrorIllegalAddress, "a write of 4 bytes of shared memory at offset 128",
    "the block has 128 bytes", "thread (31,0,0)") {
  __shared__ float s[32];
  s[threadIdx.x + (kBug ? 1 : 0)] = data[threadIdx.x];
  __syncthreads();
  data[threadIdx.x] = s[31 - threadIdx.x];
}

BUG(before_shared_memory, 1, 32, cudaErrorIllegalAddress, "a read of 4 bytes of shared memory at offset -",
    "the block has 128 bytes") {
  __shared__ float s[32];
  s[threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  data[threadIdx.x] = s[static_cast<int>(threadIdx.x) - (kBug ? 8 : 0)];
}

template <bool kBug>
__global__ void dynamic_shared_memory(float* data) {
  extern __shared__ float dynamic[];
  dynamic[(kBug ? 2 : 1) * threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  data[threadIdx.x] = dynamic[threadIdx.x];
}
template <bool kBug>
void with_32_floats(const BugData& data) {
  dynamic_shared_memory<kBug><<<1, 32, 32 * sizeof(float)>>>(data.floats);
}

// The compiler cannot know which memory the pointer points to.
__device__ __noinline__ float read(const float* from, int i) { return from[i]; }

BUG(generic_pointer, 1, 32, cudaErrorIllegalAddress, "a read of 4 bytes of shared memory at offset 128",
    "the block has 128 bytes", "thread (31,0,0)") {
  __shared__ float s[32];
  s[threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  const float* const from = data[0] < 0 ? data : s;
  data[64 + threadIdx.x] = read(from, static_cast<int>(threadIdx.x) + (kBug ? 1 : 0));
}

BUG(local_array, 1, 32, cudaErrorIllegalAddress, "a read of 4 bytes of local memory", "outside this thread's arrays",
    "has 64 bytes") {
  float own[16];
  const int t = static_cast<int>(threadIdx.x);
  for (int i = 0; i < 16; ++i) own[i] = data[(i * t) % 64];
  data[64 + t] = read(own, kBug ? t + 1 : t % 16);
}

__global__ void write_all(float* data) { data[threadIdx.x] = 1; }

template <bool kBug>
void freed_memory(const BugData& data) {
  float* other = nullptr;
  if (cudaMalloc(reinterpret_cast<void**>(&other), 4096) != cudaSuccess) return;
  if (kBug && cudaFree(other) != cudaSuccess) return;
  write_all<<<1, 32>>>(other);
  write_all<<<1, 32>>>(data.floats);
  if (!kBug) (void)cudaFree(other);
}

// --- uninitialised shared memory: every block starts with fresh memory

BUG(one_thread_does_not_write, 1, 32, cudaErrorLaunchFailure,
    "a read of 4 bytes of shared memory at offset 20, which no thread of the block has written", "thread (4,0,0)") {
  __shared__ float s[32];
  if (!kBug || threadIdx.x != 5) s[threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  data[threadIdx.x] = s[threadIdx.x ^ 1];
}

// Three bytes of a word are written, and a word is read.
BUG(one_byte_is_missing, 1, 32, cudaErrorLaunchFailure,
    "a read of 4 bytes of shared memory at offset 8, which no thread of the block has written", "thread (2,0,0)") {
  __shared__ unsigned words[8];
  const unsigned t = threadIdx.x;
  if (!kBug || t != 11) reinterpret_cast<unsigned char*>(words)[t] = static_cast<unsigned char>(t);
  __syncthreads();
  if (t < 8) data[t] = static_cast<float>(words[t]);
}

BUG(atomic_without_initial_value, 1, 32, cudaErrorLaunchFailure,
    "an atomic operation of 4 bytes of shared memory at offset 0, which no thread") {
  __shared__ int count;
  if (!kBug && threadIdx.x == 0) count = 0;
  __syncthreads();
  atomicAdd(&count, 1);
  __syncthreads();
  data[threadIdx.x] = static_cast<float>(count);
}

// The second block does not see the first block's writes.
BUG(only_the_first_block_writes, 3, 32, cudaErrorLaunchFailure, "a read of 4 bytes of shared memory",
    "which no thread of the block has written") {
  __shared__ float s[32];
  if (!kBug || blockIdx.x == gridDim.x / 2) s[threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  data[64 + 32 * blockIdx.x + threadIdx.x] = s[31 - threadIdx.x];
}

BUG(vector_with_a_gap, 1, 32, cudaErrorLaunchFailure, "a read of 16 bytes of shared memory",
    "which no thread of the block has written") {
  __shared__ float4 s[32];
  auto* const floats = reinterpret_cast<float*>(s);
  for (int i = 0; i < (kBug ? 3 : 4); ++i) floats[4 * threadIdx.x + static_cast<unsigned>(i)] = data[threadIdx.x];
  __syncthreads();
  const float4 value = s[31 - threadIdx.x];
  data[threadIdx.x] = value.x + value.w;
}

// --- cp.async

__device__ void copy4(float* to, const float* from, int bytes = 4) {
  asm volatile(
      "cp.async.ca.shared.global [%0], [%1], 4, %2;" ::"r"(static_cast<unsigned>(__cvta_generic_to_shared(to))),
      "l"(from), "r"(bytes)
      : "memory");
}
__device__ void copy16(float* to, const float* from) {
  asm volatile("cp.async.cg.shared.global [%0], [%1], 16;" ::"r"(static_cast<unsigned>(__cvta_generic_to_shared(to))),
               "l"(from)
               : "memory");
}
__device__ void commit() { asm volatile("cp.async.commit_group;" ::: "memory"); }
template <int pending>
__device__ void wait_group() {
  asm volatile("cp.async.wait_group %0;" ::"n"(pending) : "memory");
}
__device__ void wait_all() { asm volatile("cp.async.wait_all;" ::: "memory"); }

// Even the issuing thread must wait before reading. A barrier does not count as a wait.
BUG(read_before_wait, 1, 32, cudaErrorLaunchFailure, "a read of 4 bytes of shared memory at offset",
    "where a cp.async of thread (", "is still pending") {
  __shared__ float s[32];
  copy4(&s[threadIdx.x], &data[threadIdx.x]);
  commit();
  if (!kBug) wait_group<0>();
  __syncthreads();
  data[64 + threadIdx.x] = s[threadIdx.x];
}

BUG(write_before_wait, 1, 32, cudaErrorLaunchFailure, "a write of 4 bytes of shared memory at offset",
    "where a cp.async of thread (") {
  __shared__ float s[32];
  copy4(&s[threadIdx.x], &data[threadIdx.x]);
  if (!kBug) wait_all();
  s[threadIdx.x] = 1;
  wait_all();
  data[64 + threadIdx.x] = s[threadIdx.x];
}

// Two groups are in flight, and the wait completes only the older one.
BUG(waits_for_the_older_group, 1, 32, cudaErrorLaunchFailure, "a read of 4 bytes of shared memory at offset",
    "where a cp.async of thread (") {
  __shared__ float s[2][32];
  for (int stage = 0; stage < 2; ++stage) {
    copy4(&s[stage][threadIdx.x], &data[32 * stage + static_cast<int>(threadIdx.x)]);
    commit();
  }
  wait_group<kBug ? 1 : 0>();
  __syncthreads();
  data[64 + threadIdx.x] = s[1][threadIdx.x];
}

// A wait covers only the thread's own copies.
BUG(wait_without_barrier, 1, 64, cudaErrorLaunchFailure, "of 4 bytes of shared memory at offset", "by thread (") {
  __shared__ float s[64];
  s[threadIdx.x] = 0;
  __syncthreads();
  copy4(&s[threadIdx.x], &data[threadIdx.x]);
  commit();
  wait_group<0>();
  if (!kBug) __syncthreads();
  data[64 + threadIdx.x] = s[63 - threadIdx.x];
}

// A double buffer whose next copy overwrites data that other threads are still reading.
BUG(copy_into_what_is_read, 1, 64, cudaErrorLaunchFailure, "of shared memory at offset") {
  __shared__ float s[2][64];
  const unsigned t = threadIdx.x;
  float sum = 0;
  copy4(&s[0][t], &data[t]);
  commit();
  for (unsigned k = 0; k < 4; ++k) {
    wait_group<0>();
    __syncthreads();
    if (k < 3) copy4(&s[kBug ? 0 : (k + 1) % 2][t], &data[64 * (k + 1) + t]);
    commit();
    sum += s[kBug ? 0 : k % 2][63 - t];
  }
  data[512 + t] = sum;
}

BUG(unaligned_copy, 1, 32, cudaErrorMisalignedAddress, "cp.async of 16 bytes", "both must be multiples of 16") {
  __shared__ __align__(16) float s[256];
  copy16(&s[4 * threadIdx.x + (kBug ? 2 : 0)], &data[4 * threadIdx.x]);
  wait_all();
  data[2048 + threadIdx.x] = s[4 * threadIdx.x + 2];
}

// The zero-filled tail of a copy is written but not read, so its source may be out of bounds.
BUG(copy_past_an_array, 1, 32, cudaErrorIllegalAddress, "a read of 4 bytes of global memory at",
    "0 bytes past the end of an allocation of 16384 bytes", "thread (31,0,0)") {
  __shared__ float s[32];
  copy4(&s[threadIdx.x], &data[BugData::kFloats - 31 + threadIdx.x], !kBug && threadIdx.x == 31 ? 0 : 4);
  wait_all();
  data[threadIdx.x] = s[threadIdx.x];
}

const RegisteredBug dynamic_shared_memory_case{
    {"dynamic_shared_memory",
     {"a write of 4 bytes of shared memory at offset ", "the block has 128 bytes"},
     cudaErrorIllegalAddress,
     with_32_floats<true>,
     with_32_floats<false>}};
const RegisteredBug freed_memory_case{
    {"freed_memory",
     {"a write of 4 bytes of global memory", "bytes into an allocation of 4096 bytes that was freed"},
     cudaErrorIllegalAddress,
     freed_memory<true>,
     freed_memory<false>}};

}  // namespace

cudaError_t start_with_shared(const BugData& data, std::size_t bytes, bool opts_in) {
  if (opts_in) {
    const cudaError_t refusal = cudaFuncSetAttribute(
        dynamic_shared_memory<false>, cudaFuncAttributeMaxDynamicSharedMemorySize, static_cast<int>(bytes));
    if (refusal != cudaSuccess) return refusal;
  }
  dynamic_shared_memory<false><<<1, 32, bytes>>>(data.floats);
  return cudaGetLastError();
}

}  // namespace skewbench::cuda_on_cpu
