// Local response normalisation (Krizhevsky et al., NeurIPS 2012) in the two forms of Caffe's LRN layer, NHWC:
//
//   y = x * scale^-beta
//   across_channels: scale = 1 + alpha / size * sum of x^2 over `size` neighbouring channels (fewer at the ends)
//   within_channel:  scale = 1 + alpha / size^2 * sum of x^2 over a size x size window of the channel, zeros outside
//
// Source: BVLC/caffe, src/caffe/layers/lrn_layer.cpp; within a channel it averages with pooling of stride 1 and padding
// (size - 1) / 2, whose divisor counts the padding (pooling_layer.cpp), so it is size^2 at the border too.
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::local_response_norm {

enum class Form { across_channels, within_channel };

struct Problem {
  int64_t h = 0, w = 0, c = 0;  ///< one sample is [h, w, c]
  int64_t size = 3;             ///< odd
  float alpha = 5e-5f, beta = 0.75f;
  Form form = Form::across_channels;  // Caffe's default
};

/// Throws unless extents are positive and size is odd and positive.
void check(const Problem& problem);

/// The host computes scale^-0.75 with square roots and other powers with powf.
/// CUDA versions sum in float, in a fixed order.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;  ///< [n, h, w, c]
  T* y;        ///< same shape; must not overlap x
  T* scale;    ///< same shape; saved for the backward pass
  int64_t size() const { return n * problem.h * problem.w * problem.c; }
  int64_t bytes_read() const { return 4 * size(); }
  int64_t bytes_written() const { return 8 * size(); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// dx = dy * scale^-beta - 2 beta * a * x * sum over the window of (dy * y / scale),
/// with a = alpha / size or alpha / size^2.
template <class T>
struct BasicBackward {
  Problem problem;
  int64_t n;
  const T* x;  ///< x, y and scale come from the forward pass
  const T* y;
  const T* scale;
  const T* dy;
  T* dx;  ///< must not overlap the others
  int64_t size() const { return n * problem.h * problem.w * problem.c; }
  int64_t bytes_read() const { return 16 * size(); }
  int64_t bytes_written() const { return 4 * size(); }
};
SKEWBENCH_OPERATION(Backward, backward_versions);

}  // namespace skewbench::local_response_norm
