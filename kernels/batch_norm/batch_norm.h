// Batch normalisation over the rows of a [rows, c] array (NHWC: rows = n*h*w), float32 (Ioffe & Szegedy, 2015).
//
//   y = gamma * (x - mean) / sqrt(variance + eps) + beta, per channel; with relu, max of that and 0
//
// Training uses the batch's mean and biased variance; inference uses given statistics.
// The caller maintains the running statistics.
#pragma once

#include <cstdint>

#include "kernels/device/capabilities.h"
#include "kernels/device/versions.h"

namespace skewbench::batch_norm {

struct Problem {
  int64_t c;  ///< channels
  double eps = 1e-5;
  bool relu = false;  ///< fused into the forward pass; the backward pass then masks dy where y is 0

  /// variance * unbiased_factor(rows) is the unbiased estimate, as frameworks keep it in running statistics. rows > 1.
  static double unbiased_factor(int64_t rows) { return double(rows) / double(rows - 1); }
  void validate(int64_t rows) const;  ///< throws Error unless c > 0, rows > 0 and eps is finite and positive
};

/// y = [relu](norm(x) [+ residual]) with the batch's mean and biased variance.
/// y may alias x; in v5 it may also alias the residual.
template <class T>
struct BasicForwardTraining {
  Problem problem;
  int64_t rows;
  const T* x;      ///< [rows, c]
  const T* gamma;  ///< [c], like beta
  const T* beta;
  const T* residual;  ///< [rows, c]; null: none
  T* y;               ///< [rows, c]
  T* mean;            ///< [c], like variance: the batch statistics
  T* variance;
  int64_t bytes_read() const { return 4 * (rows * problem.c * (residual ? 2 : 1) + 2 * problem.c); }
  int64_t bytes_written() const { return 4 * (rows * problem.c + 2 * problem.c); }
};
SKEWBENCH_OPERATION(ForwardTraining, forward_training_versions);

/// The forward pass with given statistics.
template <class T>
struct BasicForwardInference {
  Problem problem;
  int64_t rows;
  const T* x;     ///< [rows, c]
  const T* mean;  ///< [c], like variance, gamma and beta
  const T* variance;
  const T* gamma;
  const T* beta;
  const T* residual;  ///< [rows, c]; null: none
  T* y;               ///< [rows, c]
  int64_t bytes_read() const { return 4 * (rows * problem.c * (residual ? 2 : 1) + 4 * problem.c); }
  int64_t bytes_written() const { return 4 * rows * problem.c; }
};
SKEWBENCH_OPERATION(ForwardInference, forward_inference_versions);

/// Gradients of either forward pass. dresidual is dy masked by the ReLU. dx or dresidual may alias dy.
template <class T>
struct BasicBackward {
  Problem problem;
  int64_t rows;
  const T* x;  ///< [rows, c], like y and dy
  const T* y;  ///< ignored unless problem.relu
  const T* dy;
  const T* mean;  ///< [c], like variance and gamma
  const T* variance;
  const T* gamma;
  T* dx;         ///< [rows, c], like dresidual
  T* dresidual;  ///< null: not computed
  T* dgamma;     ///< [c], like dbeta
  T* dbeta;
  bool frozen = false;  ///< the statistics are constants, as in ForwardInference
  /// [c], or both null. They receive mean and variance_factor * variance, with which the caller updates its running
  /// statistics. On a GPU, that saves two launches.
  T* mean_out = nullptr;
  T* variance_out = nullptr;
  T variance_factor = 1;
  int64_t bytes_read() const { return 4 * (rows * problem.c * (problem.relu ? 3 : 2) + 3 * problem.c); }
  int64_t bytes_written() const {
    return 4 * (rows * problem.c * (dresidual ? 2 : 1) + (mean_out ? 4 : 2) * problem.c);
  }
};
using Backward = BasicBackward<float>;
template <class T>
void run_ref(const BasicBackward<T>&);
void run_host(const Backward&);

// Frozen statistics have their own CUDA versions.
device::Versions<Backward> backward_training_versions();
device::Versions<Backward> backward_frozen_versions();
inline auto versions_of(const Backward& a) {
  return a.frozen ? backward_frozen_versions() : backward_training_versions();
}
SKEWBENCH_LAUNCHERS(launch, Backward);
SKEWBENCH_LAUNCHERS(launch_frozen, Backward);

/// Shared memory limit of v4 for its channels' rows. The rest is left for the reductions.
inline int max_shared_bytes() { return device::shared_bytes_per_block() - 3 * 1024; }

/// cuDNN's versions. The address is null in programs without cuDNN.
SKEWBENCH_WEAK_ON_HOST extern const device::Version<ForwardTraining> kCudnnTraining;
SKEWBENCH_WEAK_ON_HOST extern const device::Version<ForwardInference> kCudnnInference;
SKEWBENCH_WEAK_ON_HOST extern const device::Version<Backward> kCudnnBackward;

/// Threads per block. Eight such blocks fill an SM, and one may wait at a barrier.
inline constexpr int kBlock = 8 * device::kWarp;
inline constexpr int kMaxColumns = 8;  ///< adjacent threads; eight packs of four floats fill a 128-byte cache line

/// Maps threads to [rows, c], with channels in packs of N. `columns` adjacent threads
/// (a power of two up to 8) cover packs, and the rest cover rows, so shuffles can reduce over rows.
/// blockIdx.x selects a tile of packs and blockIdx.y a part of the rows.
struct Shape {
  int64_t rows, c, packs;
  int columns, log2_columns;
  float eps;
};

inline Shape make_shape(const Problem& problem, int64_t rows, int n) {
  Shape shape{rows, problem.c, ceil_div(problem.c, n), 1, 0, static_cast<float>(problem.eps)};
  while (shape.columns < kMaxColumns && shape.columns < shape.packs) {
    shape.columns *= 2;
    ++shape.log2_columns;
  }
  return shape;
}
inline int64_t tiles(const Shape& shape) { return ceil_div(shape.packs, shape.columns); }
inline int64_t rows_per_block(const Shape& shape) { return kBlock / shape.columns; }

/// The number of partial sums per channel. v2 uses fixed runs of rows. v3 and v5 launch as many blocks
/// as an A100 holds at once (eight per multiprocessor), but keep at least eight rows per thread.
/// With fewer, merging the parts is expected to cost more than it saves.
inline constexpr int64_t kRowsPerSplit = 512;
inline int64_t row_splits(int version, const Problem& problem, int64_t rows) {
  if (version == 2) return ceil_div(rows, kRowsPerSplit);
  const Shape shape = make_shape(problem, rows, 4);
  const int64_t wanted = ceil_div(rows, 8 * rows_per_block(shape)), max_splits = 8 * 108 / tiles(shape);
  if (wanted < max_splits) return wanted;
  return max_splits < 1 ? 1 : max_splits;
}

}  // namespace skewbench::batch_norm
