// QSGD encoding and decoding.
//
// v1 coordinate_per_thread  Three kernels compute partial norms per chunk of 2048 coordinates, the scale per bucket,
//                           and the levels. A warp covers a group of 32 codes, and each ballot is a message word.
//                           Any problem. Each thread uses only one of the four numbers in its Philox block.
// v2 four_at_once           Four adjacent coordinates per thread share one 16-byte access and one Philox block,
//                           which is expected to be the main arithmetic cost. x and out must be 16-byte aligned.
//                           Up to 2^33 coordinates, as quad indices have 32 bits.
// v3 warp_per_bucket        For buckets of up to 2048 coordinates (one chunk). One warp computes the norm with shuffles
//                           and then the levels, in one kernel without barriers or a workspace. x must be 16-byte
//                           aligned. Buckets smaller than 128 leave lanes idle.
//
// Mapping    v1, v2: one block per chunk, then per bucket, with one or four bits.h lanes per thread.
//            Levels and decoding use 256 threads. v3: eight warps per block.
//            A thread of v3 takes four adjacent coordinates out of every 128, or eight bits.h lanes.
// Traffic    Encoding reads x twice. In v3 the second read is expected to hit L1 if a multiprocessor's buckets fit
//            (64 buckets of 512 do), and L2 otherwise. Decoding has only compulsory traffic.
// Numerics   Bit-exact as specified in qsgd.h and bits.h.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/qsgd.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;                          // threads for levels
constexpr int kWarps = kBlock / device::kWarp;       // v3: buckets per block
constexpr int kHalves = kLanes / 4 / device::kWarp;  // v3: the lanes of bits.h form two halves of 128

/// The problem as a kernel parameter.
struct Buckets {
  int64_t count;
  int64_t bucket;  // bucket length, capped to fit the longest tensor
  int64_t number;
  int64_t norm_tile;
  unsigned parts;  // chunks per bucket; the last bucket may have empty ones
  int bits;
  float levels;
  bool is_maximum;

  explicit Buckets(const Qsgd& problem)
      : count(problem.count), bucket(problem.capped_bucket()), number(problem.buckets()),
        norm_tile(problem.norm_tile()), parts(static_cast<unsigned>(ceil_div(bucket, kChunk))), bits(problem.bits()),
        levels(static_cast<float>(problem.levels)), is_maximum(problem.norm == Norm::maximum) {}

  /// Turns this into the problem of one tensor of a table.
  __device__ void narrow_to(const Segment& segment) {
    count = segment.count;
    number = piece_count(count, bucket);
  }

  /// Coordinates [begin, end) of chunk `chunk`. Past the last chunk, begin >= end.
  struct Range {
    int64_t begin, end;
  };
  __device__ Range range(unsigned chunk) const {
    const int64_t first = chunk / parts * bucket, begin = first + chunk % parts * kChunk;
    return {begin, min(min(begin + kChunk, first + bucket), count)};
  }
  template <int kWidth>
  __device__ int64_t bucket_index(int64_t unit) const {
    if constexpr (kWidth == 1)
      return unit / bucket;
    else
      return static_cast<uint32_t>(unit) / static_cast<uint32_t>(bucket / kWidth);
  }
};

// Accumulates the unit's norm terms into its lanes.
template <int kWidth, class Combine>
__device__ void add_norm_terms(const Buckets& buckets, const float* x, int64_t unit, double (&lane)[kWidth],
                               Combine combine) {
  const Pack<kWidth> v = load_unit<kWidth>(x, unit, buckets.count);
#pragma unroll
  for (int c = 0; c < kWidth; ++c)
    lane[c] =
        combine(lane[c], buckets.is_maximum ? fabs(double(v.values[c])) : double(v.values[c]) * double(v.values[c]));
}

// Invokes `call` with the norm's reduction operator. The branch is uniform, and expected to be cheaper
// than two kernels.
template <class Call>
__device__ double with_norm(bool is_maximum, Call call) {
  return is_maximum ? call(Maximum()) : call(Plus());
}

__device__ uint32_t norm_to_scale(double reduced, bool is_maximum) {
  return scale_bits(static_cast<float>(is_maximum ? reduced : sqrt(reduced)));
}

