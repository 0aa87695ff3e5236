// Scaled sign encoding and decoding with error feedback.
//
// v1 coordinate_per_thread  Each warp ballot is a message word. Any problem, with 4-byte accesses.
// v2 four_at_once           Four adjacent coordinates per thread in one access.
//                           x, memory and out must be 16-byte aligned.
//
// Idea       Three kernels compute each chunk's signs and sum of magnitudes, then the scale, then the residual.
// Mapping    Signs: one block per chunk of 2048, with one or four bits.h lanes per thread. Scale: one block.
//            Residual and decoding: 256 threads per block.
// Traffic    x and the error memory are read twice, 8n bytes above the minimum. The second read may hit L2.
// Numerics   Bit-exact as specified in scaled_sign.h and bits.h.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/scaled_sign.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;

// signs [ceil(count / 32)]; partials[chunk] = sum of its magnitudes
template <int kWidth, bool kHasMemory>
__global__ void __launch_bounds__(kLanes / kWidth)
    scaled_sign_signs_kernel(int64_t count, const float* x, const float* memory, uint32_t* signs, double* partials) {
  __shared__ double of_warps[kWarpsPerBlock];
  const int64_t begin = blockIdx.x * kChunk, end = min(begin + kChunk, count);
  double lane[kWidth] = {};
  int64_t row = begin;
#pragma unroll 1
  do {
    const int64_t unit = row / kWidth + threadIdx.x, group = unit / (kGroup / kWidth);
    Pack<kWidth> p{};
    if (unit < units_of<kWidth>(end)) {
      p = load_unit<kWidth>(x, unit, count);
      if (kHasMemory) p = device::each<kWidth>(Plus(), p, load_unit<kWidth>(memory, unit, count));
    }
    uint32_t is_negative[kWidth];
#pragma unroll
    for (int c = 0; c < kWidth; ++c) {
      is_negative[c] = p.of[c] < 0;
      lane[c] += double(fabsf(p.of[c]));
    }
    store_codes(is_negative, 1, signs + group, group * kGroup < end);
    row += kLanes;
  } while (row < end);
  const double sum = tree_of_block(tree_of_thread(lane, Plus()), of_warps, Plus());
  if (threadIdx.x == 0) partials[blockIdx.x] = sum;
}

__global__ void __launch_bounds__(kLanes)
    scaled_sign_scale_kernel(int64_t count, int64_t chunks, const double* partials, uint32_t* message) {
  __shared__ double of_warps[kWarpsPerBlock];
  const double sum = lanes_of_block(chunks, partials, of_warps, Plus());
  if (threadIdx.x == 0) message[0] = scale_bits(static_cast<float>(sum / double(count)));
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    scaled_sign_keep_kernel(int64_t count, const uint32_t* message, const float* x, float* memory) {
  const int64_t unit = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (unit >= units_of<kWidth>(count)) return;
  const float scale = __uint_as_float(message[0]);
  const auto keep = [=](float v, float kept) { return kept_of_sign(v + kept, scale); };
  store_unit(memory, unit, count,
             device::each<kWidth>(keep, load_unit<kWidth>(x, unit, count), load_unit<kWidth>(memory, unit, count)));
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    scaled_sign_decode_kernel(int64_t count, const uint32_t* message, float* out, bool add) {
  const int64_t unit = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (unit >= units_of<kWidth>(count)) return;
  const float scale = __uint_as_float(message[0]);
  const uint32_t signs = message[1 + unit / (kGroup / kWidth)] >> (unit % (kGroup / kWidth) * kWidth);
  Pack<kWidth> value;
#pragma unroll
  for (int c = 0; c < kWidth; ++c) value.of[c] = signs >> c & 1 ? -scale : scale;
  store_unit(out, unit, count, value, add);
}

template <int kWidth>
void encode(const ScaledSignEncode& a, void* workspace, device::Stream stream) {
  const int64_t count = a.problem.count, chunks = ceil_div(count, kChunk);
  double* const partials = static_cast<double*>(workspace);
  const auto signs = a.memory ? scaled_sign_signs_kernel<kWidth, true> : scaled_sign_signs_kernel<kWidth, false>;
  signs<<<static_cast<unsigned>(chunks), kLanes / kWidth, 0, stream>>>(count, a.x, a.memory, a.message + 1, partials);
  CUDA_LAUNCHED(scaled_sign_signs_kernel);
  scaled_sign_scale_kernel<<<1, lane_threads(chunks), 0, stream>>>(count, chunks, partials, a.message);
  CUDA_LAUNCHED(scaled_sign_scale_kernel);
  if (!a.memory) return;
  scaled_sign_keep_kernel<kWidth>
      <<<blocks_of(count, kWidth * kBlock), kBlock, 0, stream>>>(count, a.message, a.x, a.memory);
  CUDA_LAUNCHED(scaled_sign_keep_kernel);
}

template <int kWidth>
void decode(const ScaledSignDecode& a, device::Stream stream) {
  const int64_t count = a.problem.count;
  scaled_sign_decode_kernel<kWidth>
      <<<blocks_of(count, kWidth * kBlock), kBlock, 0, stream>>>(count, a.message, a.out, a.add);
  CUDA_LAUNCHED(scaled_sign_decode_kernel);
}

}  // namespace

template <>
void launch<1>(const ScaledSignEncode& a, void* workspace, device::Stream stream) {
  encode<1>(a, workspace, stream);
}
template <>
void launch<2>(const ScaledSignEncode& a, void* workspace, device::Stream stream) {
  encode<4>(a, workspace, stream);
}
template <>
void launch<1>(const ScaledSignDecode& a, void*, device::Stream stream) {
  decode<1>(a, stream);
}
template <>
void launch<2>(const ScaledSignDecode& a, void*, device::Stream stream) {
  decode<4>(a, stream);
}

}  // namespace skewbench::quantize
