// The rules that determine a message's bits: code packing, summation order and rounding. For host and device.
// bits.cuh implements them with warps and thread blocks, and bits_host.h with vector registers.
//
// BIT PLANES. Each code has `bits` bits. A group of 32 consecutive codes is stored as `bits` 32-bit words:
//
//   bit i % 32 of word (i / 32) * bits + p  is  bit p of code i
//
// Bits past the last code are 0. A group has no padding at any width, and each word corresponds to one warp ballot.
//
// ORDERED SUMS, which plain loops, vector registers and thread blocks can all follow.
// Every term and every partial sum is double.
//
//   lane_sum(t_0 .. t_n-1)     256 lanes; lane e starts at 0 and adds t_e, t_e+256, t_e+512 ... in this order.
//                              Then neighbours are added: 128 sums of lanes 2e and 2e + 1,
//                              64 sums of those, ... until one is left.
//   ordered_sum(t_0 .. t_n-1)  lane_sum of the chunks' sums; chunk c has the terms 2048 c .. 2048 c + 2047
//                              (the last one may be shorter), and its sum is their lane_sum.
//
// Unused lanes are 0 and do not change the sum, so implementations may skip them.
//
// ROUNDING: IEEE single precision, each operation rounded once, no contraction.
#pragma once

#include <cfloat>
#include <cmath>
#include <cstdint>

#include "base/philox.h"

namespace skewbench::quantize {

inline constexpr int kGroup = 32;  // codes per group, one per bit of a word
inline constexpr int kLanes = 256;
inline constexpr int64_t kChunk = 8 * kLanes;  // terms summed by one thread block

constexpr int64_t plane_words(int64_t count, int bits) { return ceil_div(count, kGroup) * bits; }

/// Reference implementation of lane_sum over term(i), i in [0, count).
template <class Term>
double lane_sum_ref(int64_t count, Term term) {
  double lanes[kLanes] = {};
  for (int64_t i = 0; i < count; ++i) lanes[i % kLanes] += term(i);
  for (int length = kLanes / 2; length > 0; length /= 2)
    for (int e = 0; e < length; ++e) lanes[e] = lanes[2 * e] + lanes[2 * e + 1];
  return lanes[0];
}

template <class Term>
double ordered_sum_ref(int64_t count, Term term) {
  return lane_sum_ref(ceil_div(count, kChunk), [=](int64_t chunk) {
    const int64_t begin = chunk * kChunk, length = count - begin < kChunk ? count - begin : kChunk;
    return lane_sum_ref(length, [=](int64_t i) { return term(begin + i); });
  });
}

/// The scale stored if the input contains a NaN or an infinity, or its norm overflows.
/// It is a fixed NaN, since devices generate different NaN patterns. Everything decoded with it is NaN.
inline constexpr uint32_t kNoScale = 0x7FC00000u;

SKEWBENCH_HOST_DEVICE inline bool is_finite(float value) { return fabsf(value) <= FLT_MAX; }  // false for NaN

/// Returns the scale's representation in a message.
SKEWBENCH_HOST_DEVICE inline uint32_t scale_bits(float scale) {
  return is_finite(scale) ? __builtin_bit_cast(uint32_t, scale) : kNoScale;
}

/// Stochastically rounds y = magnitude / scale * levels to a level in [0, levels] with expected value y.
/// Rounds up if draw / 2^32 is below the fractional part. Requires 0 <= magnitude <= scale and scale > 0.
SKEWBENCH_HOST_DEVICE inline uint32_t stochastic_level(float magnitude, float scale, float levels, uint32_t draw) {
  const float y = magnitude / scale * levels;
  const uint32_t below = static_cast<uint32_t>(y);
  const float rest = y - static_cast<float>(below);  // exact
  // draw < rest * 2^32 in integers: the product is exact, and below 2^32 since rest is at most 1 - 2^-24.
  return below + (draw < static_cast<uint32_t>(ceilf(rest * 4294967296.0f)) ? 1u : 0u);
}

/// Packs the sign into bit 0 (set if negative) and the level into the higher bits. Level 0 has no sign.
SKEWBENCH_HOST_DEVICE inline uint32_t signed_code(float value, uint32_t level) {
  return level << 1 | (value < 0 && level > 0 ? 1u : 0u);
}

/// Decodes a code. Returns exactly +-scale at the highest level, +0 at level 0, and NaN if the scale is NaN.
SKEWBENCH_HOST_DEVICE inline float decoded(uint32_t code, float scale, float levels) {
  const float magnitude = static_cast<float>(code >> 1) / levels * scale;
  return code & 1 ? -magnitude : magnitude;
}

}  // namespace skewbench::quantize
