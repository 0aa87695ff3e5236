// Direct convolution with one output per thread.
//
// Method     Each thread evaluates the defining sum: over taps (r, s, c) forward, over k and the taps (r, s) that reach
//            its pixel for the input gradient, and over all output pixels for the filter gradient.
// Mapping    Grid-stride loop with 256 threads per block. Consecutive lanes handle consecutive channels.
// Traffic    Both operands are loaded for every product, 8 bytes per multiply-add before caching.
//            The compulsory traffic is x, filter and y once each.
// Numerics   One float accumulator per output and one fused multiply-add per product, in ascending index order.
//            Taps outside the image are skipped. The bias is added last.
// Limits     Any problem and alignment. Expected to beat the tiled versions only with far fewer outputs than a tile,
//            because threads share no loads and the filter gradient has only k r s c threads.
#include "kernels/conv2d/conv2d_versions.h"
#include "kernels/device/cuda_check.h"

namespace skewbench::conv2d {
namespace {

constexpr int kBlock = 256;

/// Calls visit(i) for this thread's outputs.
template <class Visit>
__device__ void for_thread_outputs(int64_t count, Visit visit) {
#pragma unroll 1  // this baseline version unrolls no loops
  for (int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x; i < count; i += int64_t{gridDim.x} * kBlock) visit(i);
}

/// Finds the output index p (or q) that reads input index `pixel` through `tap`. Returns false if there is none.
__device__ bool find_output(int pixel, int tap, int outputs, const Shape& shape, int& output) {
  const int scaled = pixel + shape.pad - tap;
  output = scaled / shape.stride;
  return scaled >= 0 && output * shape.stride == scaled && output < outputs;
}

__global__ void __launch_bounds__(kBlock)
    conv2d_forward_v1_kernel(const __grid_constant__ Shape shape, const __grid_constant__ Forward a) {
  for_thread_outputs(a.n * (shape.p * shape.q) * shape.k, [&](int64_t i) {
    const int64_t pixel = i / shape.k, image = pixel / (shape.p * shape.q);
    const int k = static_cast<int>(i - pixel * shape.k), inside = static_cast<int>(pixel - image * (shape.p * shape.q));
    const int top = inside / shape.q * shape.stride - shape.pad, left = inside % shape.q * shape.stride - shape.pad;
    const float* const x = a.x + image * (static_cast<int64_t>(shape.h * shape.w) * shape.c);
    const float* const filter = a.filter + k * (shape.r * shape.s * shape.c);
    float sum = 0;
#pragma unroll 1
    for (int r = 0; r < shape.r; ++r) {
      const int row = top + r;
      if (row < 0 || row >= shape.h) continue;
#pragma unroll 1
      for (int s = 0; s < shape.s; ++s) {
        const int column = left + s;
        if (column < 0 || column >= shape.w) continue;
        const float* const input_pixel = x + (row * shape.w + column) * shape.c;
        const float* const tap_weights = filter + (r * shape.s + s) * shape.c;
#pragma unroll 1
        for (int c = 0; c < shape.c; ++c) sum = fmaf(input_pixel[c], tap_weights[c], sum);
      }
    }
    if (a.bias) sum += a.bias[k];
    a.y[i] = a.relu && sum <= 0 ? 0.0f : sum;  // NaN propagates
  });
}

__global__ void __launch_bounds__(kBlock)
    conv2d_backward_input_v1_kernel(const __grid_constant__ Shape shape, const __grid_constant__ BackwardInput a) {
  for_thread_outputs(a.n * (shape.h * shape.w) * shape.c, [&](int64_t i) {
    const int64_t pixel = i / shape.c, image = pixel / (shape.h * shape.w);
    const int c = static_cast<int>(i - pixel * shape.c), inside = static_cast<int>(pixel - image * (shape.h * shape.w));
    const int h = inside / shape.w, w = inside % shape.w;
    const float* const dy = a.dy + image * (static_cast<int64_t>(shape.p * shape.q) * shape.k);
    float sum = 0;
#pragma unroll 1
    for (int r = 0, p = 0; r < shape.r; ++r) {
      if (!find_output(h, r, shape.p, shape, p)) continue;
#pragma unroll 1
      for (int s = 0, q = 0; s < shape.s; ++s) {
        if (!find_output(w, s, shape.q, shape, q)) continue;
        const float* const dy_pixel = dy + (p * shape.q + q) * shape.k;
        const float* const tap_weights = a.filter + (r * shape.s + s) * shape.c + c;
#pragma unroll 1
        for (int k = 0; k < shape.k; ++k) sum = fmaf(dy_pixel[k], tap_weights[k * (shape.r * shape.s * shape.c)], sum);
      }
    }
    a.dx[i] = a.accumulate ? a.dx[i] + sum : sum;
  });
}

__global__ void __launch_bounds__(kBlock)
    conv2d_backward_filter_v1_kernel(const __grid_constant__ Shape shape, const __grid_constant__ BackwardFilter a) {
  for_thread_outputs(shape.k * (shape.r * shape.s * shape.c), [&](int64_t i) {
    const int index = static_cast<int>(i), place = index / shape.c, c = index - place * shape.c;
    const int s = place % shape.s, r = place / shape.s % shape.r, k = place / shape.s / shape.r;
    float sum = 0;
#pragma unroll 1
    for (int64_t image = 0; image < a.n; ++image) {
      const float* const x = a.x + image * (static_cast<int64_t>(shape.h * shape.w) * shape.c) + c;
      const float* const dy = a.dy + image * (static_cast<int64_t>(shape.p * shape.q) * shape.k) + k;
#pragma unroll 1
      for (int p = 0; p < shape.p; ++p) {
        const int row = p * shape.stride - shape.pad + r;
        if (row < 0 || row >= shape.h) continue;
#pragma unroll 1
        for (int q = 0; q < shape.q; ++q) {
          const int column = q * shape.stride - shape.pad + s;
          if (column < 0 || column >= shape.w) continue;
          sum = fmaf(dy[(p * shape.q + q) * shape.k], x[(row * shape.w + column) * shape.c], sum);
        }
      }
    }
    a.dfilter[i] = sum;
  });
}

template <class Arguments>
unsigned blocks(const Arguments& a) {
  return device::grid_stride_blocks(outputs(a), kBlock);
}

}  // namespace

template <>
void launch<1>(const Forward& a, void*, device::Stream stream) {
  conv2d_forward_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(Shape(a.problem), a);
  CUDA_LAUNCHED(conv2d_forward_v1_kernel);
}

template <>
void launch<1>(const BackwardInput& a, void*, device::Stream stream) {
  conv2d_backward_input_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(Shape(a.problem), a);
  CUDA_LAUNCHED(conv2d_backward_input_v1_kernel);
}

template <>
void launch<1>(const BackwardFilter& a, void* workspace, device::Stream stream) {
  conv2d_backward_filter_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(Shape(a.problem), a);
  CUDA_LAUNCHED(conv2d_backward_filter_v1_kernel);
  bias_gradient(a, workspace, 0, stream);
}

}  // namespace skewbench::conv2d
