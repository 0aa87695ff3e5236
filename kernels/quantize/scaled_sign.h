// Scaled sign with error feedback: sends one bit per coordinate and the mean magnitude.
// The error is added to the next input.
//
// Karimireddy, Rebjock, Stich, Jaggi, "Error feedback fixes signSGD and other gradient compression schemes",
// ICML 2019, algorithm 1:
//   p = x + e,   C(p) = (||p||_1 / n) sign(p),   e <- p - C(p)
// x is the update including the learning rate, so a learning rate change does not rescale the error.
// C is contractive: ||p - C(p)||^2 = ||p||^2 - ||p||_1^2 / n. sign(0) = +1, so one bit is enough.
//
// A problem is one tensor: n contiguous coordinates, n in [1, Draws::kStreamLength].
//
// MESSAGE, 1 + ceil(n / 32) words of 32 bits:
//   word 0                    the bits of the scale, a float >= 0, or kNoScale (bits.h)
//   word 1 + i / 32           bit i % 32 is set iff p_i < 0; the bits after coordinate n - 1 are 0
//
// ARITHMETIC, bit-identical on every device:
//   p_i      x_i + e_i in float; x_i without a memory
//   scale    float(ordered_sum(double(|p_i|)) / double(n))  (bits.h)
//   e_i      p_i - C(p)_i in float, so C(p)_i + e_i = p_i to half a unit in the last place of e_i,
//            and exactly where e_i needs no more bits than a float has
//
// If p contains NaN or infinity, the scale is kNoScale, and the decoded values and the error are all NaN,
// which exposes a diverged worker. The sign bits are still those of p (NaN is not < 0).
#pragma once

#include <cstdint>

#include "kernels/quantize/bits.h"
#include "kernels/quantize/operation.h"

namespace skewbench::quantize {

struct ScaledSign {
  int64_t count;  ///< n

  int64_t message_words() const { return 1 + plane_words(count, 1); }
};

/// Returns why the problem is invalid, or "".
std::string why_not(const ScaledSign& problem);

/// Encodes x [count] into message [message_words()] and updates the error in memory [count].
/// A null memory disables error feedback.
struct ScaledSignEncode {
  ScaledSign problem;
  const float* x;
  float* memory;
  uint32_t* message;
  Segments segments{};
  int64_t bytes_read() const { return (memory ? 8 : 4) * problem.count; }
  int64_t bytes_written() const { return (memory ? 4 * problem.count : 0) + 4 * problem.message_words(); }
};

/// Decodes into `out`, or accumulates into it if `add` is set.
struct ScaledSignDecode {
  ScaledSign problem;
  const uint32_t* message;
  float* out;
  bool add;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.message_words() + (add ? 4 * problem.count : 0); }
  int64_t bytes_written() const { return 4 * problem.count; }
};

SKEWBENCH_LAUNCHERS(launch, ScaledSignEncode);
SKEWBENCH_LAUNCHERS(launch, ScaledSignDecode);

/// Returns the compression error, p - scale or p + scale, or a fixed NaN if the scale is NaN.
SKEWBENCH_HOST_DEVICE inline float sign_residual(float p, float scale) {
  const float residual = p - (p < 0 ? -scale : scale);
  return scale == scale ? residual : __builtin_bit_cast(float, kNoScale);
}

}  // namespace skewbench::quantize
