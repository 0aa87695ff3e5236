// Top-k selection estimates a threshold from a sample, collects the candidates above it in one pass,
// and selects among those. Indices are validated up front, so the loops that move values need no checks.
#include <functional>
#include <limits>
#include <vector>

#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/ranges.h"
#include "kernels/quantize/sparse.h"

namespace skewbench::quantize {
namespace {

struct Keys {
  const void* words;
  uint32_t mask;
  int64_t count;

  uint32_t operator[](int64_t i) const {
    uint32_t word;
    std::memcpy(&word, static_cast<const char*>(words) + 4 * i, sizeof word);
    return word & mask;
  }
};

struct Candidate {
  uint32_t key;
  int32_t index;
};

// Estimates a lower bound on the k-th largest key that rarely fails and admits few extra candidates.
uint32_t estimate_threshold(const Keys& keys, int64_t k) {
  const int64_t step = std::max<int64_t>(16, keys.count / 4096) | 1;  // odd, since rows of weights have even lengths
  std::vector<uint32_t> sample;
  for (int64_t i = 0; i < keys.count; i += step) sample.push_back(keys[i]);
  const double expected = double(k) / double(step);
  // Margin of three standard deviations.
  const auto rank = static_cast<int64_t>(expected + 3 * std::sqrt(expected) + 3);
  if (rank >= std::ssize(sample)) return 0;
  std::nth_element(sample.begin(), sample.begin() + rank, sample.end(), std::greater());
  return sample[static_cast<std::size_t>(rank)];
}

// All keys above the floor and the first k that are equal to it.
std::vector<Candidate> candidates_from(uint32_t floor, const Keys& keys, int64_t k) {
  std::vector<Candidate> found;
  found.reserve(static_cast<std::size_t>(std::min(keys.count, 2 * k)));
  int64_t equal = 0;
  const auto take = [&](int64_t i) {
    const uint32_t key = keys[i];
    if (key < floor) return;
    found.push_back({key, static_cast<int32_t>(i)});
    if (key == floor && ++equal == k) ++floor;
  };
  int64_t begin = 0;
  for (; begin + kGroup <= keys.count; begin += kGroup) {
    alignas(kGroup) uint8_t reaches[kGroup];
    for (int i = 0; i < kGroup; ++i) reaches[i] = keys[begin + i] >= floor ? 0xFF : 0;
    for (uint32_t left = lanes::movemask(lanes::load<lanes::Byte<kGroup>>(reaches)); left != 0; left &= left - 1)
      take(begin + std::countr_zero(left));
  }
  for (; begin < keys.count; ++begin) take(begin);
  return found;
}

// Writes the ascending indices [k] of the k largest keys. Ties go to the lowest index.
// Key i is the i-th 32-bit word of `words` [count], ANDed with `mask`.
void select(const void* words, uint32_t mask, int64_t count, int64_t k, int32_t* indices) {
  const Keys keys{words, mask, count};
  std::vector<Candidate> candidates = candidates_from(estimate_threshold(keys, k), keys, k);
  if (std::ssize(candidates) < k) candidates = candidates_from(0, keys, k);  // the estimate was too high
  std::vector<uint32_t> order(candidates.size());
  std::transform(candidates.begin(), candidates.end(), order.begin(), [](const Candidate& c) { return c.key; });
  std::nth_element(order.begin(), order.begin() + k - 1, order.end(), std::greater());
  const uint32_t threshold = order[static_cast<std::size_t>(k - 1)];
  int64_t equal = std::count(order.begin(), order.begin() + k, threshold);  // selected keys equal to the threshold
  for (const auto& [key, index] : candidates)
    if (key > threshold || (key == threshold && equal-- > 0)) *indices++ = index;
}

constexpr int64_t kMaxSparseCount = std::numeric_limits<int32_t>::max();

}  // namespace

std::string why_not(const Sparse& problem) {
  if (problem.count < 1 || problem.count > kMaxSparseCount)
    return fmt::format("{} coordinates: expected 1 to {}", problem.count, kMaxSparseCount);
  if (problem.k >= 1 && problem.k <= problem.count) return "";
  return fmt::format("{} of {} coordinates: k must be between 1 and the coordinate count", problem.k, problem.count);
}

std::string why_not(const Significance& problem) {
  if (problem.count < 1 || problem.count > kMaxSparseCount)
    return fmt::format("{} coordinates: expected 1 to {}", problem.count, kMaxSparseCount);
  if (problem.threshold >= 0 && problem.threshold <= std::numeric_limits<float>::max()) return "";
  return fmt::format("a threshold of {}: it must be finite and not negative", problem.threshold);
}

template <>
void run_host(const TopK& a) {
  require_valid(a);
  select(a.x, 0x7FFFFFFFu, a.problem.count, a.problem.k, a.indices);
}

template <>
void run_host(const RandomK& a) {
  require_valid(a);
  const auto [problem, draws, indices, no_table] = a;
  std::vector<uint32_t> numbers(static_cast<std::size_t>(round_up(problem.count, kGroup)));  // the padding is ignored
  for (int64_t begin = 0; begin < problem.count; begin += kGroup) draw_group(draws, begin, numbers.data() + begin);
  select(numbers.data(), ~0u, problem.count, problem.k, indices);
}

// Branch-free: every index is stored, and the next one overwrites it unless it is significant.
template <class T>
static void significant(const Significant<T>& a) {
  require_valid(a);
  const auto [problem, v, w, indices, found_at] = a;
  const double threshold = static_cast<T>(problem.threshold);
  int64_t found = 0;
  for (int64_t i = 0; i < problem.count; ++i) {
    indices[found] = static_cast<int32_t>(i);  // found <= i
    found += (v[i] != 0) & !(std::fabs(v[i]) <= threshold * std::fabs(w[i]));
  }
  *found_at = found;
}
template <>
void run_host(const Significant<float>& a) {
  significant(a);
}
template <>
void run_host(const Significant<double>& a) {
  significant(a);
}

template <>
void run_host(const Gather& a) {
  require_valid(a);
  const auto [problem, indices, x, factor, values, no_table] = a;
  if (factor == 1)
    for (int64_t j = 0; j < problem.k; ++j) values[j] = x[indices[j]];
  else
    for (int64_t j = 0; j < problem.k; ++j) values[j] = factor * x[indices[j]];
}

template <class T>
static void take(const Take<T>& a) {
  require_valid(a);
  const auto [problem, indices, x, values, no_table] = a;
  for (int64_t j = 0; j < problem.k; ++j) {
    values[j] = x[indices[j]];
    x[indices[j]] = 0;
  }
}
template <>
void run_host(const Take<float>& a) {
  take(a);
}
template <>
void run_host(const Take<double>& a) {
  take(a);
}

template <class T>
void decode_range(const Scatter<T>& a, int64_t begin, int64_t end) {
  if (begin == 0) require_valid(a);
  require_range(begin, end, a.problem.count);
  const auto [problem, indices, values, out, add, no_table] = a;
  if (!add) std::fill_n(out, end - begin, T{0});
  const int64_t first = std::lower_bound(indices, indices + problem.k, begin) - indices;
  for (int64_t j = first; j < problem.k && begin <= indices[j] && indices[j] < end; ++j) {
    if (add)
      out[indices[j] - begin] += values[j];
    else
      out[indices[j] - begin] = values[j];
  }
}
template void decode_range(const Scatter<float>&, int64_t, int64_t);

template <>
void run_host(const Scatter<float>& a) {
  decode_range(a, 0, a.problem.count);
}
template <>
void run_host(const Scatter<double>& a) {
  decode_range(a, 0, a.problem.count);
}

}  // namespace skewbench::quantize
