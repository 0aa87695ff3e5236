// EvoNorm-S0 (Liu, Brock, Simonyan and Le, "Evolving Normalization-Activation Layers", NeurIPS 2020):
// a layer that is activation and normalisation in one.
//
//   y = x * sigmoid(x) * rstd[n,g] * gamma[c] + beta[c],   rstd = 1 / sqrt(var + eps)
//
// var is the variance of x over one sample and a group of c / groups consecutive channels, with divisor size - 1. This
// follows epfml/quasi-global-momentum: eps 1e-5, at most 32 groups, and v1 (the factor inside the sigmoid) fixed to 1.
// The TensorFlow form divides by size and learns v1 per channel. We do not know which divisor the authors' runs used.
#pragma once

#include <cstdint>
#include <numeric>

#include "kernels/device/capabilities.h"
#include "kernels/device/versions.h"

namespace skewbench::evo_norm {

/// One group per channel below 32 channels; otherwise the largest factor of 32 that divides c.
constexpr int64_t default_groups(int64_t c) { return c < 32 ? c : std::gcd(c, int64_t{32}); }

/// One sample is [pixels, c] (NHWC with pixels = h * w).
struct Problem {
  int64_t pixels = 0, c = 0, groups = 1;  ///< c divisible by groups
  float eps = 1e-5f;
  int64_t group_size() const { return pixels * (c / groups); }
};

/// Throws unless sizes are positive, c % groups == 0, a group has at least two elements, and eps > 0.
void check(const Problem& problem);

/// Also saves mean and rstd for the backward pass. CUDA versions sum in float, in a fixed order.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;      ///< [n, pixels, c]
  const T* gamma;  ///< [c], like beta
  const T* beta;
  T* y;     ///< [n, pixels, c]; must not overlap x
  T* mean;  ///< [n, groups], like rstd
  T* rstd;
  int64_t size() const { return n * problem.pixels * problem.c; }
  int64_t bytes_read() const { return 4 * (size() + 2 * problem.c); }
  int64_t bytes_written() const { return 4 * (size() + 2 * n * problem.groups); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// x, mean and rstd come from the forward pass. dx may alias dy. With s = x * sigmoid(x):
///   dbeta[c] = sum dy;  dgamma[c] = sum dy * s * rstd;
///   dx = dy * gamma * rstd * s'(x) - (x - mean) * rstd^3 / (size - 1) * sum over the group of dy * gamma * s
template <class T>
struct BasicBackward {
  Problem problem;
  int64_t n;
  const T* x;  ///< [n, pixels, c], like dy
  const T* dy;
  const T* gamma;  ///< [c]
  const T* mean;   ///< [n, groups], like rstd
  const T* rstd;
  T* dx;      ///< [n, pixels, c]
  T* dgamma;  ///< [c], like dbeta; both null: not computed
  T* dbeta;
  int64_t size() const { return n * problem.pixels * problem.c; }
  int64_t bytes_read() const { return 4 * (2 * size() + 2 * n * problem.groups + problem.c); }
  int64_t bytes_written() const { return 4 * (size() + (dgamma ? 2 * problem.c : 0)); }
};
SKEWBENCH_OPERATION(Backward, backward_versions);

/// Shared memory limit of v3 for a slab. The rest is left for the reductions.
inline int max_shared_bytes() { return device::shared_bytes_per_block() - 11 * 1024; }

}  // namespace skewbench::evo_norm
