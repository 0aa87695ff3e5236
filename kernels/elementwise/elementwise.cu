// ReLU, addition and image conversion. Each input is read once and the output is written once.
//
// v1 grid_stride   Grid-stride loop over single elements. A warp's access is one 128-byte line.
//                  Any count from 1 to 2^63 / 4, with 4-byte alignment.
// v2 four_at_once  Four adjacent elements per access, for a quarter of v1's memory instructions and address arithmetic.
//                  The first threads of the grid handle the tail of up to three elements.
//                  Pointers must be 16-byte aligned, and images 4-byte aligned.
//
// Images     v2 does not stride, so a thread computes its first channel in 32 bits. Each 4-byte load feeds one 16-byte
//            store. Means and scales are expected to come from the cache. At most 65,535 channels.
// Dropout    A thread handles the four elements of a Philox block: 40 multiplications per 16 bytes in and out.
//            blockIdx.x selects the sample, which may have up to 2^26 elements at any alignment.
// Channels   One warp per pixel, with lanes on adjacent channels. Many channels give full cache lines. Any strides.
// Transpose  One block per matrix. Stores are coalesced. Loads are strided, and rely on the cache:
//            a 3x3 filter of 512 channels has 18 KiB.
// Numerics   One rounding per element, as in the reference. The ReLU propagates NaN.
#include "kernels/device/cuda_check.h"
#include "kernels/elementwise/elementwise.h"

