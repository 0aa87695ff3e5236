// Warp and block reductions with shuffles, in a fixed order. For .cu files.
//
// The reduced type T needs an identity T{}, merge(other), and down(offset), which returns the value of lane + offset.
// Only the lowest lane of each residue class gets the full result. The others hold partial results.
// Loops with unknown trip counts are not unrolled, as that would only enlarge the code.
#pragma once

#include "kernels/device/launch.h"

namespace skewbench::device {

__device__ inline float shuffle_down(float value, int offset) { return __shfl_down_sync(0xffffffffu, value, offset); }

/// N sums.
template <int N>
struct Sums {
  float values[N];
  __device__ void merge(const Sums& other) {
#pragma unroll
    for (int i = 0; i < N; ++i) values[i] += other.values[i];
  }
  __device__ Sums down(int offset) const {
    Sums result{};
#pragma unroll
    for (int i = 0; i < N; ++i) result.values[i] = shuffle_down(values[i], offset);
    return result;
  }
};

/// Count, mean and sum of squared deviations. add() takes one value (Welford, Technometrics 1962) and merge() takes
/// other moments (Chan, Golub and LeVeque, 1983). The count is exact up to 2^24 and approximate beyond.
struct Moments {
  float count, mean, squares;
  __device__ void add(float value) {
    count += 1;
    const float delta = value - mean;
    mean += delta / count;
    squares = fmaf(delta, value - mean, squares);
  }
  __device__ void merge(const Moments& other) {
    if (other.count == 0) return;  // also avoids 0 / 0 when both are empty
    const float before = count, delta = other.mean - mean;
    count += other.count;
    const float weight = other.count / count;
    mean = fmaf(delta, weight, mean);
    squares += fmaf(delta * delta, before * weight, other.squares);
  }
  __device__ Moments down(int offset) const {
    return {shuffle_down(count, offset), shuffle_down(mean, offset), shuffle_down(squares, offset)};
  }
};

/// Reduces the first kLanes lanes of a warp, grouped by lane index modulo kClasses (both powers of two).
/// Lane i gets the result of class i. All 32 lanes must call it.
template <int kLanes = kWarp, int kClasses = 1, class T>
__device__ inline void reduce_lanes(T& value) {
#pragma unroll
  for (int offset = kLanes / 2; offset >= kClasses; offset /= 2) value.merge(value.down(offset));
}

inline constexpr int kMaxWarps = 8;  ///< per block in the reductions below (256 threads)

/// Reduces over a block of whole warps into thread 0. All threads must call it.
/// `slots` has one element per warp and may be reused after the next barrier.
template <class T>
__device__ inline void reduce_block(T& value, T* slots) {
  reduce_lanes(value);
  if (threadIdx.x % kWarp == 0) slots[threadIdx.x / kWarp] = value;
  __syncthreads();  // the slots are written
  if (threadIdx.x < kWarp) {
    value = threadIdx.x < blockDim.x / kWarp ? slots[threadIdx.x] : T{};
    reduce_lanes<kMaxWarps>(value);
  }
}

/// Like reduce_block(), for a block of exactly kMaxWarps warps.
template <class T>
__device__ inline void reduce_whole_block(T& value, T* slots) {
  reduce_lanes(value);
  if (threadIdx.x % kWarp == 0) slots[threadIdx.x / kWarp] = value;
  __syncthreads();  // the slots are written
  if (threadIdx.x < kWarp) {
    value = slots[min(static_cast<int>(threadIdx.x), kMaxWarps - 1)];  // results of higher lanes are unused
    reduce_lanes<kMaxWarps>(value);
  }
}

/// Combines per-warp results, grouped by thread index modulo `classes`. Thread i gets the result of class i.
/// `slots` has `classes` elements per warp and may be reused after the next barrier.
template <class T>
__device__ inline void reduce_warps(T& value, int classes, int warps, T* slots) {
  const int lane = threadIdx.x % kWarp, warp = threadIdx.x / kWarp;
  if (lane < classes) slots[warp * classes + lane] = value;
  __syncthreads();  // the slots are written
  if (threadIdx.x >= classes) return;
  value = {};
  int other = 0;
#pragma unroll 1
  do value.merge(slots[other * classes + threadIdx.x]);
  while (++other < warps);
}

/// Like reduce_block(), but grouped by thread index modulo `classes` (a power of two up to 32).
template <class T>
__device__ inline void reduce_block_classes(T& value, int classes, T* slots) {
#pragma unroll 1
  for (int offset = kWarp / 2; offset != classes / 2; offset /= 2) value.merge(value.down(offset));
  reduce_warps(value, classes, blockDim.x / kWarp, slots);
}

/// Like reduce_block_classes(), for at most kMaxClasses (below 32) classes and exactly kMaxWarps warps.
template <int kMaxClasses, class T>
__device__ inline void reduce_whole_block_classes(T& value, int classes, T* slots) {
  reduce_lanes<kWarp, kMaxClasses>(value);
#pragma unroll 1
  for (int offset = kMaxClasses / 2; offset != classes / 2; offset /= 2) value.merge(value.down(offset));
  reduce_warps(value, classes, kMaxWarps, slots);
}

}  // namespace skewbench::device
