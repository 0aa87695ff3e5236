// TernGrad: stochastic rounding of a tensor to {-1, 0, +1} times one scale.
// The expected value is the clipped coordinate.
//
// Wen, Xu, Yan, Wu, Wang, Chen, Li, "TernGrad: ternary gradients to reduce communication in distributed deep learning",
// NIPS 2017:
//   g~_k = s * sign(g_k) * b_k,  P(b_k = 1) = |g_k| / s
// after clipping g_k to [-c sigma, c sigma], where sigma is the tensor's standard deviation.
// In the authors' code c = 2.5, s is c sigma with clipping and max |g| without, and all workers use the largest s.
// Only the clipping introduces bias.
//
// Encoding takes two operations, because the workers agree on a scale in between:
//   TernaryScale     this worker's s, which is its clipping limit too
//   TernaryEncode    with the limit and the shared scale (equal if there is no agreement step)
// A problem is one tensor: n contiguous coordinates.
//
// MESSAGE: a QSGD message (qsgd.h) with one level and one bucket; QsgdDecode decodes it with the problem message().
// One word holds the scale, followed by 2 bits per coordinate as bit planes: 1 + 2 ceil(n / 32) words.
//
// ARITHMETIC, bit-identical on every device:
//   scale     without clipping, and for n = 1:  max |x|
//             with:  float(double(c) * sqrt(variance)), with d_i = double(x_i) - double(x_0), S1 = ordered_sum(d_i),
//             S2 = ordered_sum(d_i * d_i), variance = (S2 - S1 * S1 / n) / n: one pass, and exactly 0 for
//             equal coordinates. Since d_0 = 0, S1 * S1 <= (n - 1) S2: the difference is at least S2 / n;
//             it costs at most log2 n of a double's 53 bits, and rounding does not make it negative.
//   encode    a = the least of |x|, limit and scale; one if draw / 2^32 < a / scale, in float, or a = scale; else zero.
//             The draw of coordinate i is draws.of(i). A scale of 0 gives zeros.
//             Equal coordinates have sigma 0: with clipping they vanish.
//
// If x contains NaN or infinity, or c sigma overflows, the scale is kNoScale (bits.h).
// A non-finite or negative limit or scale gives a message with scale kNoScale and codes 0, which decodes to NaN.
// The maximum over workers must therefore propagate NaN. The limit must be computed from the same x.
#pragma once

#include <cstdint>

#include "kernels/quantize/qsgd.h"

namespace skewbench::quantize {

struct Ternary {
  int64_t count;  ///< n in [1, Draws::kStreamLength]
  float clip;     ///< c > 0, or 0: no clipping

  /// A single coordinate is never clipped, because its standard deviation is 0.
  SKEWBENCH_HOST_DEVICE bool is_clipped() const { return clip > 0 && count > 1; }
  Qsgd message() const { return {count, round_up(count, kGroup), 1, Norm::maximum}; }
  int64_t message_words() const { return message().message_words(); }
};

/// Returns why the problem is invalid, or "".
std::string why_not(const Ternary& problem);

/// *scale = this worker's scale of x [count]. With a table, `scale` has one element per tensor.
struct TernaryScale {
  Ternary problem;
  const float* x;
  float* scale;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.count; }
  int64_t bytes_written() const { return 4; }
};

/// Encodes x [count] into message [message_words()]. *limit is this worker's scale and *scale the shared one;
/// they may alias. With a table, both have one element per tensor.
struct TernaryEncode {
  Ternary problem;
  Draws draws;
  const float* x;
  const float* limit;
  const float* scale;
  uint32_t* message;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.count + 8; }
  int64_t bytes_written() const { return 4 * problem.message_words(); }
};

SKEWBENCH_LAUNCHERS(launch, TernaryScale);
SKEWBENCH_LAUNCHERS(launch, TernaryEncode);

/// Bits of the scale from the sums of deviations from the first coordinate and of their squares.
SKEWBENCH_HOST_DEVICE inline uint32_t clipped_scale_bits(double sum, double squares, int64_t count, float clip) {
  const double variance = (squares - sum * sum / static_cast<double>(count)) / static_cast<double>(count);
  return scale_bits(static_cast<float>(static_cast<double>(clip) * sqrt(variance)));
}

/// Returns the bits of a message's scale, given the shared scale.
SKEWBENCH_HOST_DEVICE inline uint32_t shared_scale_bits(float limit, float scale) {
  return limit >= 0 && is_finite(limit) && scale >= 0 ? scale_bits(fabsf(scale)) : kNoScale;  // -0 is 0
}

/// Returns the 2-bit code of x after clipping to `limit`. Requires scale > 0.
SKEWBENCH_HOST_DEVICE inline uint32_t ternary_code(float x, float limit, float scale, uint32_t draw) {
  const float magnitude = fabsf(x), clipped = magnitude < limit ? magnitude : limit;
  return signed_code(x, stochastic_level(clipped < scale ? clipped : scale, scale, 1.0f, draw));
}

}  // namespace skewbench::quantize
