// Group normalisation (Wu and He, "Group Normalization", ECCV 2018), optionally with the residual addition and the ReLU
// that follow it in a model.
//
//   y = [relu]( gamma[c] * (x - mean[n,g]) * rstd[n,g] + beta[c] [+ residual] )
//
// Mean and biased variance are computed per sample and group of c / groups consecutive channels;
// rstd = 1 / sqrt(var + eps). Two passes over x (sum, then centred squares) keep the result accurate even if the mean
// is much larger than the spread.
#pragma once

#include <cstdint>

#include "kernels/device/capabilities.h"
#include "kernels/device/versions.h"

namespace skewbench::group_norm {

/// One sample is [pixels, c] (NHWC with pixels = h * w).
struct Problem {
  int64_t pixels = 0, c = 0, groups = 1;  ///< c divisible by groups
  float eps = 1e-5f;
  bool affine = true;  ///< if false, gamma is 1, beta is 0 and their pointers are ignored
  bool relu = false;   ///< ReLU at the end
  bool add = false;    ///< adds a residual before the ReLU
};

/// Throws unless sizes are positive, c % groups == 0 and eps > 0.
void check(const Problem& problem);

/// Also saves mean and rstd for the backward pass. y may alias x; on the host and from v5 on, also the residual.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;      ///< [n, pixels, c]
  const T* gamma;  ///< [c], like beta; ignored unless problem.affine
  const T* beta;
  const T* residual;  ///< [n, pixels, c]; ignored unless problem.add
  T* y;               ///< [n, pixels, c]
  T* mean;            ///< [n, groups], like rstd
  T* rstd;
  int64_t size() const { return n * problem.pixels * problem.c; }
  int64_t bytes_read() const { return 4 * (size() * (problem.add ? 2 : 1) + (problem.affine ? 2 * problem.c : 0)); }
  int64_t bytes_written() const { return 4 * (size() + 2 * n * problem.groups); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// x, y, mean and rstd come from the forward pass. dx or dresidual may alias dy. With g = dy masked by the ReLU:
///   dresidual = g;  dbeta[c] = sum g;  dgamma[c] = sum g * xhat;
///   dx = rstd * (gamma g - mean(gamma g) - xhat * mean(gamma g xhat)), with means over the sample's group.
template <class T>
struct BasicBackward {
  Problem problem;
  int64_t n;
  const T* x;  ///< [n, pixels, c], like y and dy
  const T* y;  ///< ignored unless problem.relu
  const T* dy;
  const T* gamma;  ///< [c]; ignored unless problem.affine
  const T* mean;   ///< [n, groups], like rstd
  const T* rstd;
  T* dx;         ///< [n, pixels, c], like dresidual
  T* dresidual;  ///< ignored unless problem.add; null: not computed
  T* dgamma;     ///< [c], like dbeta; ignored unless problem.affine; both null: not computed
  T* dbeta;
  int64_t size() const { return n * problem.pixels * problem.c; }
  bool wants_residual() const { return problem.add && dresidual; }
  bool wants_parameters() const { return problem.affine && dgamma; }
  int64_t bytes_read() const {
    return 4 * (size() * (problem.relu ? 3 : 2) + 2 * n * problem.groups + (problem.affine ? problem.c : 0));
  }
  int64_t bytes_written() const {
    return 4 * (size() * (wants_residual() ? 2 : 1) + (wants_parameters() ? 2 * problem.c : 0));
  }
};
SKEWBENCH_OPERATION(Backward, backward_versions);

/// Shared memory limit of v4 and v5 for a group. The rest is left for the reductions.
inline int max_shared_bytes() { return device::shared_bytes_per_block() - 9 * 1024; }

}  // namespace skewbench::group_norm
