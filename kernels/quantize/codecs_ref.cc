// Reference implementations of all codec operations. Sums follow the order specified in bits.h.
#include <algorithm>
#include <bit>
#include <cmath>
#include <numeric>
#include <type_traits>
#include <vector>

#include "kernels/quantize/check.h"
#include "kernels/quantize/image_levels.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::quantize {

static float bucket_norm(Norm norm, int64_t count, const float* v) {
  if (norm == Norm::two)
    return static_cast<float>(
        std::sqrt(ordered_sum_ref(count, [=](int64_t i) { return double(v[i]) * double(v[i]); })));
  float largest = 0;
  for (int64_t i = 0; i < count; ++i) {
    if (std::isnan(v[i])) return v[i];
    if (std::fabs(v[i]) > largest) largest = std::fabs(v[i]);
  }
  return largest;
}

template <>
void run_ref(const QsgdEncode& a) {
  require_valid(a);
  const auto [problem, draws, x, message, no_table] = a;
  const int64_t buckets = problem.buckets();
  uint32_t* const codes = message + buckets;
  for (int64_t word = buckets; word < problem.message_words(); ++word) message[word] = 0;
  for (int64_t b = 0; b < buckets; ++b) {
    const int64_t begin = b * problem.bucket, end = std::min(problem.count, begin + problem.bucket);
    const float norm = bucket_norm(problem.norm, end - begin, x + begin);
    message[b] = std::isfinite(norm) ? std::bit_cast<uint32_t>(norm) : kNoScale;
    if (!std::isfinite(norm) || norm == 0) continue;
    for (int64_t i = begin; i < end; ++i) {
      const float y = (std::fabs(x[i]) / norm) * static_cast<float>(problem.levels);
      float level = std::floor(y);
      if (double(draws.of(i)) * 0x1p-32 < double(y - level)) level += 1;
      const uint32_t code = 2 * static_cast<uint32_t>(level) + (level > 0 && x[i] < 0);
      for (int p = 0; p < problem.bits(); ++p) codes[(i / 32) * problem.bits() + p] |= (code >> p & 1u) << (i % 32);
    }
  }
}

template <>
void run_ref(const QsgdDecode& a) {
  require_valid(a);
  const auto [problem, message, out, add, no_table] = a;
  const uint32_t* const codes = message + problem.buckets();
  for (int64_t i = 0; i < problem.count; ++i) {
    uint32_t code = 0;
    for (int p = 0; p < problem.bits(); ++p) code |= (codes[(i / 32) * problem.bits() + p] >> (i % 32) & 1u) << p;
    const float scale = std::bit_cast<float>(message[i / problem.bucket]);
    const float magnitude = (static_cast<float>(code / 2) / static_cast<float>(problem.levels)) * scale;
    const float value = code % 2 ? -magnitude : magnitude;
    out[i] = add ? out[i] + value : value;
  }
}

template <>
void run_ref(const TernaryScale& a) {
  require_valid(a);
  const int64_t count = a.problem.count;
  const float* const x = a.x;
  float scale = 0;
  if (a.problem.clip > 0 && count > 1) {
    const auto deviation = [=](int64_t i) { return double(x[i]) - double(x[0]); };
    const double sum = ordered_sum_ref(count, deviation);
    const double squares = ordered_sum_ref(count, [=](int64_t i) { return deviation(i) * deviation(i); });
    const double variance = (squares - sum * sum / double(count)) / double(count);
    scale = static_cast<float>(double(a.problem.clip) * std::sqrt(variance));
  } else {
    for (int64_t i = 0; i < count; ++i)
      scale = std::isnan(x[i]) || std::isnan(scale) ? NAN : std::max(scale, std::fabs(x[i]));
  }
  *a.scale = std::isfinite(scale) ? scale : std::bit_cast<float>(kNoScale);
}

template <>
void run_ref(const TernaryEncode& a) {
  require_valid(a);
  const auto [problem, draws, x, at_limit, at_scale, message, no_table] = a;
  const float limit = *at_limit, scale = *at_scale;
  const bool is_usable = std::isfinite(limit) && std::isfinite(scale) && limit >= 0 && scale >= 0;
  std::fill_n(message, problem.message_words(), 0u);
  message[0] = is_usable ? std::bit_cast<uint32_t>(std::fabs(scale)) : kNoScale;
  if (!is_usable || scale == 0) return;
  for (int64_t i = 0; i < problem.count; ++i) {
    const float clipped = std::min({std::fabs(x[i]), limit, scale});
    if (clipped < scale && double(draws.of(i)) * 0x1p-32 >= double(clipped / scale)) continue;
    message[1 + 2 * (i / 32)] |= (x[i] < 0 ? 1u : 0u) << (i % 32);
    message[1 + 2 * (i / 32) + 1] |= 1u << (i % 32);
  }
}

template <>
void run_ref(const ScaledSignEncode& a) {
  require_valid(a);
  const auto [problem, x, memory, message, no_table] = a;
  const int64_t count = problem.count;
  const auto p = [&](int64_t i) { return a.memory ? a.x[i] + a.memory[i] : a.x[i]; };
  const float mean =
      static_cast<float>(ordered_sum_ref(count, [=](int64_t i) { return std::fabs(double(p(i))); }) / double(count));
  message[0] = std::isfinite(mean) ? std::bit_cast<uint32_t>(mean) : kNoScale;
  for (int64_t word = 1; word < problem.message_words(); ++word) message[word] = 0;
  for (int64_t i = 0; i < count; ++i) {
    const bool is_negative = p(i) < 0;
    if (is_negative) message[1 + i / 32] |= 1u << (i % 32);
    if (memory) memory[i] = std::isfinite(mean) ? p(i) - (is_negative ? -mean : mean) : std::bit_cast<float>(kNoScale);
  }
}

