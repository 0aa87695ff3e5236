// Device helpers for group norm: thread mapping within a group, and coefficients derived from a group's sums.
#pragma once

#include <cuda_pipeline_primitives.h>

#include "kernels/device/pack.cuh"
#include "kernels/device/reduce.cuh"
#include "kernels/group_norm/group_norm.h"

namespace skewbench::group_norm {

using device::kMaxWarps;
using device::kWarp;
using device::Moments;
using device::Pack;
using device::Sums;

// Threads per block. Eight blocks fill an SM and are expected to hide each other's barriers.
inline constexpr int kMaxThreads = kMaxWarps * kWarp;

/// Nulls the pointers that the problem's flags disable, since kernels test only the pointers.
inline Forward without_unused(Forward a) {
  if (!a.problem.affine) {
    a.gamma = nullptr;
    a.beta = nullptr;
  }
  if (!a.problem.add) a.residual = nullptr;
  return a;
}
inline Backward without_unused(Backward a) {
  if (!a.problem.affine) {
    a.gamma = nullptr;
    a.dgamma = nullptr;
    a.dbeta = nullptr;
  }
  if (!a.problem.relu) a.y = nullptr;
  if (!a.problem.add) a.dresidual = nullptr;
  return a;
}

/// Dimensions and thread mapping of a group with k = c / groups channels, taken in packs of N.
/// `columns` threads cover the packs and thread rows cover the pixels.
/// `columns` is a power of two up to 32, so shuffles can reduce over pixels. In NHWC a group has runs of k floats
/// at a stride of c, and a warp's access covers 32 / columns runs. For k >= 8 these are whole 32-byte sectors.
/// For smaller k, the blocks of adjacent groups are expected to find the rest of a sector in L2.
struct Shape {
  int64_t pixels, c, packs;  // packs of a group in one pixel
  int columns, log2_columns;
  float eps, size;  // size: elements of a group
};

inline Shape make_shape(const Problem& problem, int n) {
  const int64_t k = problem.c / problem.groups;
  Shape shape{problem.pixels, problem.c, k / n, 1, 0, problem.eps, static_cast<float>(problem.pixels * k)};
  while (shape.columns < kWarp && shape.columns < shape.packs) {
    shape.columns *= 2;
    ++shape.log2_columns;
  }
  return shape;
}

/// Block size for this shape: whole warps, but no more than have work.
inline int threads_for(const Shape& shape) {
  if (shape.pixels >= kMaxThreads / shape.columns) return kMaxThreads;
  return static_cast<int>(ceil_div(shape.pixels * shape.columns, kWarp)) * kWarp;
}

/// A thread's position in a group. It handles these packs:
///   for (int64_t q = at.column; q < shape.packs; q += shape.columns)      one iteration if k <= 32 N
///     for (int64_t p = at.row; p < shape.pixels; p += at.rows)
///       at.offset(shape, p, q)
/// A thread with column >= packs or row >= pixels has none; it only takes part in reductions.
template <int N>
struct ThreadPosition {
  int64_t group, channel, base;  // index in [0, n * groups), first channel in [0, c), offset of the first element
  int64_t sample_channel;        // offset of the first channel in [n, c]
  int column, row, rows;         // column in [0, shape.columns), row in [0, rows)
  __device__ ThreadPosition(const Shape& shape, int64_t groups, int64_t sample, int64_t g)
      : group(sample * groups + g), channel(g * shape.packs * N), base(sample * shape.pixels * shape.c + channel),
        sample_channel(sample * shape.c + channel), column(threadIdx.x & (shape.columns - 1)),
        row(threadIdx.x >> shape.log2_columns), rows(blockDim.x >> shape.log2_columns) {}
  __device__ int64_t offset(const Shape& shape, int64_t p, int64_t q) const { return base + p * shape.c + q * N; }
};

template <int N>
__device__ inline Pack<N> broadcast(float value) {
  Pack<N> result;
#pragma unroll
  for (int i = 0; i < N; ++i) result.values[i] = value;
  return result;
}

/// Statistics of a group. The mean is centre + low, because one float represents a mean of 1e4 only to within 5e-4.
struct Statistics {
  float centre, low, rstd;
};

/// Computes the statistics from moments of x - pivot. All versions use the group's first element as the pivot.
/// It is within sqrt(size) standard deviations of the mean (Samuelson's inequality), so the differences stay precise
/// for any mean.
__device__ inline Statistics statistics_from(float pivot, float mean, float variance, float eps) {
  const float centre = pivot + mean;
  return {centre, mean - (centre - pivot), 1.0f / sqrtf(variance + eps)};
}

/// Saves the statistics for the backward pass.
template <int N>
__device__ inline void save_statistics(const Forward& a, const ThreadPosition<N>& at, const Statistics& statistics) {
  a.mean[at.group] = statistics.centre;
  a.rstd[at.group] = statistics.rstd;
}

/// y = (x - centre) * scale + shift for the N channels that start at `channel`.
/// gamma is null without affine parameters.
template <int N>
struct ScaleShift {
  float centre;
  Pack<N> scale, shift;
  ScaleShift() = default;
  __device__ ScaleShift(const Statistics& statistics, const float* gamma, const float* beta, int64_t channel)
      : centre(statistics.centre), scale(broadcast<N>(1)), shift(broadcast<N>(0)) {
    if (gamma) {
      scale = device::load<N>(gamma + channel);
      shift = device::load<N>(beta + channel);
    }
#pragma unroll
    for (int i = 0; i < N; ++i) {
      scale.values[i] *= statistics.rstd;
      shift.values[i] = fmaf(-statistics.low, scale.values[i], shift.values[i]);
    }
  }
  __device__ Pack<N> operator()(const Pack<N>& x) const {
    Pack<N> y;
#pragma unroll
    for (int i = 0; i < N; ++i) y.values[i] = fmaf(x.values[i] - centre, scale.values[i], shift.values[i]);
    return y;
  }
};

/// Group means of gamma * g and of gamma * g * (x - mean) * rstd.
struct GradientMeans {
  float g, gx;
};

/// dx = rstd * (gamma * g - means.g - xhat * means.gx) = g * factor - ((x - mean) * slope + shift)
template <int N>
struct InputGradient {
  float mean, slope, shift;
  Pack<N> factor;
  InputGradient() = default;
  __device__ InputGradient(float mean_, float rstd, const GradientMeans& means, const float* gamma, int64_t channel)
      : mean(mean_), slope(rstd * rstd * means.gx), shift(rstd * means.g), factor(broadcast<N>(1)) {
    if (gamma) factor = device::load<N>(gamma + channel);
#pragma unroll
    for (int i = 0; i < N; ++i) factor.values[i] *= rstd;
  }
  __device__ Pack<N> operator()(const Pack<N>& x, const Pack<N>& g) const {
    Pack<N> dx;
#pragma unroll
    for (int i = 0; i < N; ++i)
      dx.values[i] = fmaf(g.values[i], factor.values[i], -fmaf(x.values[i] - mean, slope, shift));
    return dx;
  }
};

/// x and g of a pack.
template <int N>
struct Element {
  Pack<N> x, g;
};

/// Adds an element's g and g * (x - mean) to the sums of its N channels.
template <int N>
__device__ inline void add_gradient(Sums<2 * N>& sums, const Element<N>& element, float mean) {
#pragma unroll
  for (int i = 0; i < N; ++i) {
    sums.values[i] += element.g.values[i];
    sums.values[N + i] = fmaf(element.g.values[i], element.x.values[i] - mean, sums.values[N + i]);
  }
}

/// Shared memory of gradient_means().
template <int N>
struct GradientScratch {
  Sums<2 * N> slots[kMaxThreads];
  GradientMeans means;
};

/// Takes pack q's sums of g and g * (x - mean) over all pixels and returns their contribution to the group's sums.
/// Also stores them in partial [2, n, c], if given, for sum_over_samples().
template <int N>
__device__ inline Sums<2> finish_channels(const Backward& a, const ThreadPosition<N>& at, int64_t q,
                                          const Sums<2 * N>& sums, float rstd, float* partial) {
  Sums<2> group{};
  const Pack<N> scale = a.gamma ? device::load<N>(a.gamma + at.channel + q * N) : broadcast<N>(1);
  Pack<N> g, gx;
#pragma unroll
  for (int i = 0; i < N; ++i) {
    g.values[i] = sums.values[i];
    gx.values[i] = sums.values[N + i] * rstd;
    group.merge({scale.values[i] * g.values[i], scale.values[i] * gx.values[i]});
  }
  if (partial) {
    float* const to = partial + at.sample_channel + q * N;
    device::store(to, g);
    device::store(to + a.n * a.problem.c, gx);
  }
  return group;
}

/// Computes a group's gradient means for all threads. load(p, q) returns the Element of pixel p and pack q and is
/// called once for each. Thread columns sum over the pixels, `columns` packs at a time, and are then added up.
template <int N, class Load>
__device__ inline GradientMeans gradient_means(const Backward& a, const Shape& shape, const ThreadPosition<N>& at,
                                               float mean, float rstd, float* partial, GradientScratch<N>& scratch,
                                               Load load) {
  Sums<2> group{};
  int64_t first = 0;
#pragma unroll 1
  do {
    const int64_t q = first + at.column;
    Sums<2 * N> sums{};
    if (q < shape.packs)
#pragma unroll 1
      for (int64_t p = at.row; p < shape.pixels; p += at.rows) add_gradient<N>(sums, load(p, q), mean);
    device::reduce_block_classes(sums, shape.columns, scratch.slots);
    if (threadIdx.x < shape.columns && q < shape.packs) group.merge(finish_channels(a, at, q, sums, rstd, partial));
    __syncthreads();  // frees the slots for the next packs
    first += shape.columns;
  } while (first < shape.packs);
  if (threadIdx.x < kWarp) device::reduce_lanes(group);  // all columns are in warp 0; its other lanes hold zeros
  if (threadIdx.x == 0) scratch.means = {group.values[0] / shape.size, group.values[1] / shape.size};
  __syncthreads();  // the means are ready
  return scratch.means;
}

/// Moments of four sequences with a common count.
struct FourMoments {
  float count;
  Pack<4> mean, squares;
  __device__ void add(const Pack<4>& x, float pivot) {
    count += 1;
    const float weight = 1.0f / count;
#pragma unroll
    for (int i = 0; i < 4; ++i) {
      const float value = x.values[i] - pivot, delta = value - mean.values[i];
      mean.values[i] = fmaf(delta, weight, mean.values[i]);
      squares.values[i] = fmaf(delta, value - mean.values[i], squares.values[i]);
    }
  }
  // Merges the four sequences. The count stays in packs, so the squares are divided by four as well.
  __device__ Moments all() const {
    const float centre = 0.25f * ((mean.values[0] + mean.values[1]) + (mean.values[2] + mean.values[3]));
    float sum = 0;
#pragma unroll
    for (int i = 0; i < 4; ++i)
      sum += fmaf(count * (mean.values[i] - centre), mean.values[i] - centre, squares.values[i]);
    return {count, centre, 0.25f * sum};
  }
};

/// Index into a group's [pixels, packs] in shared memory, four channels per slot.
/// Each thread copies and reads the elements of its own Place. Slots are dense, so adjacent threads use adjacent slots.
__device__ inline int slot_index(const Shape& shape, int64_t p, int64_t q) {
  return static_cast<int>(p * shape.packs + q);
}
__device__ inline Pack<4> load_slot(const float4* group, int slot) { return device::load<4>(&group[slot].x); }

/// Starts copying this thread's elements of the group.
__device__ inline void copy_group(float4* group, const float* from, const Shape& shape, const ThreadPosition<4>& at) {
  for (int64_t q = at.column; q < shape.packs; q += shape.columns)
    for (int64_t p = at.row; p < shape.pixels; p += at.rows)
      __pipeline_memcpy_async(&group[slot_index(shape, p, q)], from + at.offset(shape, p, q), sizeof(float4));
}

/// Waits for this thread's copies.
__device__ inline void wait_for_copies() {
  __pipeline_commit();
  __pipeline_wait_prior(0);
}

}  // namespace skewbench::group_norm
