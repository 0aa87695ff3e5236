// Per-channel corrections of batch renormalisation, one thread per channel.
// Launch overhead is expected to dominate the cost.
#include "kernels/batch_norm/batch_renorm.h"
#include "kernels/device/cuda_check.h"

namespace skewbench::batch_norm {
namespace {

constexpr int kThreads = 256;

__global__ void renormalise_kernel(Renormalise a, float eps) {
  const int64_t j = int64_t{blockIdx.x} * kThreads + threadIdx.x;
  if (j >= a.c) return;
  RenormLimits limits = a.limits;
  if (a.uploaded_limits) limits = *a.uploaded_limits;
  const float max_r = static_cast<float>(limits.r), max_d = static_cast<float>(limits.d);
  const float sigma = sqrtf(a.variance[j] + eps), running = sqrtf(a.running_variance[j] + eps);
  float r = sigma / running, d = (a.mean[j] - a.running_mean[j]) / running;
  r = r > max_r ? max_r : r < 1 / max_r ? 1 / max_r : r;  // not fminf: that would drop a NaN
  d = d > max_d ? max_d : d < -max_d ? -max_d : d;
  a.r[j] = r;
  a.d[j] = d;
  a.scale[j] = a.gamma[j] * r;
  a.shift[j] = a.beta[j] + a.gamma[j] * d;
}

__global__ void renormalise_backward_kernel(RenormaliseBackward a) {
  const int64_t j = int64_t{blockIdx.x} * kThreads + threadIdx.x;
  if (j < a.c) a.dgamma[j] = a.r[j] * a.dscale[j] + a.d[j] * a.dshift[j];
}

unsigned blocks(int64_t c) { return static_cast<unsigned>(ceil_div(c, kThreads)); }

}  // namespace

template <>
void launch<1>(const Renormalise& a, void*, device::Stream stream) {
  renormalise_kernel<<<blocks(a.c), kThreads, 0, stream>>>(a, static_cast<float>(a.eps));
  CUDA_LAUNCHED(renormalise_kernel);
}
template <>
void launch<1>(const RenormaliseBackward& a, void*, device::Stream stream) {
  renormalise_backward_kernel<<<blocks(a.c), kThreads, 0, stream>>>(a);
  CUDA_LAUNCHED(renormalise_backward_kernel);
}

}  // namespace skewbench::batch_norm
