// Batch normalisation over the rows of a [rows, c] array (NHWC: rows = n*h*w), float32 (Ioffe & Szegedy, 2015).
//
//   y = gamma * (x - mean) / sqrt(variance + eps) + beta, per channel; with relu, max of that and 0
//
// Training takes mean and (biased) variance of the batch itself, inference takes given ones. Keeping running statistics
// is the caller's business.
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::batch_norm {

struct Problem {
  int64_t c;  ///< channels
  double eps = 1e-5;
  bool relu = false;  ///< fused into forward; backward then takes the zeros of y into account

  /// variance * unbiased_factor(rows) is the unbiased estimate, as frameworks keep it in running statistics. rows > 1.
  static double unbiased_factor(int64_t rows) { return double(rows) / double(rows - 1); }
  void validate(int64_t rows) const;  ///< throws Error unless c > 0, rows > 0 and eps is finite and positive
};

/// x, y [rows,c]; gamma, beta [c]; mean and variance [c] are written: the batch mean and the biased batch variance.
/// T = float or double, double accumulators.
template <class T>
void forward_training_ref(const Problem& problem, int64_t rows, const T* x, const T* gamma, const T* beta, T* y, T* mean, T* variance);

/// The same with given statistics, which are read.
template <class T>
void forward_inference_ref(const Problem& problem, int64_t rows, const T* x, const T* mean, const T* variance, const T* gamma,
                           const T* beta, T* y);

/// Gradient through forward_training. x, y and dy [rows,c]; mean and variance as forward_training wrote them; y is read
/// with relu only and may be null without. dx [rows,c], dgamma and dbeta [c] are overwritten.
template <class T>
void backward_training_ref(const Problem& problem, int64_t rows, const T* x, const T* y, const T* dy, const T* mean, const T* variance,
                           const T* gamma, T* dx, T* dgamma, T* dbeta);

/// Gradient through forward_inference ("frozen" statistics: constants).
template <class T>
void backward_frozen_ref(const Problem& problem, int64_t rows, const T* x, const T* y, const T* dy, const T* mean, const T* variance,
                         const T* gamma, T* dx, T* dgamma, T* dbeta);

/// The CPU production versions, on the calling thread; arguments as above. y may be x, and dx may be dy. The same call
/// on the same data gives the same bits.
void forward_training_host(const Problem& problem, int64_t rows, const float* x, const float* gamma, const float* beta, float* y,
                           float* mean, float* variance);
void forward_inference_host(const Problem& problem, int64_t rows, const float* x, const float* mean, const float* variance,
                            const float* gamma, const float* beta, float* y);
void backward_training_host(const Problem& problem, int64_t rows, const float* x, const float* y, const float* dy, const float* mean,
                            const float* variance, const float* gamma, float* dx, float* dgamma, float* dbeta);
void backward_frozen_host(const Problem& problem, int64_t rows, const float* x, const float* y, const float* dy, const float* mean,
                          const float* variance, const float* gamma, float* dx, float* dgamma, float* dbeta);

// On the device. All pointers are device memory. Beyond the above, a residual may be added before the ReLU.

/// y = [relu](norm(x) [+ residual]). y may be x; in v5 it may be the residual, too.
struct ForwardTraining {
  Problem problem;
  int64_t rows;
  const float* x;      ///< [rows, c]
  const float* gamma;  ///< [c], as beta
  const float* beta;
  const float* residual;  ///< [rows, c]; null: none
  float* y;               ///< [rows, c]
  float* mean;            ///< [c], as variance: those of the batch
  float* variance;
  /// The least that any version must read, and write.
  int64_t bytes_read() const { return 4 * (rows * problem.c * (residual ? 2 : 1) + 2 * problem.c); }
  int64_t bytes_written() const { return 4 * (rows * problem.c + 2 * problem.c); }
  double flops() const { return 0; }  ///< by the suite's convention: convolutions and linear layers only
};

/// The same with given statistics.
struct ForwardInference {
  Problem problem;
  int64_t rows;
  const float* x;     ///< [rows, c]
  const float* mean;  ///< [c], as variance, gamma and beta
  const float* variance;
  const float* gamma;
  const float* beta;
  const float* residual;  ///< [rows, c]; null: none
  float* y;               ///< [rows, c]
  int64_t bytes_read() const { return 4 * (rows * problem.c * (residual ? 2 : 1) + 4 * problem.c); }
  int64_t bytes_written() const { return 4 * rows * problem.c; }
  double flops() const { return 0; }
};

/// The gradients of batch_norm.h, through batch statistics or through constants. dresidual is dy where the ReLU passed it. dx or
/// dresidual may be dy.
struct Backward {
  Problem problem;
  int64_t rows;
  const float* x;  ///< [rows, c], as y and dy
  const float* y;  ///< ignored unless problem.relu
  const float* dy;
  const float* mean;  ///< [c], as variance and gamma
  const float* variance;
  const float* gamma;
  float* dx;         ///< [rows, c], as dresidual
  float* dresidual;  ///< null: not wanted
  float* dgamma;     ///< [c], as dbeta
  float* dbeta;
  int64_t bytes_read() const { return 4 * (rows * problem.c * (problem.relu ? 3 : 2) + 3 * problem.c); }
  int64_t bytes_written() const { return 4 * (rows * problem.c * (dresidual ? 2 : 1) + 2 * problem.c); }
  double flops() const { return 0; }
};

device::Versions<ForwardTraining> forward_training_versions();
device::Versions<ForwardInference> forward_inference_versions();
device::Versions<Backward> backward_training_versions();
device::Versions<Backward> backward_frozen_versions();

/// The most shared memory that v4 takes for its channels' rows, in bytes: with what its reductions need, below the 99 KiB that
/// a block may have on every GPU from sm_80 on.
inline constexpr int64_t kMostSharedBytes = 96 * 1024;

/// cuDNN's versions. The address is null in programs without cuDNN.
SKEWBENCH_WEAK_ON_HOST extern const device::Version<ForwardTraining> kCudnnTraining;
SKEWBENCH_WEAK_ON_HOST extern const device::Version<ForwardInference> kCudnnInference;
SKEWBENCH_WEAK_ON_HOST extern const device::Version<Backward> kCudnnBackward;

SKEWBENCH_LAUNCHERS(launch, ForwardTraining);
SKEWBENCH_LAUNCHERS(launch, ForwardInference);
SKEWBENCH_LAUNCHERS(launch, Backward);
SKEWBENCH_LAUNCHERS(launch_frozen, Backward);

inline constexpr int kBlock = 8 * device::kWarp;  ///< threads; eight such blocks fill an SM, and one may wait at a barrier
inline constexpr int kMostColumns = 8;            ///< threads side by side: eight packs of four floats are a line of 128 bytes

/// How threads lie over [rows, c], whose channels are taken in packs of N: `columns` threads side by side, a power of two up
/// to 8, so that shuffles can reduce over the rows, which the others lie over. A block has one column of packs, `tile` =
/// blockIdx.x, and of `parts` such blocks each takes its share of the rows, `part` = blockIdx.y.
struct Shape {
  int64_t rows, c, packs;
  int columns, log2_columns;
  float eps;
};

inline Shape shape_of(const Problem& problem, int64_t rows, int n) {
  Shape shape{rows, problem.c, ceil_div(problem.c, n), 1, 0, static_cast<float>(problem.eps)};
  while (shape.columns < kMostColumns && shape.columns < shape.packs) shape.columns *= 2, ++shape.log2_columns;
  return shape;
}
inline int64_t tiles(const Shape& shape) { return ceil_div(shape.packs, shape.columns); }
inline int64_t rows_at_once(const Shape& shape) { return kBlock / shape.columns; }

/// In how many parts the rows of a channel are summed: in v2 runs of rows, in v3 and v5 as many blocks as a GPU holds at once: eight on
/// each multiprocessor of an A100, and on more somewhat fewer each; but at least eight rows a thread, or merging the parts would cost
/// more than it spreads.
inline constexpr int64_t kRowsOfAPart = 512;
inline int64_t parts_of_rows(int version, const Problem& problem, int64_t rows) {
  if (version == 2) return ceil_div(rows, kRowsOfAPart);
  const Shape shape = shape_of(problem, rows, 4);
  const int64_t wanted = ceil_div(rows, 8 * rows_at_once(shape)), most = 8 * 108 / tiles(shape);
  return wanted < most ? wanted : most < 1 ? 1 : most;
}

}  // namespace skewbench::batch_norm
