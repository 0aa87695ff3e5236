// Pooling over square windows: maximum, average, and the average over the whole image. NHWC float32.
//
// Padding is ignored: maxima and averages cover only the elements inside the image.
// Caffe instead divides by the window clipped to the padded image. The two agree at pad 0, including in ceil mode.
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::pooling {

enum class Kind { max, average, global_average };

struct Problem {
  Kind kind;
  int64_t h, w, c;     ///< input rows, columns, channels
  int64_t window = 1;  ///< side length; global_average ignores window, stride, pad and ceil
  int64_t stride = 1;
  int64_t pad = 0;  ///< on each of the four sides
  /// Count a last window that overhangs the padded image, unless it starts in the far padding (Caffe's rule).
  bool ceil = false;

  int64_t p() const;               ///< output rows
  int64_t q() const;               ///< output columns
  int64_t covered_pixels() const;  ///< input pixels in at least one window; a large stride leaves gaps
  int64_t x_size(int64_t n) const { return n * h * w * c; }
  int64_t y_size(int64_t n) const { return n * p() * q() * c; }
  /// Bytes saved for the backward pass. Max pooling stores one per output: the row-major index of the maximum.
  int64_t workspace_bytes(int64_t n) const { return kind == Kind::max ? y_size(n) : 0; }
  /// Throws Error unless extents are positive, 0 <= pad < window, the window fits into the padded image, and, for a
  /// maximum, window <= 15 (a tap is one byte).
  void validate() const;
};

/// Ties go to the first maximum in row order. The first NaN beats every number and receives the gradient.
/// Maxima and workspaces are bit-identical in all implementations.
/// CUDA versions sum averages and gradients in float, in a fixed order.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;          ///< [n, h, w, c]
  T* y;                ///< [n, p, q, c]
  uint8_t* workspace;  ///< [problem.workspace_bytes(n)]; null if no backward pass follows
  int64_t bytes_read() const { return 4 * n * problem.covered_pixels() * problem.c; }
  int64_t bytes_written() const { return 4 * problem.y_size(n) + (workspace ? problem.workspace_bytes(n) : 0); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// Gradients of overlapping windows add up.
template <class T>
struct BasicBackward {
  Problem problem;
  int64_t n;
  const T* dy;               ///< [n, p, q, c]
  const uint8_t* workspace;  ///< from the forward pass; only max pooling reads it
  T* dx;                     ///< [n, h, w, c], overwritten
  int64_t bytes_read() const { return 4 * problem.y_size(n) + problem.workspace_bytes(n); }
  int64_t bytes_written() const { return 4 * problem.x_size(n); }
};
SKEWBENCH_OPERATION(Backward, backward_versions);

/// cuDNN's version. The address is null in programs without cuDNN.
SKEWBENCH_WEAK_ON_HOST extern const device::Version<Forward> kCudnn;

}  // namespace skewbench::pooling
