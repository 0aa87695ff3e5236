// Device helpers for batch norm: thread mapping over [rows, c], per-channel coefficients, and the workspace layout.
#pragma once

#include <cuda_pipeline_primitives.h>

#include "kernels/batch_norm/batch_norm.h"
#include "kernels/device/last_block.cuh"
#include "kernels/device/reduce.cuh"

namespace skewbench::batch_norm {

using device::kMaxWarps;
using device::kWarp;
using device::Pack;
using device::Sums;

inline dim3 launch_grid(const Shape& shape, int64_t parts) {
  return {static_cast<unsigned>(tiles(shape)), static_cast<unsigned>(parts)};
}

/// A thread's pack and first row within its block. Columns past c get the first pack's channels and no rows.
template <int N>
struct ThreadPosition {
  bool has_pack;
  int64_t channel, row;  // first of N channels; row in [0, rows), or past the last row
  int rows;
  __device__ explicit ThreadPosition(const Shape& shape) : rows(kBlock >> shape.log2_columns) {
    const int64_t pack = int64_t{blockIdx.x} * shape.columns + (threadIdx.x & (shape.columns - 1));
    has_pack = pack < shape.packs;
    channel = has_pack ? pack * N : 0;
    row = has_pack ? threadIdx.x >> shape.log2_columns : shape.rows;
  }
  __device__ int64_t offset(const Shape& shape, int64_t row_index) const { return row_index * shape.c + channel; }
};

/// Like device::Moments, for N channels with a common count, so that an update needs only one division.
template <int N>
struct ChannelMoments {
  float count;
  Pack<N> mean, squares;
  __device__ void add(const Pack<N>& value) {
    count += 1;
    const float weight = 1.0f / count;
#pragma unroll
    for (int i = 0; i < N; ++i) {
      const float delta = value.values[i] - mean.values[i];
      mean.values[i] = fmaf(delta, weight, mean.values[i]);
      squares.values[i] = fmaf(delta, value.values[i] - mean.values[i], squares.values[i]);
    }
  }
  __device__ void merge(const ChannelMoments& other) {
    if (other.count == 0) return;  // also avoids 0 / 0 when both are empty
    const float before = count;
    count += other.count;
    const float weight = other.count / count;
#pragma unroll
    for (int i = 0; i < N; ++i) {
      const float delta = other.mean.values[i] - mean.values[i];
      mean.values[i] = fmaf(delta, weight, mean.values[i]);
      squares.values[i] += fmaf(delta * delta, before * weight, other.squares.values[i]);
    }
  }
  __device__ ChannelMoments down(int offset) const {
    ChannelMoments result{device::shuffle_down(count, offset), {}, {}};
#pragma unroll
    for (int i = 0; i < N; ++i) {
      result.mean.values[i] = device::shuffle_down(mean.values[i], offset);
      result.squares.values[i] = device::shuffle_down(squares.values[i], offset);
    }
    return result;
  }
};

/// y = (x - centre) * scale + shift. The batch mean is centre + low, because one float represents a mean of 1e4 only to
/// within 5e-4. The low part is folded into shift.
template <int N>
struct ScaleShift {
  Pack<N> centre, scale, shift;
  __device__ Pack<N> operator()(const Pack<N>& x) const {
    Pack<N> y;
#pragma unroll
    for (int i = 0; i < N; ++i) y.values[i] = fmaf(x.values[i] - centre.values[i], scale.values[i], shift.values[i]);
    return y;
  }
};

/// Computes the coefficients from a channel's moments of x - pivot. All versions use the first row as the pivot.
/// It is within sqrt(rows) standard deviations of the mean (Samuelson's inequality), so the differences stay precise
/// for any mean.
__device__ inline ScaleShift<1> scale_shift_from(float pivot, float mean, float variance, float eps, float gamma,
                                                 float beta) {
  const float centre = pivot + mean, low = mean - (centre - pivot), scale = gamma / sqrtf(variance + eps);
  return {{centre}, {scale}, {fmaf(-low, scale, beta)}};
}

/// Computes the coefficients from given statistics.
template <int N>
__device__ inline ScaleShift<N> scale_shift_given(const ForwardInference& a, float eps, int64_t channel) {
  const Pack<N> gamma = device::load<N>(a.gamma + channel), variance = device::load<N>(a.variance + channel);
  return {device::load<N>(a.mean + channel),
          device::map_elements(
              [eps](float gamma_value, float variance_value) { return gamma_value / sqrtf(variance_value + eps); },
              gamma, variance),
          device::load<N>(a.beta + channel)};
}

/// dx = factor * g - ((x - mean) * slope + shift)
///    = gamma * rstd * (g - mean(g) - d * rstd^2 * mean(g * d)),  with d = x - mean.
/// With frozen statistics, slope and shift are zero.
template <int N>
struct InputGradient {
  Pack<N> mean, factor, slope, shift;
  __device__ Pack<N> operator()(const Pack<N>& x, const Pack<N>& g) const {
    Pack<N> dx;
#pragma unroll
    for (int i = 0; i < N; ++i)
      dx.values[i] =
          fmaf(g.values[i], factor.values[i], -fmaf(x.values[i] - mean.values[i], slope.values[i], shift.values[i]));
    return dx;
  }
};

/// factor, slope and shift of one channel from its sums of g and of g * (x - mean), which also give dbeta and dgamma.
/// One thread per channel calls channel_gradient(), which writes all per-channel outputs.
struct ChannelGradient {
  float factor, slope, shift;
};
__device__ inline ChannelGradient channel_gradient(const Backward& a, float eps, int64_t channel, const Sums<2>& sums) {
  const float rstd = 1.0f / sqrtf(a.variance[channel] + eps), factor = a.gamma[channel] * rstd,
              rows = static_cast<float>(a.rows);
  a.dbeta[channel] = sums.values[0];
  a.dgamma[channel] = sums.values[1] * rstd;
  if (a.mean_out) {
    a.mean_out[channel] = a.mean[channel];
    a.variance_out[channel] = a.variance_factor * a.variance[channel];
  }
  return {factor, factor * rstd * rstd * (sums.values[1] / rows), factor * (sums.values[0] / rows)};
}

/// Workspace of the versions that split rows over blocks: partial results [parts, kTerms, c],
/// and combined coefficients [3, c].
template <int kTerms>
struct Workspace {
  float* terms;
  float* coefficients;
  unsigned* counters;  // one per tile of channels
  int64_t c;
  Workspace(void* memory, int64_t parts, int64_t c_, device::Stream stream)
      : terms(static_cast<float*>(memory)), coefficients(terms + parts * kTerms * c_),
        counters(device::counters(stream)), c(c_) {}
  __device__ float* term(int64_t part, int which) const { return terms + (part * kTerms + which) * c; }
  __device__ float* coefficient(int which) const { return coefficients + which * c; }
  __device__ void set_coefficients(int64_t channel, float first, float second, float third) const {
    coefficient(0)[channel] = first;
    coefficient(1)[channel] = second;
    coefficient(2)[channel] = third;
  }
};
using MomentsWorkspace = Workspace<3>;  // count, mean - pivot, squares; then centre, scale, shift
using SumsWorkspace = Workspace<2>;     // g, g * (x - mean); then factor, slope, shift

/// Stores one part's results for the N channels that start at `channel`.
template <int N>
__device__ inline void store_sums(const MomentsWorkspace& workspace, int64_t part, int64_t channel,
                                  const ChannelMoments<N>& moments) {
  Pack<N> count;
#pragma unroll
  for (int i = 0; i < N; ++i) count.values[i] = moments.count;
  device::store(workspace.term(part, 0) + channel, count);
  device::store(workspace.term(part, 1) + channel, moments.mean);
  device::store(workspace.term(part, 2) + channel, moments.squares);
}
template <int N>
__device__ inline void store_sums(const SumsWorkspace& workspace, int64_t part, int64_t channel,
                                  const Sums<2 * N>& sums) {
#pragma unroll
  for (int which = 0; which < 2; ++which) {
    Pack<N> pack;
#pragma unroll
    for (int i = 0; i < N; ++i) pack.values[i] = sums.values[which * N + i];
    device::store(workspace.term(part, which) + channel, pack);
  }
}

/// Loads what store_sums() stored in another block.
template <int N>
__device__ inline ChannelMoments<N> load_sums(const MomentsWorkspace& workspace, int64_t part, int64_t channel) {
  const auto term = [&](int which) { return device::load_part<N>(workspace.term(part, which) + channel); };
  return {term(0).values[0], term(1), term(2)};
}
template <int N>
__device__ inline Sums<2 * N> load_sums(const SumsWorkspace& workspace, int64_t part, int64_t channel) {
  const Pack<N> g = device::load_part<N>(workspace.term(part, 0) + channel),
                gx = device::load_part<N>(workspace.term(part, 1) + channel);
  Sums<2 * N> sums;
#pragma unroll
  for (int i = 0; i < N; ++i) {
    sums.values[i] = g.values[i];
    sums.values[N + i] = gx.values[i];
  }
  return sums;
}

/// Loads the coefficients that the previous kernel combined from all parts.
template <int N>
__device__ inline ScaleShift<N> load_coefficients(const MomentsWorkspace& workspace, int64_t channel) {
  return {device::load<N>(workspace.coefficient(0) + channel), device::load<N>(workspace.coefficient(1) + channel),
          device::load<N>(workspace.coefficient(2) + channel)};
}
template <int N>
__device__ inline InputGradient<N> load_coefficients(const SumsWorkspace& workspace, const float* mean,
                                                     int64_t channel) {
  return {device::load<N>(mean + channel), device::load<N>(workspace.coefficient(0) + channel),
          device::load<N>(workspace.coefficient(1) + channel), device::load<N>(workspace.coefficient(2) + channel)};
}

/// Adds an element's g and g * (x - mean) to the sums of its N channels.
template <int N>
__device__ inline void add_gradient(Sums<2 * N>& sums, const Pack<N>& g, const Pack<N>& x, const Pack<N>& mean) {
#pragma unroll
  for (int i = 0; i < N; ++i) {
    sums.values[i] += g.values[i];
    sums.values[N + i] = fmaf(g.values[i], x.values[i] - mean.values[i], sums.values[N + i]);
  }
}

/// gamma * rstd, the factor of g with frozen statistics.
template <int N>
__device__ inline Pack<N> frozen_factor(const Backward& a, float eps, int64_t channel) {
  return device::map_elements([eps](float gamma, float variance) { return gamma / sqrtf(variance + eps); },
                              device::load<N>(a.gamma + channel), device::load<N>(a.variance + channel));
}

/// Elementwise difference and product.
template <int N>
__device__ inline Pack<N> difference(const Pack<N>& a, const Pack<N>& b) {
  return device::map_elements([](float left, float right) { return left - right; }, a, b);
}
template <int N>
__device__ inline Pack<N> product(const Pack<N>& a, const Pack<N>& b) {
  return device::map_elements([](float left, float right) { return left * right; }, a, b);
}

// Helpers for v4, which keeps all rows of four channels in shared memory.

/// Start and await the copies of this thread's rows. A thread reads only rows that it copied itself,
/// so no barrier is needed.
__device__ inline void start_copying(float4* to, const float* from, int64_t rows, int64_t c) {
#pragma unroll 1
  for (int64_t r = threadIdx.x; r < rows; r += kBlock) __pipeline_memcpy_async(&to[r], from + r * c, sizeof(float4));
}
__device__ inline void wait_for_copies() {
  __pipeline_commit();
  __pipeline_wait_prior(0);
}

/// Calls visit(row) for this thread's rows.
template <class Visit>
__device__ inline void for_own_rows(int64_t rows, Visit visit) {
#pragma unroll 1
  for (int64_t r = threadIdx.x; r < rows; r += kBlock) visit(r);
}
__device__ inline Pack<4> load_row(const float4* rows, int64_t r) { return device::load<4>(&rows[r].x); }

/// Sums term(x[row]) over the rows. Thread 0 gets the result.
template <class Term>
__device__ inline Sums<4> sum_of_rows(const float4* x, int64_t rows, Sums<4>* slots, Term term) {
  Sums<4> sums{};
  for_own_rows(rows, [&](int64_t r) {
    const Pack<4> value = term(load_row(x, r));
    sums.merge({value.values[0], value.values[1], value.values[2], value.values[3]});
  });
  device::reduce_whole_block(sums, slots);
  return sums;
}

}  // namespace skewbench::batch_norm
