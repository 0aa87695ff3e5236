// QSGD on the CPU. Computes each bucket's norm, then encodes groups of 32 coordinates with vectorised random numbers, levels and bit
// planes.
#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/qsgd.h"

namespace skewbench::quantize {

static float norm_of(Norm norm, int64_t count, const float* v) {
  if (norm == Norm::maximum) return largest_magnitude(count, v);
  return static_cast<float>(std::sqrt(ordered_sum(count, [=](int64_t i) { return double(v[i]) * double(v[i]); })));
}

std::string why_not(const Qsgd& problem) {
  if (const std::string count = why_not_count(problem.count); !count.empty()) return count;
  if (problem.bucket < kGroup || problem.bucket % kGroup != 0)
    return fmt::format("buckets of {} coordinates: the size must be a positive multiple of {}", problem.bucket, kGroup);
  if (problem.levels < 1 || problem.levels > 65535) return fmt::format("{} levels: expected 1 to 65535", problem.levels);
  return "";
}

template <>
void run_host(const QsgdEncode& a) {
  require_valid(a);
  const auto [problem, draws, x, message] = a;
  const int bits = problem.bits();
  uint32_t* const codes = message + problem.buckets();
  for (int64_t b = 0; b < problem.buckets(); ++b) {
    const int64_t begin = b * problem.bucket, end = std::min(problem.count, begin + problem.bucket);
    message[b] = scale_bits(norm_of(problem.norm, end - begin, x + begin));
    const float scale = std::bit_cast<float>(message[b]);
    if (!(scale > 0)) {
      std::fill_n(codes + begin / kGroup * bits, plane_words(end - begin, bits), 0u);
      continue;
    }
    for (int64_t i = begin; i < end; i += kGroup) {
      for (const int half : {0, kGroup / 2})  // prefetch the next bucket for its norm
        __builtin_prefetch(x + std::min(i + half + (end - begin), problem.count - 1));
      encode_group(end - i, x + i, scale, scale, static_cast<float>(problem.levels), draws, i, bits, codes + i / kGroup * bits);
    }
  }
}

template <>
void run_host(const QsgdDecode& a) {
  require_valid(a);
  const auto [problem, message, out, add] = a;
  const int bits = problem.bits();
  const uint32_t* const planes = message + problem.buckets();
  const float levels = static_cast<float>(problem.levels);
  for (int64_t b = 0; b < problem.buckets(); ++b) {
    const int64_t begin = b * problem.bucket, end = std::min(problem.count, begin + problem.bucket);
    const float scale = std::bit_cast<float>(message[b]);
    for (int64_t i = begin; i < end; i += kGroup) {
      alignas(64) uint32_t codes[kGroup];
      alignas(64) float values[kGroup];
      unpack_group(planes + i / kGroup * bits, bits, codes);
#pragma omp simd
      for (int j = 0; j < kGroup; ++j) values[j] = decoded(codes[j], scale, levels);
      const int64_t length = std::min<int64_t>(kGroup, end - i);
      if (add)
        for (int64_t j = 0; j < length; ++j) out[i + j] += values[j];
      else std::copy_n(values, length, out + i);
    }
  }
}

}  // namespace skewbench::quantize
