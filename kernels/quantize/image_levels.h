// Image quantisation: rounds each byte to one of 2^q uniform levels on [lo, hi], to nearest or stochastically.
//
// It serves learning from quantised samples (Hanna, Ezzeldin, Fragouli, Diggavi,
// "Quantizing data for distributed learning", arXiv 2012.07913). Only the abstract was available, so the uniform
// quantiser is our own. Neither rounding gives an unbiased gradient, because the gradient is not linear in the sample.
//
// A problem is a run of bytes: pixels times channels of any number of images.
//
// ARITHMETIC in integers, the same on every device. With D = hi - lo, L = 2^q - 1 and x clamped to [lo, hi]:
//   nearest      level = floor((2 (x - lo) L + D) / 2D): the nearest level, with ties rounded up
//   stochastic   level = floor((x - lo) L / D), and one more if draw * D < rest * 2^32, rest = (x - lo) L mod D:
//                its expected value is (x - lo) L / D to 2^-32. The draw of byte i is draws.of(i).
//   as byte      lo + floor((2 level D + L) / 2L), the nearest byte to the level
//   as float     float(lo) + float(level D) / float(L), in float
// The error is at most D / 2L for nearest and below D / L for stochastic. Decoding to bytes adds 1/2.
// [0, 255] in 8 bits is exact.
//
// MESSAGE: q bit planes of the levels (bits.h), ceil(n / 32) q words.
// Bytes are never NaN, and bounds are part of the problem.
#pragma once

#include <cstdint>

#include "kernels/quantize/bits.h"
#include "kernels/quantize/operation.h"

namespace skewbench::quantize {

enum class Rounding : int32_t { nearest, stochastic };

struct ImageLevels {
  int64_t count;   ///< bytes, in [1, Draws::kStreamLength]
  int32_t bits;    ///< q in [1, 8]
  int32_t lo, hi;  ///< 0 <= lo < hi <= 255
  Rounding rounding;

  int64_t message_words() const { return plane_words(count, bits); }
};

/// Returns why the problem is invalid, or "".
std::string why_not(const ImageLevels& problem);

/// Encodes images [count] into message [message_words()]. Nearest rounding ignores `draws`.
struct ImageLevelsEncode {
  ImageLevels problem;
  Draws draws;
  const uint8_t* images;
  uint32_t* message;
  int64_t bytes_read() const { return problem.count; }
  int64_t bytes_written() const { return 4 * problem.message_words(); }
};

/// Decodes a message into images [count]. T is uint8_t or float.
template <class T>
struct ImageLevelsDecode {
  ImageLevels problem;
  const uint32_t* message;
  T* images;
  int64_t bytes_read() const { return 4 * problem.message_words(); }
  int64_t bytes_written() const { return static_cast<int64_t>(sizeof(T)) * problem.count; }
};
using ImageLevelsToBytes = ImageLevelsDecode<uint8_t>;
using ImageLevelsToFloats = ImageLevelsDecode<float>;

SKEWBENCH_LAUNCHERS(launch, ImageLevelsEncode);
SKEWBENCH_LAUNCHERS(launch, ImageLevelsToBytes);
SKEWBENCH_LAUNCHERS(launch, ImageLevelsToFloats);

// Per-element arithmetic shared by host and device. All products are below 2^17.

/// The lower level of a byte. A 32-bit draw below `threshold` selects the next level.
struct ByteLevel {
  uint32_t level, threshold;
};

/// Nearest rounding has threshold 0. Otherwise the threshold is ceil(rest * 2^32 / D),
/// which fits 32 bits because rest < D. It is computed by long division in two 16-bit digits.
SKEWBENCH_HOST_DEVICE inline ByteLevel byte_level(const ImageLevels& problem, int32_t byte) {
  const int32_t below_hi = byte < problem.hi ? byte : problem.hi, x = below_hi > problem.lo ? below_hi : problem.lo;
  const uint32_t range = static_cast<uint32_t>(problem.hi - problem.lo), steps = (1u << problem.bits) - 1;
  const uint32_t above = static_cast<uint32_t>(x - problem.lo) * steps;
  if (problem.rounding == Rounding::nearest) return {(2 * above + range) / (2 * range), 0};
  const uint32_t upper = (above % range) << 16, lower = (upper % range << 16) + range - 1;
  return {above / range, (upper / range << 16) + lower / range};
}

SKEWBENCH_HOST_DEVICE inline uint32_t round_level(const ByteLevel& entry, uint32_t draw) {
  return entry.level + (draw < entry.threshold ? 1u : 0u);
}

/// Returns the value of a level, as a byte or a float.
template <class T>
SKEWBENCH_HOST_DEVICE T level_value(const ImageLevels& problem, uint32_t level) {
  const uint32_t range = static_cast<uint32_t>(problem.hi - problem.lo), steps = (1u << problem.bits) - 1;
  if constexpr (sizeof(T) == 1)
    return static_cast<uint8_t>(static_cast<uint32_t>(problem.lo) + (2 * level * range + steps) / (2 * steps));
  else
    return static_cast<float>(problem.lo) + static_cast<float>(level * range) / static_cast<float>(steps);
}

}  // namespace skewbench::quantize
