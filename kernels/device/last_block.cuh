// Lets the block that finishes last add up the partial results of a set of blocks, which saves a second launch.
// For .cu files.
//
//   parts[blockIdx.x] = ...;
//   if (!is_last_block(counter, gridDim.x)) return;
//   for (i = 0; i < gridDim.x; ++i) sum += load_part(parts + i).values[0];
//
// Scheduling decides which block is last, but not the order of the sum, so the result is deterministic.
// No block waits for another, so the grid need not be resident at once. See "Memory Fence Functions" in the CUDA C++
// Programming Guide, and the release and acquire patterns in the PTX ISA's "Memory Consistency Model".
#pragma once

#include "kernels/device/counters.h"
#include "kernels/device/pack.cuh"

namespace skewbench::device {

/// Returns true in all threads of the last of the `blocks` blocks that share `counter`, one of counters().
/// That block sees everything that the others wrote before their call, and leaves the counter at zero.
/// All threads of the block must call it.
__device__ inline bool is_last_block(unsigned* counter, unsigned blocks) {
  __syncthreads();  // the block's writes precede thread 0's fence
  bool is_last = false;
  if ((threadIdx.x | threadIdx.y | threadIdx.z) == 0) {
    __threadfence();                                         // releases them
    is_last = atomicInc(counter, blocks - 1) == blocks - 1;  // wraps to zero
    if (is_last) __threadfence();                            // acquires those of the other blocks
  }
  return __syncthreads_or(is_last);
}

/// Loads N floats that another block of this launch wrote.
/// Assembly keeps the compiler from choosing the read-only cache, which fences do not keep coherent.
template <int N = 1>
__device__ inline Pack<N> load_part(const float* from) {
  static_assert(N == 1 || N == 4, "one float, or one 16-byte access");
  Pack<N> value;
  if constexpr (N == 4)
    asm volatile("ld.global.cg.v4.f32 {%0, %1, %2, %3}, [%4];"
                 : "=f"(value.values[0]), "=f"(value.values[1]), "=f"(value.values[2]), "=f"(value.values[3])
                 : "l"(__cvta_generic_to_global(from))
                 : "memory");
  else
    asm volatile("ld.global.cg.f32 %0, [%1];" : "=f"(value.values[0]) : "l"(__cvta_generic_to_global(from)) : "memory");
  return value;
}

/// Ends the backward pass of a per-sample norm. The grid's last block adds `parts` [2, n, c] over the samples,
/// in order, into `first` and `second` [c], which need no alignment. c is a multiple of N.
/// Does nothing if `parts` is null. All threads of the grid must call it.
template <int N>
__device__ inline void sum_over_samples(unsigned* counter, const float* parts, int64_t n, int64_t c, float* first,
                                        float* second) {
  if (!parts || !is_last_block(counter, gridDim.x * gridDim.y)) return;
#pragma unroll 1
  for (int64_t i = threadIdx.x * N; i < 2 * c; i += blockDim.x * N) {
    const float* const from = i < c ? parts + i : parts + n * c + (i - c);
    Pack<N> sum{};
#pragma unroll 4  // lets the loads overlap
    for (int64_t sample = 0; sample < n; ++sample)
      sum = map_elements([](float a, float b) { return a + b; }, sum, load_part<N>(from + sample * c));
    float* const to = i < c ? first + i : second + (i - c);
#pragma unroll
    for (int j = 0; j < N; ++j) to[j] = sum.values[j];
  }
}

}  // namespace skewbench::device
