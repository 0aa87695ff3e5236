// Test kernels with exactly one bug each, and their fixed versions. bugs_cuda_test.cc runs them in every thread order.
#pragma once

#include <cuda_runtime_api.h>

#include <vector>

namespace skewbench::cuda_on_cpu {

/// Device memory available to a test case. Launches are asynchronous.
struct BugData {
  static constexpr int kFloats = 4096;
  float* floats;  ///< kFloats elements; element i is i
};

struct BugCase {
  const char* name;
  const char* says[4];  ///< expected substrings of the finding; unused entries are null
  cudaError_t error;    ///< expected from the next synchronisation
  void (*buggy)(const BugData& data);
  void (*right)(const BugData& data);
};

/// All cases, registered by static objects.
inline std::vector<BugCase>& bug_cases() {
  static std::vector<BugCase> all;
  return all;
}
struct RegisteredBug {
  explicit RegisteredBug(const BugCase& bug) { bug_cases().push_back(bug); }
};

#if defined(__CUDACC__)
/// kernel<<<blocks, threads>>>(data.floats)
template <void (*kernel)(float*), int blocks, int threads>
void start(const BugData& data) {
  kernel<<<blocks, threads>>>(data.floats);
}
/// Defines a kernel that has a bug if kBug is true:
///   BUG(name, blocks, threads, error, "expected text", ...) { ... data ... }
#define BUG(name, blocks, threads, error, ...)                                                                 \
  template <bool kBug>                                                                                         \
  __global__ void name(float* data);                                                                           \
  const RegisteredBug name##_case{                                                                             \
      {#name, {__VA_ARGS__}, error, start<name<true>, blocks, threads>, start<name<false>, blocks, threads>}}; \
  template <bool kBug>                                                                                         \
  __global__ void name(float* data)

/// Zeroes an array, so a premature read is reported as a race rather than as uninitialised.
template <class T, int size>
__device__ void clear(T (&shared)[size]) {
  for (unsigned i = threadIdx.x; i < size; i += blockDim.x) shared[i] = T{};
  __syncthreads();
}
inline __device__ void sync(int barrier, int threads) {
  asm volatile("bar.sync %0, %1;" ::"r"(barrier), "r"(threads) : "memory");
}
inline __device__ void arrive(int barrier, int threads) {
  asm volatile("bar.arrive %0, %1;" ::"r"(barrier), "r"(threads) : "memory");
}
#endif

/// Launches a correct kernel with `bytes` of dynamic shared memory, with or without opting in.
/// Returns the launch status.
cudaError_t start_with_shared(const BugData& data, std::size_t bytes, bool opts_in);

/// Runs full-mask collectives in a warp with 8 active lanes.
/// The rest do not exist (40 threads) or have returned (64 threads).
void start_partial_warp(const BugData& data, int threads);

}  // namespace skewbench::cuda_on_cpu
