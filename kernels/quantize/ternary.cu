// TernGrad: computes a worker's scale and encodes with the shared scale.
//
// v1 coordinate_per_thread  A warp covers a group of 32 codes, and its two ballots are the group's words. Any problem.
//                           One Philox block per coordinate.
// v2 four_at_once           Four adjacent coordinates per thread share one access and one Philox block. x must
//                           be 16-byte aligned.
//
// Method     Sums deviations from the first coordinate and their squares, which gives the variance in one pass over x.
// Mapping    Scale: one block per chunk of 2048, with one or four bits.h lanes per thread,
//            then one block per tensor. Encoding: 256 threads per block.
// Traffic    Compulsory, plus 16 bytes per chunk for the scale.
// Numerics   Bit-exact as specified in ternary.h and bits.h.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/ternary.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;

// partials [2][tiles] gets the sums of deviations and of their squares if clipping,
// and the largest magnitudes otherwise.
template <int kWidth>
__global__ void __launch_bounds__(kLanes / kWidth)
    ternary_shares_kernel(Segments segments, float clip, const float* x, double* partials) {
  __shared__ double warp_results[2][kWarpsPerBlock];
  const Tile tile = find_tile(segments, kChunk);
  if (tile.is_idle) return;
  x += tile.segment.offset;
  const int64_t count = tile.segment.count, begin = tile.index * kChunk, end = min(begin + kChunk, count);
  const bool is_clipped = Ternary{count, clip}.is_clipped();
  const float first = x[0];
  double sum_or_largest[kWidth] = {}, squares[kWidth] = {};
#pragma unroll 1
  for (int64_t unit = begin / kWidth + threadIdx.x; unit < unit_count<kWidth>(end); unit += kLanes / kWidth) {
    const Pack<kWidth> v = load_unit<kWidth>(x, unit, count, first);  // padding has zero deviation
#pragma unroll
    for (int c = 0; c < kWidth; ++c) {
      const double deviation = double(v.values[c]) - double(first);
      if (is_clipped) {
        sum_or_largest[c] += deviation;
        squares[c] += deviation * deviation;
      } else {
        sum_or_largest[c] = Maximum()(sum_or_largest[c], fabs(double(v.values[c])));
      }
    }
  }
  const auto reduce = [&](const double (&lane)[kWidth], double (&scratch)[kWarpsPerBlock], auto combine) {
    return block_reduce(thread_reduce(lane, combine), scratch, combine);
  };
  const double chunk_result =
      is_clipped ? reduce(sum_or_largest, warp_results[0], Plus()) : reduce(sum_or_largest, warp_results[0], Maximum());
  if (threadIdx.x == 0) partials[blockIdx.x] = chunk_result;
  if (!is_clipped) return;
  const double chunk_squares = reduce(squares, warp_results[1], Plus());
  if (threadIdx.x == 0) partials[gridDim.x + blockIdx.x] = chunk_squares;
}

__global__ void __launch_bounds__(kLanes)
    ternary_scale_kernel(Segments segments, float clip, int64_t tiles, const double* partials, float* scale) {
  __shared__ double warp_results[2][kWarpsPerBlock];
  const Segment segment = segment_at(segments, blockIdx.x);
  const Ternary problem{segment.count, clip};
  const int64_t chunks = piece_count(segment.count, kChunk);
  partials += segment.first_tile(kChunk);
  uint32_t bits;
  if (problem.is_clipped()) {
    const double sum = block_lane_sum(chunks, partials, warp_results[0], Plus());
    bits = clipped_scale_bits(sum, block_lane_sum(chunks, partials + tiles, warp_results[1], Plus()), problem.count,
                              problem.clip);
  } else {
    bits = scale_bits(static_cast<float>(block_lane_sum(chunks, partials, warp_results[0], Maximum())));
  }
  if (threadIdx.x == 0) scale[blockIdx.x] = __uint_as_float(bits);
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    ternary_encode_kernel(Segments segments, Draws draws, const float* x, const float* limit, const float* scale,
                          uint32_t* message) {
  const Tile tile = find_tile(segments, kWidth * kBlock);
  if (tile.is_idle) return;
  x += tile.segment.offset;
  draws.first += tile.segment.offset;
  message += tile.segment.at;
  const float clip_at = limit[tile.segment.index];
  const int64_t count = tile.segment.count, unit = tile.index * kBlock + threadIdx.x, group = unit / (kGroup / kWidth);
  const uint32_t bits = shared_scale_bits(clip_at, scale[tile.segment.index]);
  if (unit == 0) message[0] = bits;
  const float shared_scale = __uint_as_float(bits);
  uint32_t code[kWidth] = {};
  if (unit < unit_count<kWidth>(count) && shared_scale > 0) {
    const Pack<kWidth> v = load_unit<kWidth>(x, unit, count);
    uint32_t draw[kWidth];
    draw_unit(draws, unit, draw);
#pragma unroll
    for (int c = 0; c < kWidth; ++c) code[c] = ternary_code(v.values[c], clip_at, shared_scale, draw[c]);
  }
  store_codes(code, 2, message + 1 + group * 2, group * kGroup < count);
}

template <int kWidth>
void scale(const TernaryScale& a, void* workspace, device::Stream stream) {
  const Segments segments = launch_segments(a);
  const unsigned tiles = block_count(segments, kChunk), threads = lane_threads(ceil_div(a.problem.count, kChunk));
  double* const partials = static_cast<double*>(workspace);
  ternary_shares_kernel<kWidth><<<tiles, kLanes / kWidth, 0, stream>>>(segments, a.problem.clip, a.x, partials);
  CUDA_LAUNCHED(ternary_shares_kernel);
  ternary_scale_kernel<<<segments.size, threads, 0, stream>>>(segments, a.problem.clip, tiles, partials, a.scale);
  CUDA_LAUNCHED(ternary_scale_kernel);
}

template <int kWidth>
void encode(const TernaryEncode& a, device::Stream stream) {
  const Segments segments = launch_segments(a);
  ternary_encode_kernel<kWidth><<<block_count(segments, kWidth * kBlock), kBlock, 0, stream>>>(
      segments, a.draws, a.x, a.limit, a.scale, a.message);
  CUDA_LAUNCHED(ternary_encode_kernel);
}

}  // namespace

template <>
void launch<1>(const TernaryScale& a, void* workspace, device::Stream stream) {
  scale<1>(a, workspace, stream);
}
template <>
void launch<2>(const TernaryScale& a, void* workspace, device::Stream stream) {
  scale<4>(a, workspace, stream);
}
template <>
void launch<1>(const TernaryEncode& a, void*, device::Stream stream) {
  encode<1>(a, stream);
}
template <>
void launch<2>(const TernaryEncode& a, void*, device::Stream stream) {
  encode<4>(a, stream);
}

}  // namespace skewbench::quantize