namespace skewbench::elementwise {
namespace {

constexpr int kBlock = 256;  // eight such blocks fill an SM, and one block fits at any register count

// Sets out[i] = compute(in[i]...) for this thread's elements. v2 handles four at a time, and the last count % 4 singly.
template <int version, class Compute, class... Pointers>
__device__ void apply(int64_t count, float* out, Compute compute, const Pointers*... in) {
  const int64_t step = int64_t{gridDim.x} * kBlock, thread = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if constexpr (version == 1) {
    for (int64_t i = thread; i < count; i += step) out[i] = compute(in[i]...);
  } else {
    const int64_t quads = count / 4;
    for (int64_t i = thread; i < quads; i += step) {
      const auto compute_four = [&](auto... v) {
        return float4{compute(v.x...), compute(v.y...), compute(v.z...), compute(v.w...)};
      };
      reinterpret_cast<float4*>(out)[i] = compute_four(reinterpret_cast<const float4*>(in)[i]...);
    }
    const int64_t tail = 4 * quads + thread;  // < count for at most three threads
    if (tail < count) out[tail] = compute(in[tail]...);
  }
}

template <int version>
__global__ void relu_forward_kernel(int64_t count, const float* x, float* y) {
  apply<version>(count, y, [](float v) { return v < 0 ? 0.0f : v; }, x);  // not fmaxf: that would drop a NaN
}

template <int version>
__global__ void relu_backward_kernel(int64_t count, const float* y, const float* dy, float* dx) {
  apply<version>(count, dx, [](float y_value, float dy_value) { return y_value > 0 ? dy_value : 0.0f; }, y, dy);
}

template <int version>
__global__ void add_kernel(int64_t count, const float* a, const float* b, float* out) {
  apply<version>(count, out, [](float left, float right) { return left + right; }, a, b);
}

__global__ void image_to_real_v1_kernel(int64_t count, int64_t channels, const uint8_t* images, const float* mean,
                                        const float* scale, float* out) {
  const int64_t step = int64_t{gridDim.x} * kBlock;
  for (int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x; i < count; i += step) {
    const int64_t c = i % channels;
    out[i] = (static_cast<float>(images[i]) - mean[c]) * scale[c];
  }
}

// Normalises one image byte and advances `c` to the next element's channel.
__device__ float normalise_byte(unsigned char value, const float* mean, const float* scale, unsigned& c,
                                unsigned channels) {
  const float result = (static_cast<float>(value) - mean[c]) * scale[c];
  c = c + 1 == channels ? 0 : c + 1;
  return result;
}

__global__ void image_to_real_v2_kernel(int64_t count, unsigned channels, const uint8_t* images, const float* mean,
                                        const float* scale, float* out) {
  const int64_t i = 4 * (int64_t{blockIdx.x} * kBlock + threadIdx.x);
  // i % channels. The product is below 65535 * 1024.
  unsigned c = (blockIdx.x % channels * (4 * kBlock % channels) + 4 * threadIdx.x) % channels;
  if (i + 4 <= count) {
    const uchar4 bytes = *reinterpret_cast<const uchar4*>(images + i);
    float4 result;
    result.x = normalise_byte(bytes.x, mean, scale, c, channels);
    result.y = normalise_byte(bytes.y, mean, scale, c, channels);
    result.z = normalise_byte(bytes.z, mean, scale, c, channels);
    result.w = normalise_byte(bytes.w, mean, scale, c, channels);
    *reinterpret_cast<float4*>(out + i) = result;
    return;
  }
#pragma unroll
  for (int64_t element = i; element < i + 3; ++element)
    if (element < count) out[element] = normalise_byte(images[element], mean, scale, c, channels);
}

__global__ void dropout_kernel(Mask mask, const uint32_t* uploaded_step, const float* x, float* y) {
  if (uploaded_step) mask.draws.step = *uploaded_step;
  const int64_t quad = int64_t{blockIdx.y} * kBlock + threadIdx.x;
  if (4 * quad >= mask.size) return;
  const PhiloxBlock numbers = mask.sample_draws(blockIdx.x).quad(quad);
  const int64_t first = blockIdx.x * mask.size + 4 * quad, left = mask.size - 4 * quad;
  const auto scale = static_cast<float>(mask.scale);
#pragma unroll
  for (uint32_t e = 0; e < 4; ++e)
    if (e < left) y[first + e] = x[first + e] * (mask.drops(numbers.word(e)) ? 0.0f : scale);
}

__global__ void copy_channels_kernel(int64_t pixels, int64_t channels, const float* x, int64_t x_stride, float* y,
                                     int64_t y_stride) {
  constexpr int kWarps = kBlock / device::kWarp;
  const int lane = threadIdx.x % device::kWarp, warp = threadIdx.x / device::kWarp;
  for (int64_t p = int64_t{blockIdx.x} * kWarps + warp; p < pixels; p += int64_t{gridDim.x} * kWarps)
    for (int64_t c = lane; c < channels; c += device::kWarp) y[p * y_stride + c] = x[p * x_stride + c];
}

__global__ void transpose_kernel(unsigned rows, unsigned columns, const float* x, float* y) {
  const unsigned size = rows * columns;
  const int64_t first = int64_t{blockIdx.x} * size;
  for (unsigned e = threadIdx.x; e < size; e += kBlock) y[first + e] = x[first + e % rows * columns + e / rows];
}

template <int version>
unsigned blocks(int64_t count) {
  return device::grid_stride_blocks(version == 1 ? count : ceil_div(count, 4), kBlock);
}

}  // namespace

template <int version>
void launch(const ReluForward& a, void*, device::Stream stream) {
  relu_forward_kernel<version><<<blocks<version>(a.count), kBlock, 0, stream>>>(a.count, a.x, a.y);
  CUDA_LAUNCHED(relu_forward_kernel);
}
template <int version>
void launch(const ReluBackward& a, void*, device::Stream stream) {
  relu_backward_kernel<version><<<blocks<version>(a.count), kBlock, 0, stream>>>(a.count, a.y, a.dy, a.dx);
  CUDA_LAUNCHED(relu_backward_kernel);
}
template <int version>
void launch(const Add& a, void*, device::Stream stream) {
  add_kernel<version><<<blocks<version>(a.count), kBlock, 0, stream>>>(a.count, a.a, a.b, a.out);
  CUDA_LAUNCHED(add_kernel);
}
template void launch<1>(const ReluForward&, void*, device::Stream);
template void launch<2>(const ReluForward&, void*, device::Stream);
template void launch<1>(const ReluBackward&, void*, device::Stream);
template void launch<2>(const ReluBackward&, void*, device::Stream);
template void launch<1>(const Add&, void*, device::Stream);
template void launch<2>(const Add&, void*, device::Stream);

template <>
void launch<1>(const ImageToReal& a, void*, device::Stream stream) {
  const int64_t count = a.pixels * a.channels;
  image_to_real_v1_kernel<<<blocks<1>(count), kBlock, 0, stream>>>(count, a.channels, a.images, a.mean, a.scale, a.out);
  CUDA_LAUNCHED(image_to_real_v1_kernel);
}
template <>
void launch<2>(const ImageToReal& a, void*, device::Stream stream) {
  const int64_t count = a.pixels * a.channels;
  image_to_real_v2_kernel<<<static_cast<unsigned>(ceil_div(count, 4 * kBlock)), kBlock, 0, stream>>>(
      count, static_cast<unsigned>(a.channels), a.images, a.mean, a.scale, a.out);
  CUDA_LAUNCHED(image_to_real_v2_kernel);
}
template <>
void launch<1>(const Dropout& a, void*, device::Stream stream) {
  const dim3 grid{static_cast<unsigned>(a.n), static_cast<unsigned>(ceil_div(a.mask.size, 4 * kBlock))};
  dropout_kernel<<<grid, kBlock, 0, stream>>>(a.mask, a.uploaded_step, a.x, a.y);
  CUDA_LAUNCHED(dropout_kernel);
}
template <>
void launch<1>(const CopyChannels& a, void*, device::Stream stream) {
  copy_channels_kernel<<<device::grid_stride_blocks(device::kWarp * a.pixels, kBlock), kBlock, 0, stream>>>(
      a.pixels, a.channels, a.x, a.x_stride, a.y, a.y_stride);
  CUDA_LAUNCHED(copy_channels_kernel);
}
template <>
void launch<1>(const Transpose& a, void*, device::Stream stream) {
  const auto rows = static_cast<unsigned>(a.rows), columns = static_cast<unsigned>(a.columns);
  transpose_kernel<<<static_cast<unsigned>(a.n), kBlock, 0, stream>>>(rows, columns, a.x, a.y);
  CUDA_LAUNCHED(transpose_kernel);
}

}  // namespace skewbench::elementwise
