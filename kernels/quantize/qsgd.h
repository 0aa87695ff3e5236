// QSGD: unbiased stochastic rounding of each coordinate to one of s levels of its bucket's norm.
//
// Alistarh, Grubic, Li, Tomioka, Vojnovic, "QSGD: communication-efficient SGD via gradient quantization and encoding",
// NIPS 2017, section 3.1:
//   Q_s(v_i) = ||v|| * sign(v_i) * xi_i
//   xi_i     = (l + 1) / s with probability s |v_i| / ||v|| - l, and otherwise l / s
//   l        = floor(s |v_i| / ||v||)
// It is unbiased. With the 2-norm and buckets of n,
//   E ||Q(v) - v||^2 <= min(n / s^2, sqrt(n) / s) ||v||^2
// Buckets are runs of consecutive coordinates, as in the paper's experiments
// (section 5: maximum norm, buckets of 128 and 512).
// The paper sends Elias codes; this codec uses the fixed widths quoted in its experiments.
//
// A problem is one tensor of n contiguous coordinates, so it never includes the gaps of a flat vector.
//
// MESSAGE, in words of 32 bits, buckets = ceil(n / bucket):
//   word b, b < buckets           the bits of bucket b's scale, a float >= 0, or kNoScale
//   the remaining words           the codes of all coordinates as bit planes (bits.h),
//                                 bits() = 1 + ceil(log2(s + 1)) each: bit 0 of a code is the sign (1: negative),
//                                 the bits above are the level in [0, s]
// A code of level 0 has sign bit 0. Size: buckets + ceil(n / 32) * bits() words, exactly.
//
// ARITHMETIC, bit-identical on every device:
//   2-norm         float(sqrt(ordered_sum(double(v) * double(v)))) over the bucket (bits.h); never below max |v|
//   maximum norm   max |v|
//   level          y = (|v| / scale) * float(s) in float; l = floor(y); l + 1 if draw / 2^32 < y - l.
//                  The draw of coordinate i is draws.of(i) (philox.h), whatever the bucket.
//   decoded        (float(level) / float(s)) * scale, negated for sign bit 1
// Hence |decoded - v| <= scale / s up to rounding. Zeros stay zero, and a bucket of zeros has scale 0.
//
// A bucket that contains NaN or infinity, or whose 2-norm overflows float, gets scale kNoScale and codes 0.
// It decodes to all NaN; other buckets are unaffected. Denormals need no special treatment.
#pragma once

#include <bit>
#include <cstdint>

#include "kernels/quantize/bits.h"
#include "kernels/quantize/operation.h"

namespace skewbench::quantize {

enum class Norm : int32_t { two, maximum };

struct Qsgd {
  int64_t count;   ///< n in [1, Draws::kStreamLength]
  int64_t bucket;  ///< coordinates per bucket, a positive multiple of 32; n or more gives a single bucket
  int32_t levels;  ///< s in [1, 65535]
  Norm norm;

  int bits() const { return 1 + std::bit_width(static_cast<uint32_t>(levels)); }
  int64_t buckets() const { return (count - 1) / bucket + 1; }
  int64_t message_words() const { return buckets() + plane_words(count, bits()); }

  /// The bucket length, capped to fit the tensor.
  int64_t capped_bucket() const { return bucket < count ? bucket : round_up(count, kGroup); }
  /// A tile size (segments.h) that gives a tensor at least one tile for each chunk of each bucket.
  int64_t norm_tile() const { return capped_bucket() / ceil_div(capped_bucket(), kChunk); }
};

/// Returns why the problem is invalid, or "".
std::string why_not(const Qsgd& problem);

/// Encodes x [count] into message [message_words()].
struct QsgdEncode {
  Qsgd problem;
  Draws draws;
  const float* x;
  uint32_t* message;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.count; }
  int64_t bytes_written() const { return 4 * problem.message_words(); }
};

/// Decodes into `out`, or accumulates into it if `add` is set.
struct QsgdDecode {
  Qsgd problem;
  const uint32_t* message;
  float* out;
  bool add;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.message_words() + (add ? 4 * problem.count : 0); }
  int64_t bytes_written() const { return 4 * problem.count; }
};

SKEWBENCH_LAUNCHERS(launch, QsgdEncode);
SKEWBENCH_LAUNCHERS(launch, QsgdDecode);

}  // namespace skewbench::quantize
