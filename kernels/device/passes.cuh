// Separate passes for unfused normalisation kernels: the residual addition and ReLU after the norm, and their gradient.
#pragma once

#include <limits>

#include "kernels/device/cuda_check.h"
#include "kernels/device/launch.h"

namespace skewbench::device {

constexpr int kPassThreads = 256;

// `residual` may be null. `lower_bound` is 0 with a ReLU and -inf without.
static __global__ void __launch_bounds__(kPassThreads)
    add_relu_kernel(int64_t count, float* y, const float* residual, float lower_bound) {
#pragma unroll 1
  for (int64_t i = int64_t{blockIdx.x} * kPassThreads + threadIdx.x; i < count;
       i += int64_t{gridDim.x} * kPassThreads) {
    float value = y[i];
    if (residual) value += residual[i];
    y[i] = value < lower_bound ? lower_bound : value;  // not fmaxf, which would drop a NaN
  }
}

// y: null without a ReLU
static __global__ void __launch_bounds__(kPassThreads)
    masked_gradient_kernel(int64_t count, const float* y, const float* dy, float* g) {
#pragma unroll 1
  for (int64_t i = int64_t{blockIdx.x} * kPassThreads + threadIdx.x; i < count; i += int64_t{gridDim.x} * kPassThreads)
    g[i] = !y || y[i] > 0 ? dy[i] : 0.0f;
}

/// Adds `residual` to y unless it is null, then applies the ReLU if `relu` is set.
inline void add_and_relu(int64_t count, float* y, const float* residual, bool relu, Stream stream) {
  if (!residual && !relu) return;
  const float lower_bound = relu ? 0 : -std::numeric_limits<float>::infinity();
  add_relu_kernel<<<grid_stride_blocks(count, kPassThreads), kPassThreads, 0, stream>>>(count, y, residual,
                                                                                        lower_bound);
  CUDA_LAUNCHED(add_relu_kernel);
}

/// Returns dy masked by the ReLU (y is null without a ReLU). The result is stored in dresidual if that is not null,
/// and otherwise in dx. If both y and dresidual are null, returns dy itself.
inline const float* masked_gradient(int64_t count, const float* y, const float* dy, float* dresidual, float* dx,
                                    Stream stream) {
  if (!y && !dresidual) return dy;
  float* const g = dresidual ? dresidual : dx;
  masked_gradient_kernel<<<grid_stride_blocks(count, kPassThreads), kPassThreads, 0, stream>>>(count, y, dy, g);
  CUDA_LAUNCHED(masked_gradient_kernel);
  return g;
}

}  // namespace skewbench::device
