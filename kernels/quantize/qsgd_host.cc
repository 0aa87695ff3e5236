// QSGD on the CPU. Computes each bucket's norm, then encodes groups of 32 coordinates with vectorised random numbers,
// levels and bit planes.
#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/qsgd.h"
#include "kernels/quantize/ranges.h"

namespace skewbench::quantize {

static float bucket_norm(Norm norm, int64_t count, const float* v) {
  if (norm == Norm::maximum) return largest_magnitude(count, v);
  return static_cast<float>(std::sqrt(ordered_sum(count, [=](int64_t i) { return double(v[i]) * double(v[i]); })));
}

std::string why_not(const Qsgd& problem) {
  if (const std::string count = why_not_count(problem.count); !count.empty()) return count;
  if (problem.bucket < kGroup || problem.bucket % kGroup != 0)
    return fmt::format("buckets of {} coordinates: the size must be a positive multiple of {}", problem.bucket, kGroup);
  if (problem.levels < 1 || problem.levels > 65535)
    return fmt::format("{} levels: expected 1 to 65535", problem.levels);
  return "";
}

template <>
void run_host(const QsgdEncode& a) {
  require_valid(a);
  const auto [problem, draws, x, message, no_table] = a;
  const int bits = problem.bits();
  uint32_t* const codes = message + problem.buckets();
  for (int64_t b = 0; b < problem.buckets(); ++b) {
    const int64_t begin = b * problem.bucket, end = std::min(problem.count, begin + problem.bucket);
    message[b] = scale_bits(bucket_norm(problem.norm, end - begin, x + begin));
    const float scale = std::bit_cast<float>(message[b]);
    if (!(scale > 0)) {
      std::fill_n(codes + begin / kGroup * bits, plane_words(end - begin, bits), 0u);
      continue;
    }
    for (int64_t i = begin; i < end; i += kGroup) {
      for (const int half : {0, kGroup / 2})  // prefetch the next bucket for its norm
        __builtin_prefetch(x + std::min(i + half + (end - begin), problem.count - 1));
      encode_group(end - i, x + i, scale, scale, static_cast<float>(problem.levels), draws, i, bits,
                   codes + i / kGroup * bits);
    }
  }
}

/// Decodes words[bits] into values[32], like decoded() of bits.h. The codes stay in registers.
SKEWBENCH_INLINE static void decode_group(const uint32_t* words, int bits, float scale, float levels, float* values) {
  using Ints = lanes::Int<lanes::kWidth>;
  using Floats = lanes::Float<lanes::kWidth>;
  constexpr int kRegisters = kGroup / lanes::kWidth;
  Ints level[kRegisters] = {};
  for (int p = bits - 1; p > 0; --p)
    lanes::unrolled<kRegisters>([&](auto r) { level[r] = level[r] + level[r] - are_set(words[p], r * lanes::kWidth); });
  lanes::unrolled<kRegisters>([&](auto r) {
    const Floats magnitude = __builtin_convertvector(level[r], Floats) / levels * scale;
    lanes::store(values + r * lanes::kWidth, are_set(words[0], r * lanes::kWidth) ? -magnitude : magnitude);
  });
}

void decode_range(const QsgdDecode& a, int64_t begin, int64_t end) {
  require_valid(a);
  require_range(begin, end, a.problem.count);
  const auto [problem, message, out, add, no_table] = a;
  const int bits = problem.bits();
  const uint32_t* const planes = message + problem.buckets();
  const float levels = static_cast<float>(problem.levels);
  for (int64_t b = begin / problem.bucket; b * problem.bucket < end; ++b) {
    const int64_t first = std::max(begin, b * problem.bucket), last = std::min(end, (b + 1) * problem.bucket);
    const float scale = std::bit_cast<float>(message[b]);
    write_groups(last - first, out + (first - begin), add,
                 [=](int64_t group, float* values) __attribute__((always_inline)) {
                   decode_group(planes + (first / kGroup + group) * bits, bits, scale, levels, values);
                 });
  }
}

template <>
void run_host(const QsgdDecode& a) {
  decode_range(a, 0, a.problem.count);
}

}  // namespace skewbench::quantize