template <>
void run_ref(const ScaledSignDecode& a) {
  require_valid(a);
  const auto [problem, message, out, add, no_table] = a;
  const float scale = std::bit_cast<float>(message[0]);
  for (int64_t i = 0; i < problem.count; ++i) {
    const float value = message[1 + i / 32] >> (i % 32) & 1 ? -scale : scale;
    out[i] = add ? out[i] + value : value;
  }
}

template <>
void run_ref(const ImageLevelsEncode& a) {
  require_valid(a);
  const auto [problem, draws, images, message] = a;
  const int64_t range = problem.hi - problem.lo, steps = (1 << problem.bits) - 1;
  std::fill_n(message, problem.message_words(), 0u);
  for (int64_t i = 0; i < problem.count; ++i) {
    const int64_t above = std::clamp<int64_t>(images[i], problem.lo, problem.hi) - problem.lo;
    int64_t level = (2 * above * steps + range) / (2 * range);
    if (problem.rounding == Rounding::stochastic) {
      level = above * steps / range;
      if (int64_t{draws.of(i)} * range < (above * steps % range) * (int64_t{1} << 32)) ++level;
    }
    for (int p = 0; p < problem.bits; ++p)
      message[i / 32 * problem.bits + p] |= static_cast<uint32_t>(level >> p & 1) << (i % 32);
  }
}

template <class T>
static void decode(const ImageLevelsDecode<T>& a) {
  require_valid(a);
  const auto [problem, message, images] = a;
  const int64_t range = problem.hi - problem.lo, steps = (1 << problem.bits) - 1;
  for (int64_t i = 0; i < problem.count; ++i) {
    int64_t level = 0;
    for (int p = 0; p < problem.bits; ++p) level |= int64_t{message[i / 32 * problem.bits + p] >> (i % 32) & 1} << p;
    if constexpr (std::is_same_v<T, float>)
      images[i] = static_cast<float>(problem.lo) + static_cast<float>(level * range) / static_cast<float>(steps);
    else
      images[i] = static_cast<uint8_t>(problem.lo + (2 * level * range + steps) / (2 * steps));
  }
}

template <>
void run_ref(const ImageLevelsToBytes& a) {
  decode(a);
}
template <>
void run_ref(const ImageLevelsToFloats& a) {
  decode(a);
}

// Selects the k largest of key(0) .. key(count - 1). Ties go to the lowest index.
template <class Key>
static void select(const Sparse& problem, Key key, int32_t* indices) {
  std::vector<int32_t> order(static_cast<std::size_t>(problem.count));
  std::iota(order.begin(), order.end(), 0);
  std::stable_sort(order.begin(), order.end(), [&](int32_t i, int32_t j) { return key(i) > key(j); });
  std::copy_n(order.begin(), problem.k, indices);
  std::sort(indices, indices + problem.k);
}

template <>
void run_ref(const TopK& a) {
  require_valid(a);
  select(a.problem, [&](int32_t i) { return std::bit_cast<uint32_t>(a.x[i]) & 0x7FFFFFFFu; }, a.indices);
}

template <>
void run_ref(const RandomK& a) {
  require_valid(a);
  std::vector<uint32_t> drawn;
  for (int64_t i = 0; i < a.problem.count; ++i) drawn.push_back(a.draws.of(i));
  select(a.problem, [&](int32_t i) { return drawn[static_cast<std::size_t>(i)]; }, a.indices);
}

template <class T>
static void significant(const Significant<T>& a) {
  require_valid(a);
  *a.found = 0;
  for (int64_t i = 0; i < a.problem.count; ++i) {
    if (a.v[i] == 0) continue;
    const double limit = double{static_cast<T>(a.problem.threshold)} * std::fabs(a.w[i]);
    if (!(std::fabs(a.v[i]) <= limit)) a.indices[(*a.found)++] = static_cast<int32_t>(i);
  }
}
template <>
void run_ref(const Significant<float>& a) {
  significant(a);
}
template <>
void run_ref(const Significant<double>& a) {
  significant(a);
}

template <>
void run_ref(const Gather& a) {
  require_valid(a);
  for (int64_t j = 0; j < a.problem.k; ++j)
    a.values[j] = a.factor == 1 ? a.x[a.indices[j]] : a.factor * a.x[a.indices[j]];
}

template <>
void run_ref(const Take<float>& a) {
  require_valid(a);
  for (int64_t j = 0; j < a.problem.k; ++j) {
    a.values[j] = a.x[a.indices[j]];
    a.x[a.indices[j]] = 0;
  }
}

template <>
void run_ref(const Scatter<float>& a) {
  require_valid(a);
  for (int64_t i = 0; i < a.problem.count && !a.add; ++i) a.out[i] = 0;
  for (int64_t j = 0; j < a.problem.k; ++j)
    a.out[a.indices[j]] = a.add ? a.out[a.indices[j]] + a.values[j] : a.values[j];
}

}  // namespace skewbench::quantize
