// Scaled sign encoding and decoding with error feedback.
//
// v1 coordinate_per_thread  Each warp ballot is a message word. Any problem, with 4-byte accesses.
// v2 four_at_once           Four adjacent coordinates per thread in one access.
//                           x, memory and out must be 16-byte aligned.
//
// Method     Three kernels compute each chunk's signs and sum of magnitudes, then the scale, then the residual.
// Mapping    Signs: one block per chunk of 2048, with one or four bits.h lanes per thread. Scale: one per tensor.
//            Residual and decoding: 256 threads per block.
// Traffic    x and the error memory are read twice, 8n bytes above the minimum. The second read may hit L2.
// Numerics   Bit-exact as specified in scaled_sign.h and bits.h.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/scaled_sign.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;

// Writes the signs; partials[chunk] = sum of its magnitudes
template <int kWidth, bool kHasMemory>
__global__ void __launch_bounds__(kLanes / kWidth)
    scaled_sign_signs_kernel(Segments segments, const float* x, const float* memory, uint32_t* message,
                             double* partials) {
  __shared__ double warp_results[kWarpsPerBlock];
  const Tile tile = find_tile(segments, kChunk);
  if (tile.is_idle) return;
  x += tile.segment.offset;
  if (kHasMemory) memory += tile.segment.offset;
  uint32_t* const signs = message + tile.segment.at + 1;
  const int64_t count = tile.segment.count, begin = tile.index * kChunk, end = min(begin + kChunk, count);
  double lane[kWidth] = {};
  int64_t row = begin;
#pragma unroll 1
  do {
    const int64_t unit = row / kWidth + threadIdx.x, group = unit / (kGroup / kWidth);
    Pack<kWidth> p{};
    if (unit < unit_count<kWidth>(end)) {
      p = load_unit<kWidth>(x, unit, count);
      if (kHasMemory) p = device::map_elements<kWidth>(Plus(), p, load_unit<kWidth>(memory, unit, count));
    }
    uint32_t is_negative[kWidth];
#pragma unroll
    for (int c = 0; c < kWidth; ++c) {
      is_negative[c] = p.values[c] < 0;
      lane[c] += double(fabsf(p.values[c]));
    }
    store_codes(is_negative, 1, signs + group, group * kGroup < end);
    row += kLanes;
  } while (row < end);
  const double sum = block_reduce(thread_reduce(lane, Plus()), warp_results, Plus());
  if (threadIdx.x == 0) partials[blockIdx.x] = sum;
}

__global__ void __launch_bounds__(kLanes)
    scaled_sign_scale_kernel(Segments segments, const double* partials, uint32_t* message) {
  __shared__ double warp_results[kWarpsPerBlock];
  const Segment s = segment_at(segments, blockIdx.x);
  const double sum =
      block_lane_sum(piece_count(s.count, kChunk), partials + s.first_tile(kChunk), warp_results, Plus());
  if (threadIdx.x == 0) message[s.at] = scale_bits(static_cast<float>(sum / double(s.count)));
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    scaled_sign_keep_kernel(Segments segments, const uint32_t* message, const float* x, float* memory) {
  const Tile tile = find_tile(segments, kWidth * kBlock);
  const int64_t count = tile.segment.count, unit = tile.index * kBlock + threadIdx.x;
  if (unit >= unit_count<kWidth>(count)) return;
  message += tile.segment.at;
  const float scale = __uint_as_float(message[0]);
  x += tile.segment.offset;
  memory += tile.segment.offset;
  const auto update_residual = [=](float v, float residual) { return sign_residual(v + residual, scale); };
  store_unit(memory, unit, count,
             device::map_elements<kWidth>(update_residual, load_unit<kWidth>(x, unit, count),
                                          load_unit<kWidth>(memory, unit, count)));
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    scaled_sign_decode_kernel(Segments segments, const uint32_t* message, float* out, bool add) {
  const Tile tile = find_tile(segments, kWidth * kBlock);
  const int64_t count = tile.segment.count, unit = tile.index * kBlock + threadIdx.x;
  if (unit >= unit_count<kWidth>(count)) return;
  message += tile.segment.at;
  const float scale = __uint_as_float(message[0]);
  const uint32_t signs = message[1 + unit / (kGroup / kWidth)] >> (unit % (kGroup / kWidth) * kWidth);
  Pack<kWidth> value;
#pragma unroll
  for (int c = 0; c < kWidth; ++c) value.values[c] = signs >> c & 1 ? -scale : scale;
  store_unit(out + tile.segment.offset, unit, count, value, add);
}

template <int kWidth>
void encode(const ScaledSignEncode& a, void* workspace, device::Stream stream) {
  const Segments segments = launch_segments(a);
  const int64_t max_chunks = ceil_div(a.problem.count, kChunk);
  double* const partials = static_cast<double*>(workspace);
  const auto signs = a.memory ? scaled_sign_signs_kernel<kWidth, true> : scaled_sign_signs_kernel<kWidth, false>;
  signs<<<block_count(segments, kChunk), kLanes / kWidth, 0, stream>>>(segments, a.x, a.memory, a.message, partials);
  CUDA_LAUNCHED(scaled_sign_signs_kernel);
  scaled_sign_scale_kernel<<<segments.size, lane_threads(max_chunks), 0, stream>>>(segments, partials, a.message);
  CUDA_LAUNCHED(scaled_sign_scale_kernel);
  if (!a.memory) return;
  scaled_sign_keep_kernel<kWidth>
      <<<block_count(segments, kWidth * kBlock), kBlock, 0, stream>>>(segments, a.message, a.x, a.memory);
  CUDA_LAUNCHED(scaled_sign_keep_kernel);
}

template <int kWidth>
void decode(const ScaledSignDecode& a, device::Stream stream) {
  const Segments segments = launch_segments(a);
  scaled_sign_decode_kernel<kWidth>
      <<<block_count(segments, kWidth * kBlock), kBlock, 0, stream>>>(segments, a.message, a.out, a.add);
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
