// Vectorised counterparts of bits.h, for *_host.cc files.
#pragma once

#include <algorithm>
#include <bit>
#include <cmath>

#include "kernels/base/lanes.h"
#include "kernels/quantize/bits.h"

namespace skewbench::quantize {

/// Packs codes[32] into words[bits], one byte of each code at a time.
/// The top bits form a word, and doubling moves up the next plane.
inline void pack_group(const uint32_t* __restrict codes, int bits, uint32_t* __restrict words) {
  for (int first = 0; first < bits; first += 8) {
    alignas(32) uint8_t lower[kGroup];
    for (int i = 0; i < kGroup; ++i) lower[i] = static_cast<uint8_t>(codes[i] >> first);
    auto bytes = lanes::load<lanes::Byte<kGroup>>(lower);
#pragma GCC unroll 8
    for (int p = first + 7; p >= first; --p) {
      if (p < bits) words[p] = lanes::movemask(bytes);
      bytes += bytes;
    }
  }
}

/// Unpacks words[bits] into codes[32].
inline void unpack_group(const uint32_t* __restrict words, int bits, uint32_t* __restrict codes) {
#pragma omp simd
  for (int i = 0; i < kGroup; ++i) codes[i] = words[0] >> i & 1u;
  for (int p = 1; p < bits; ++p) {
    const uint32_t word = words[p];
#pragma omp simd
    for (int i = 0; i < kGroup; ++i) codes[i] |= (word >> i & 1u) << p;
  }
}

/// Lane i is -1 if bit first + i of `word` is set, else 0.
SKEWBENCH_INLINE lanes::Int<lanes::kWidth> are_set(uint32_t word, int first) {
  lanes::Int<lanes::kWidth> bit;
  for (int i = 0; i < lanes::kWidth; ++i) bit[i] = static_cast<int32_t>(1u << (first + i));
  return (bit & static_cast<int32_t>(word)) == bit;
}

/// Writes or adds to out [count] what decode(g, values) stores in values[32] for each group g.
/// The last group may be partial.
template <class Decode>
SKEWBENCH_INLINE void write_groups(int64_t count, float* out, bool add, Decode decode) {
  int64_t i = 0;
  for (; !add && i + kGroup <= count; i += kGroup) decode(i / kGroup, out + i);
  for (; i < count; i += kGroup) {
    alignas(64) float values[kGroup];
    decode(i / kGroup, values);
    const int64_t length = std::min<int64_t>(kGroup, count - i);
    for (int64_t j = 0; j < length; ++j) out[i + j] = add ? out[i + j] + values[j] : values[j];
  }
}

/// Lane i is lane from[i] of the concatenation of a and b.
SKEWBENCH_INLINE lanes::Wide shuffle(lanes::Wide a, lanes::Wide b, lanes::Wide from) {
#ifdef __clang__
  constexpr uint64_t kCount = sizeof a / 8;
  for (uint64_t i = 0; i < kCount; ++i) from[i] = from[i] < kCount ? a[from[i]] : b[from[i] - kCount];
  return from;
#else
  return __builtin_shuffle(a, b, from);
#endif
}

/// out[i] = draws.of(begin + i) for i in [0, kGroup), with `begin` a multiple of 4. In loops,
/// pass a local copy of the Draws. No store can alias it, so the compiler computes the ten round keys only once.
SKEWBENCH_INLINE void draw_group(const Draws& draws, int64_t begin, uint32_t* __restrict out) {
  // As in philox.h.
  constexpr uint64_t kMultiplier0 = 0xD2511F53u, kMultiplier1 = 0xCD9E8D57u, kWeyl0 = 0x9E3779B9u, kWeyl1 = 0xBB67AE85u;
  using Words = lanes::Wide;  // one Philox word in the low half of each lane; the high half is ignored
  constexpr int kBlocks = sizeof(Words) / 8, kRegisters = kGroup / 4 / kBlocks;
  // Lane i takes block i / 2 of the lower or upper half, so pairing words needs no cross-register shuffle.
  Words lane, pairs;
  for (int i = 0; i < kBlocks; ++i) {
    lane[i] = static_cast<uint64_t>(i / 2 + i % 2 * kBlocks / 2);
    pairs[i] = static_cast<uint64_t>(i / 2 * 2 + i % 2 * kBlocks);
  }
  Words a[kRegisters], b[kRegisters], c[kRegisters], d[kRegisters];
  for (int r = 0; r < kRegisters; ++r) {
    a[r] = lane + static_cast<uint64_t>((draws.first + begin) / 4 + r * kBlocks);
    b[r] = Words{} + draws.purpose;
    c[r] = Words{} + draws.worker;
    d[r] = Words{} + draws.step;
  }
  Words key_low = Words{} + draws.key_low, key_high = Words{} + draws.key_high;
#pragma GCC unroll 10
  for (int round = 0; round < 10; ++round) {
    for (int r = 0; r < kRegisters; ++r) {
      const Words product0 = lanes::multiply_low_32(a[r], Words{} + kMultiplier0);
      const Words product1 = lanes::multiply_low_32(c[r], Words{} + kMultiplier1);
      a[r] = product1 >> 32 ^ b[r] ^ key_low;
      b[r] = product1;
      c[r] = product0 >> 32 ^ d[r] ^ key_high;
      d[r] = product0;
    }
    key_low += kWeyl0;
    key_high += kWeyl1;
  }
  for (int r = 0; r < kRegisters; ++r) {
    const Words ab = (a[r] & 0xFFFFFFFFu) | b[r] << 32, cd = (c[r] & 0xFFFFFFFFu) | d[r] << 32;
    lanes::store(out + r * 4 * kBlocks, shuffle(ab, cd, pairs));
    lanes::store(out + r * 4 * kBlocks + 2 * kBlocks, shuffle(ab, cd, pairs + 1));
  }
}

/// Encodes the first min(count, 32) values of x into words[bits] like signed_code and stochastic_level,
/// using the draws that start at `begin`. Magnitudes are clipped to `limit`, in [0, scale]. Requires scale > 0.
SKEWBENCH_INLINE void encode_group(int64_t count, const float* x, float limit, float scale, float levels,
                                   const Draws& draws, int64_t begin, int bits, uint32_t* __restrict words) {
  alignas(64) float last[kGroup];  // padded copy of a partial group
  if (count < kGroup) std::fill(std::copy_n(x, count, last), last + kGroup, 0.0f);
  const float* const v = count < kGroup ? last : x;
  alignas(64) uint32_t random_bits[kGroup], codes[kGroup];
  draw_group(draws, begin, random_bits);
  // Before AVX-512, vector conversions support only signed integers, so draw < rest * 2^32 compares the upper 24 bits,
  // then the lower 8. A positive difference is exact, as it is a multiple of the product's ulp and no larger
  // than the product.
#pragma omp simd
  for (int i = 0; i < kGroup; ++i) {
    const float magnitude = std::fabs(v[i]), y = (magnitude < limit ? magnitude : limit) / scale * levels;
    const int32_t below = static_cast<int32_t>(y);
    const float rest = y - static_cast<float>(below);
    const float upper = static_cast<float>(static_cast<int32_t>(random_bits[i] >> 8)) * 256.0f,
                lower = static_cast<float>(static_cast<int32_t>(random_bits[i] & 255u));
    const uint32_t level = static_cast<uint32_t>(below + (lower < rest * 4294967296.0f - upper ? 1 : 0));
    codes[i] = 2 * level + std::min(level, std::bit_cast<uint32_t>(v[i]) >> 31);  // level 0 has no sign
  }
  pack_group(codes, bits, words);
}

/// Pairwise sum of the first `width` lanes. `width` is a power of two.
inline double add_neighbours(double* lanes, int64_t width) {
  for (int64_t length = width / 2; length > 0; length /= 2) {
#pragma GCC ivdep
    for (int64_t e = 0; e < length; ++e) lanes[e] = lanes[2 * e] + lanes[2 * e + 1];  // reads stay ahead of writes
  }
  return lanes[0];
}

/// Like lane_sum_ref(). Prefetches `count` floats at `ahead`, if given, so that the next chunk arrives while this
/// one is summed.
template <class Term>
double lane_sum(int64_t count, Term term, const float* ahead = nullptr) {
  constexpr int64_t kLine = 16;  // floats
  alignas(64) double lanes[kLanes];
  const int64_t width = std::min<int64_t>(kLanes, static_cast<int64_t>(std::bit_ceil(static_cast<uint64_t>(count))));
  std::fill_n(lanes, width, 0.0);
  for (int64_t row = 0; row < count; row += kLanes) {
    const int64_t length = std::min<int64_t>(kLanes, count - row);
    for (int64_t e = 0; ahead && e < length; e += kLine) __builtin_prefetch(ahead + row + e);
#pragma GCC ivdep
    for (int64_t e = 0; e < length; ++e) lanes[e] += term(row + e);
  }
  return add_neighbours(lanes, width);
}

/// The chunk of x [count] after the one at `begin`, or null unless that is a whole one.
inline const float* next_chunk(const float* x, int64_t count, int64_t begin) {
  return begin + 2 * kChunk <= count ? x + begin + kChunk : nullptr;
}

/// term(i) must not depend on the order of the calls.
template <class Term>
double ordered_sum(int64_t count, Term term) {
  return lane_sum(ceil_div(count, kChunk), [=](int64_t chunk) {
    const int64_t begin = chunk * kChunk;
    return lane_sum(std::min(kChunk, count - begin), [=](int64_t i) { return term(begin + i); });
  });
}

/// max |v| with NaN > infinity > all finite values, which is the order of the bit patterns without the sign.
inline float largest_magnitude(int64_t count, const float* v) {
  constexpr int kRegisters = 4, kRun = 8 * kRegisters;  // several registers hide the latency
  lanes::Int<8> lane_maxima[kRegisters] = {};
  int64_t i = 0;
  for (; i + kRun <= count; i += kRun)
    lanes::unrolled<kRegisters>([&](auto r) {
      const auto bits = lanes::load<lanes::Int<8>>(v + i + 8 * r) & 0x7FFFFFFF;
      lane_maxima[r] = bits > lane_maxima[r] ? bits : lane_maxima[r];
    });
  int32_t largest = 0;
  for (; i < count; ++i) largest = std::max(largest, std::bit_cast<int32_t>(v[i]) & 0x7FFFFFFF);
  for (const auto& lanes : lane_maxima)
    for (int lane = 0; lane < 8; ++lane) largest = std::max(largest, lanes[lane]);
  return std::bit_cast<float>(largest);
}

}  // namespace skewbench::quantize