// Computes the codes of a unit. Requires unit < unit_count(count).
template <int kWidth>
__device__ void encode_unit(const Buckets& buckets, const Draws& draws, const float* x, int64_t unit, float scale,
                            uint32_t (&code)[kWidth]) {
  if (!(scale > 0)) return;
  const Pack<kWidth> v = load_unit<kWidth>(x, unit, buckets.count);
  uint32_t draw[kWidth];
  draw_unit(draws, unit, draw);
#pragma unroll
  for (int c = 0; c < kWidth; ++c)
    code[c] = signed_code(v.values[c], stochastic_level(fabsf(v.values[c]), scale, buckets.levels, draw[c]));
}

// partials[chunk] = sum or maximum of the chunk's norm terms
template <int kWidth>
__global__ void __launch_bounds__(kLanes / kWidth)
    qsgd_norm_kernel(Segments segments, Buckets buckets, const float* x, double* partials) {
  __shared__ double warp_results[kWarpsPerBlock];
  const Tile tile = find_tile(segments, buckets.norm_tile);
  if (tile.is_idle) return;
  buckets.narrow_to(tile.segment);
  x += tile.segment.offset;
  const auto range = buckets.range(static_cast<unsigned>(tile.index));
  const double reduced = with_norm(buckets.is_maximum, [&](auto combine) {
    double lane[kWidth] = {};
#pragma unroll 1
    for (int64_t unit = range.begin / kWidth + threadIdx.x; unit < unit_count<kWidth>(range.end);
         unit += kLanes / kWidth)
      add_norm_terms(buckets, x, unit, lane, combine);
    return block_reduce(thread_reduce(lane, combine), warp_results, combine);
  });
  if (threadIdx.x == 0) partials[blockIdx.x] = reduced;
}

