// Batch renormalisation (Ioffe, NeurIPS 2017): batch norm that trains towards its running statistics,
// which inference will use.
//
//   y = gamma * (xhat * r + d) + beta,   xhat = (x - mean) / sigma of the batch,   sigma = sqrt(variance + eps)
//   r = sigma / running sigma            within [1 / limits.r, limits.r]
//   d = (mean - running mean) / running sigma   within [-limits.d, limits.d]
//
// The gradient treats r and d as constants, so this is batch norm with scale gamma * r and shift beta + gamma * d.
// The operations below compute those. They touch only a few numbers per channel, so the host runs the reference.
#pragma once

#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench::batch_norm {

struct RenormLimits {
  double r = 1, d = 0;  ///< r >= 1, d >= 0; the defaults give plain batch norm
};

/// Computes r, d, scale and shift from the batch statistics (biased variance) and the running ones.
/// All arrays are [c]; eps > 0.
template <class T>
struct BasicRenormalise {
  int64_t c;
  double eps;
  RenormLimits limits;
  const T *mean, *variance, *running_mean, *running_variance, *gamma, *beta;
  T *r, *d, *scale, *shift;
  /// Only on a device: if set, it replaces `limits`, so that a CUDA graph can be replayed with new ones.
  const RenormLimits* uploaded_limits = nullptr;
  int64_t bytes_read() const { return 4 * 6 * c; }
  int64_t bytes_written() const { return 4 * 4 * c; }
};
SKEWBENCH_OPERATION(Renormalise, renormalise_versions);

/// dgamma = r * dscale + d * dshift, from batch norm's gradients of scale and shift. dbeta equals dshift.
template <class T>
struct BasicRenormaliseBackward {
  int64_t c;
  const T *r, *d, *dscale, *dshift;
  T* dgamma;
  int64_t bytes_read() const { return 4 * 4 * c; }
  int64_t bytes_written() const { return 4 * c; }
};
SKEWBENCH_OPERATION(RenormaliseBackward, renormalise_backward_versions);

}  // namespace skewbench::batch_norm
