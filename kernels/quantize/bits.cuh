// Warp- and block-level counterparts of bits.h, with one or four coordinates per thread.
// For the .cu files in this folder.
//
// Loops with unknown trip counts, such as those over bit planes, are not unrolled.
// They are short, so the unrolled code would never be reached or tested.
#pragma once

#include "kernels/device/launch.h"
#include "kernels/device/pack.cuh"
#include "kernels/quantize/bits.h"
#include "kernels/quantize/segments.h"

namespace skewbench::quantize {

using device::Pack;

inline constexpr unsigned kFullMask = 0xFFFFFFFFu;
inline constexpr int kWarpsPerBlock = kLanes / device::kWarp;  // upper bound; sizes the scratch array of block_reduce

// A thread handles a unit of kWidth adjacent values, 1 or 4. Four values share one 16-byte access and one Philox block.

/// Number of units that cover `count` values.
template <int kWidth>
SKEWBENCH_HOST_DEVICE int64_t unit_count(int64_t count) {
  return kWidth == 1 ? count : (count + 3) >> 2;
}

/// Loads a unit, padding with `fill` past x[count - 1]. Requires unit < unit_count(count) and, for kWidth = 4,
/// 16-byte aligned x.
template <int kWidth>
__device__ Pack<kWidth> load_unit(const float* x, int64_t unit, int64_t count, float fill = 0) {
  const int64_t i = kWidth * unit;
  if constexpr (kWidth == 1) {
    return {x[i]};
  } else {
    if (i + 3 < count) return device::load<4>(x + i);
    return {x[i], i + 1 < count ? x[i + 1] : fill, i + 2 < count ? x[i + 2] : fill, fill};
  }
}

/// Stores a unit, or adds it to out if `add` is set. Writes nothing past out[count - 1].
template <int kWidth>
__device__ void store_unit(float* out, int64_t unit, int64_t count, Pack<kWidth> value, bool add = false) {
  const int64_t i = kWidth * unit;
  if (kWidth == 1 || i + 3 < count) {
    if (add)
      value = device::map_elements<kWidth>([](float before, float v) { return before + v; },
                                           device::load<kWidth>(out + i), value);
    device::store(out + i, value);
    return;
  }
#pragma unroll
  for (int c = 0; c < kWidth - 1; ++c)
    if (i + c < count) out[i + c] = add ? out[i + c] + value.values[c] : value.values[c];
}

/// The random numbers of the unit.
template <int kWidth>
__device__ void draw_unit(const Draws& draws, int64_t unit, uint32_t (&draw)[kWidth]) {
  if constexpr (kWidth == 1) {
    draw[0] = draws.of(unit);
  } else {
    const PhiloxBlock block = draws.quad(unit);
    draw[0] = block.a;
    draw[1] = block.b;
    draw[2] = block.c;
    draw[3] = block.d;
  }
}

/// Packs a warp's codes. For kWidth = 1 each bit plane is a ballot. For kWidth = 4, eight lanes combine their nibbles.
/// `words` points to the lane's group. For groups past the last code, `is_inside` is false and nothing is stored.
template <int kWidth>
__device__ void store_codes(const uint32_t (&code)[kWidth], int bits, uint32_t* words, bool is_inside) {
  const int lane = static_cast<int>(threadIdx.x) % (device::kWarp / kWidth);  // among the lanes that share a group
  uint32_t thread_value = 0;
  int p = 0;
#pragma unroll 1
  do {
    if constexpr (kWidth == 1) {
      const uint32_t word = __ballot_sync(kFullMask, code[0] >> p & 1u);
      if (lane == p) thread_value = word;
    } else {
      uint32_t word =
          (code[0] >> p & 1u) | (code[1] >> p & 1u) << 1 | (code[2] >> p & 1u) << 2 | (code[3] >> p & 1u) << 3;
      word <<= 4 * lane;
#pragma unroll
      for (int step = 1; step < 8; step *= 2) word |= __shfl_down_sync(kFullMask, word, step, 8);
      if (lane == 0 && is_inside) words[p] = word;
    }
  } while (++p < bits);
  if (kWidth == 1 && lane < bits && is_inside) words[lane] = thread_value;
}

/// Loads the codes of a unit whose group starts at `words`.
template <int kWidth>
__device__ void load_codes(const uint32_t* words, int64_t unit, int bits, uint32_t (&code)[kWidth]) {
  const int first = static_cast<int>(unit % (kGroup / kWidth)) * kWidth;
#pragma unroll
  for (int c = 0; c < kWidth; ++c) code[c] = 0;
  int p = 0;
#pragma unroll 1
  do {
    const uint32_t unit_bits = words[p] >> first;
#pragma unroll
    for (int c = 0; c < kWidth; ++c) code[c] |= (unit_bits >> c & 1u) << p;
  } while (++p < bits);
}

struct Plus {
  template <class T>
  __device__ T operator()(T a, T b) const {
    return a + b;
  }
};
/// Maximum of magnitudes. NaN counts as the largest.
struct Maximum {
  __device__ double operator()(double a, double b) const { return a > b || a != a ? a : b; }
};

/// Reduces a thread's lanes in a balanced pairwise tree.
template <int kWidth, class T, class Combine>
__device__ T thread_reduce(const T (&lane)[kWidth], Combine combine) {
  if constexpr (kWidth == 1)
    return lane[0];
  else
    return combine(combine(lane[0], lane[1]), combine(lane[2], lane[3]));
}

/// Reduces a warp in a balanced pairwise tree. Only lane 0 gets the full result.
template <class T, class Combine>
__device__ T warp_reduce(T value, Combine combine) {
#pragma unroll
  for (int step = 1; step < device::kWarp; step *= 2) value = combine(value, __shfl_down_sync(kFullMask, value, step));
  return value;
}

/// Reduces a block of whole warps in a balanced pairwise tree, counting missing warps as 0. Thread 0 gets the result.
/// Reusing `warp_results` requires a barrier.
template <class T, class Combine>
__device__ T block_reduce(T value, T (&warp_results)[kWarpsPerBlock], Combine combine) {
  value = warp_reduce(value, combine);
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp, warps = static_cast<int>(blockDim.x) / device::kWarp;
  if (lane == 0) warp_results[threadIdx.x / device::kWarp] = value;
  __syncthreads();  // all warp results are ready
  return warp_reduce(lane < warps ? warp_results[lane] : T{0}, combine);
}

/// Computes lane_sum of `terms` with a block of lane_threads(count) threads. Thread 0 gets the result.
template <class Combine>
__device__ double block_lane_sum(int64_t count, const double* terms, double (&warp_results)[kWarpsPerBlock],
                                 Combine combine) {
  double lane = 0;
#pragma unroll 1
  for (int64_t i = threadIdx.x; i < count; i += kLanes) lane = combine(lane, terms[i]);
  return block_reduce(lane, warp_results, combine);
}

/// Block size for `count` terms: one thread per kWidth lanes in use, rounded up to whole warps.
template <int kWidth = 1>
unsigned lane_threads(int64_t count) {
  const int64_t units = ceil_div(count, kWidth), limit = kLanes / kWidth;
  return static_cast<unsigned>(units < limit ? round_up(units, device::kWarp) : limit);
}

inline unsigned block_count(int64_t work, int64_t work_per_block) {
  return static_cast<unsigned>(ceil_div(work, work_per_block));
}

/// The grid with one block per tile.
inline unsigned block_count(const Segments& segments, int64_t tile_size) {
  return static_cast<unsigned>(segments.tiles(tile_size));
}

/// Row `index` of the table, or the single tensor.
__device__ inline Segment segment_at(const Segments& segments, int index) {
  if (segments.table) return segments.table[index];
  return {.count = segments.count, .k = segments.k};
}

/// A block's part of a multi-tensor launch (segments.h).
struct Tile {
  Segment segment;
  int64_t index;  ///< tile index within its tensor
  bool is_idle;   ///< whether it begins past the tensor's end
};

/// Finds tile blockIdx.x, of `size` coordinates, by binary search. All threads read the same addresses.
/// With kIsSparse, tiles divide the k selected coordinates.
template <bool kIsSparse = false>
__device__ Tile find_tile(const Segments& segments, int64_t size) {
  const auto before = [](const Segment& s) { return kIsSparse ? s.k_before : s.count_before; };
  const int64_t tile = blockIdx.x;
  int low = 0, high = segments.size;  // the segment is in [low, high)
#pragma unroll 1
  while (high - low > 1) {
    const int middle = (low + high) / 2;
    if (before(segments.table[middle]) < (tile - middle + 1) * size)  // its first tile <= tile, without a division
      low = middle;
    else
      high = middle;
  }
  const Segment segment = segment_at(segments, low);
  const int64_t index = tile - low - before(segment) / size;
  __builtin_assume(index >= 0);  // turns the callers' divisions into shifts
  return {segment, index, index * size >= (kIsSparse ? segment.k : segment.count)};
}

/// The number of pieces of `size` that cover count >= 1 coordinates.
__device__ inline int64_t piece_count(int64_t count, int64_t size) { return (count - 1) / size + 1; }

}  // namespace skewbench::quantize