// message[bucket] = the bucket's scale
__global__ void __launch_bounds__(kLanes)
    qsgd_scale_kernel(Segments segments, Buckets buckets, const double* partials, uint32_t* message) {
  __shared__ double warp_results[kWarpsPerBlock];
  const Tile tile = find_tile(segments, buckets.bucket);
  if (tile.is_idle) return;
  const int64_t length = min(buckets.bucket, tile.segment.count - tile.index * buckets.bucket);
  partials += tile.segment.first_tile(buckets.norm_tile) + tile.index * buckets.parts;
  const double reduced = with_norm(buckets.is_maximum, [&](auto combine) {
    return block_lane_sum(piece_count(length, kChunk), partials, warp_results, combine);
  });
  if (threadIdx.x == 0) message[tile.segment.at + tile.index] = norm_to_scale(reduced, buckets.is_maximum);
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    qsgd_encode_kernel(Segments segments, Buckets buckets, Draws draws, const float* x, uint32_t* message) {
  const Tile tile = find_tile(segments, kWidth * kBlock);
  if (tile.is_idle) return;
  buckets.narrow_to(tile.segment);
  x += tile.segment.offset;
  draws.first += tile.segment.offset;
  message += tile.segment.at;
  const int64_t unit = tile.index * kBlock + threadIdx.x, group = unit / (kGroup / kWidth);
  uint32_t code[kWidth] = {};
  if (unit < unit_count<kWidth>(buckets.count))
    encode_unit(buckets, draws, x, unit, __uint_as_float(message[buckets.bucket_index<kWidth>(unit)]), code);
  store_codes(code, buckets.bits, message + buckets.number + group * buckets.bits, group * kGroup < buckets.count);
}

template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    qsgd_decode_kernel(Segments segments, Buckets buckets, const uint32_t* message, float* out, bool add) {
  const Tile tile = find_tile(segments, kWidth * kBlock);
  if (tile.is_idle) return;
  buckets.narrow_to(tile.segment);
  out += tile.segment.offset;
  message += tile.segment.at;
  const int64_t unit = tile.index * kBlock + threadIdx.x;
  if (unit >= unit_count<kWidth>(buckets.count)) return;
  uint32_t code[kWidth];
  load_codes(message + buckets.number + unit / (kGroup / kWidth) * buckets.bits, unit, buckets.bits, code);
  const float scale = __uint_as_float(message[buckets.bucket_index<kWidth>(unit)]);
  Pack<kWidth> value;
#pragma unroll
  for (int c = 0; c < kWidth; ++c) value.values[c] = decoded(code[c], scale, buckets.levels);
  store_unit(out, unit, buckets.count, value, add);
}

// Reduces the norm terms of quads [first, first + quads) in the order of bits.h. Lane 0 gets the result.
template <class Combine>
__device__ double reduce_bucket(const Buckets& buckets, const float* x, int64_t first, int quads, Combine combine) {
  double lanes[kHalves][4] = {};
#pragma unroll 1
  for (int row = static_cast<int>(threadIdx.x) % device::kWarp; row < quads; row += kHalves * device::kWarp)
#pragma unroll
    for (int half = 0; half < kHalves; ++half) {
      const int quad = row + half * device::kWarp;
      if (half > 0 && quad >= quads) break;
      add_norm_terms(buckets, x, first + quad, lanes[half], combine);
    }
  return combine(warp_reduce(thread_reduce(lanes[0], combine), combine),
                 warp_reduce(thread_reduce(lanes[1], combine), combine));
}

__global__ void __launch_bounds__(kBlock)
    qsgd_encode_buckets_kernel(Segments segments, Buckets buckets, Draws draws, const float* x, uint32_t* message) {
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp;
  const Tile tile = find_tile(segments, kWarps * buckets.bucket);
  if (tile.is_idle) return;
  buckets.narrow_to(tile.segment);
  x += tile.segment.offset;
  draws.first += tile.segment.offset;
  message += tile.segment.at;
  const int64_t b = tile.index * kWarps + threadIdx.x / device::kWarp;
  if (b >= buckets.number) return;  // warp-uniform
  const int64_t first = b * (buckets.bucket / 4);
  const int quads =
      static_cast<int>(unit_count<4>(min(buckets.bucket, buckets.count - b * buckets.bucket)));  // [1, 512]
  const double reduced =
      with_norm(buckets.is_maximum, [&](auto combine) { return reduce_bucket(buckets, x, first, quads, combine); });
  const uint32_t scale_word = norm_to_scale(reduced, buckets.is_maximum);
  if (lane == 0) message[b] = scale_word;

  const float scale = __uint_as_float(__shfl_sync(kFullMask, scale_word, 0));
  int begin = 0;
#pragma unroll 1
  do {
    const int quad = begin + lane, group = quad / 8;
    uint32_t code[4] = {};
    if (quad < quads) encode_unit(buckets, draws, x, first + quad, scale, code);
    store_codes(code, buckets.bits, message + buckets.number + (first / 8 + group) * buckets.bits, group * 8 < quads);
    begin += device::kWarp;
  } while (begin < quads);
}

template <int kWidth>
void encode(const QsgdEncode& a, void* workspace, device::Stream stream) {
  const Segments segments = launch_segments(a);
  const Buckets buckets(a.problem);
  double* const partials = static_cast<double*>(workspace);
  qsgd_norm_kernel<kWidth>
      <<<block_count(segments, buckets.norm_tile), lane_threads<kWidth>(buckets.bucket), 0, stream>>>(segments, buckets,
                                                                                                      a.x, partials);
  CUDA_LAUNCHED(qsgd_norm_kernel);
  qsgd_scale_kernel<<<block_count(segments, buckets.bucket), lane_threads(buckets.parts), 0, stream>>>(
      segments, buckets, partials, a.message);
  CUDA_LAUNCHED(qsgd_scale_kernel);
  qsgd_encode_kernel<kWidth>
      <<<block_count(segments, kWidth * kBlock), kBlock, 0, stream>>>(segments, buckets, a.draws, a.x, a.message);
  CUDA_LAUNCHED(qsgd_encode_kernel);
}

template <int kWidth>
void decode(const QsgdDecode& a, device::Stream stream) {
  const Segments segments = launch_segments(a);
  const Buckets buckets(a.problem);
  qsgd_decode_kernel<kWidth>
      <<<block_count(segments, kWidth * kBlock), kBlock, 0, stream>>>(segments, buckets, a.message, a.out, a.add);
  CUDA_LAUNCHED(qsgd_decode_kernel);
}

}  // namespace

template <>
void launch<1>(const QsgdEncode& a, void* workspace, device::Stream stream) {
  encode<1>(a, workspace, stream);
}
template <>
void launch<2>(const QsgdEncode& a, void* workspace, device::Stream stream) {
  encode<4>(a, workspace, stream);
}
template <>
void launch<3>(const QsgdEncode& a, void*, device::Stream stream) {
  const Segments segments = launch_segments(a);
  const Buckets buckets(a.problem);
  qsgd_encode_buckets_kernel<<<block_count(segments, kWarps * buckets.bucket), kBlock, 0, stream>>>(
      segments, buckets, a.draws, a.x, a.message);
  CUDA_LAUNCHED(qsgd_encode_buckets_kernel);
}
template <>
void launch<1>(const QsgdDecode& a, void*, device::Stream stream) {
  decode<1>(a, stream);
}
template <>
void launch<2>(const QsgdDecode& a, void*, device::Stream stream) {
  decode<4>(a, stream);
}

}  // namespace skewbench::quantize
