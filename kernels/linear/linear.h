// Fully connected layer: y[n,k] = bias[k] + sum over c of x[n,c] * weights[k,c].
//
// Arrays are row-major. Unlike a convolution, the layer needs no plan: the host reads the weights in place,
// because at classifier sizes a re-layout per update costs more than it saves.
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::linear {

struct Problem {
  int64_t c;  ///< inputs
  int64_t k;  ///< outputs

  double flops_forward(int64_t n) const;  ///< 2 x multiply-adds; each of the two gradients costs the same
  void validate() const;                  ///< throws Error unless both extents are positive and below 2^31
};

/// y = x * weights' + bias. With `relu`, y = max(y, 0), and the caller must mask dy before the backward passes.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;        ///< [n, c]
  const T* weights;  ///< [k, c]
  const T* bias;     ///< [k] or null
  T* y;              ///< [n, k], overwritten
  bool relu = false;
  int64_t bytes_read() const { return 4 * (n * problem.c + problem.k * problem.c + (bias ? problem.k : 0)); }
  int64_t bytes_written() const { return 4 * n * problem.k; }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// dx = dy * weights.
template <class T>
struct BasicBackwardInput {
  Problem problem;
  int64_t n;
  const T* dy;       ///< [n, k]
  const T* weights;  ///< [k, c]
  T* dx;             ///< [n, c], overwritten
  int64_t bytes_read() const { return 4 * (n * problem.k + problem.k * problem.c); }
  int64_t bytes_written() const { return 4 * n * problem.c; }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(BackwardInput, backward_input_versions);

/// dweights = dy' * x, dbias = column sums of dy.
template <class T>
struct BasicBackwardWeights {
  Problem problem;
  int64_t n;
  const T* x;   ///< [n, c]
  const T* dy;  ///< [n, k]
  T* dweights;  ///< [k, c], overwritten
  T* dbias;     ///< [k], overwritten, or null
  int64_t bytes_read() const { return 4 * (n * problem.c + n * problem.k); }
  int64_t bytes_written() const { return 4 * (problem.k * problem.c + (dbias ? problem.k : 0)); }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(BackwardWeights, backward_weights_versions);

/// Returns cuDNN with TF32 allowed, or null without cuDNN. The tables' vendor() is restricted to float32.
const device::Version<Forward>* tf32_vendor_of(const Forward&);
const device::Version<BackwardInput>* tf32_vendor_of(const BackwardInput&);
const device::Version<BackwardWeights>* tf32_vendor_of(const BackwardWeights&);

}  // namespace skewbench::linear
