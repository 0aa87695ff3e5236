// TernGrad on the CPU. One pass computes both sums for the scale, chunk by chunk.
// Another encodes groups of 32 coordinates.
#include <vector>

#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/ternary.h"

namespace skewbench::quantize {

std::string why_not(const Ternary& problem) {
  if (const std::string count = why_not_count(problem.count); !count.empty()) return count;
  if (!(problem.clip >= 0) || std::isinf(problem.clip))
    return fmt::format("clipping at {} standard deviations: it must be positive, or 0 for none", problem.clip);
  return "";
}

template <>
void run_host(const TernaryScale& a) {
  require_valid(a);
  const auto [problem, x, scale, no_table] = a;
  const int64_t count = problem.count;
  if (!problem.is_clipped()) {
    *scale = std::bit_cast<float>(scale_bits(largest_magnitude(count, x)));
    return;
  }
  const double first = x[0];
  std::vector<double> sums(static_cast<std::size_t>(ceil_div(count, kChunk))), squares(sums.size());
  for (std::size_t c = 0; c < sums.size(); ++c) {
    const int64_t begin = static_cast<int64_t>(c) * kChunk, length = std::min(kChunk, count - begin);
    const auto deviation = [=](int64_t i) { return double(a.x[begin + i]) - first; };
    sums[c] = lane_sum(length, deviation);
    squares[c] = lane_sum(length, [=](int64_t i) { return deviation(i) * deviation(i); }, next_chunk(x, count, begin));
  }
  const auto total = [](const std::vector<double>& terms) {
    return lane_sum(std::ssize(terms), [&](int64_t c) { return terms[static_cast<std::size_t>(c)]; });
  };
  *scale = std::bit_cast<float>(clipped_scale_bits(total(sums), total(squares), count, problem.clip));
}

template <>
void run_host(const TernaryEncode& a) {
  require_valid(a);
  const auto [problem, draws, x, at_limit, at_scale, message, no_table] = a;
  const float limit = *at_limit;
  message[0] = shared_scale_bits(limit, *at_scale);
  const float shared_scale = std::bit_cast<float>(message[0]);
  if (!(shared_scale > 0)) {
    std::fill_n(message + 1, problem.message_words() - 1, 0u);
    return;
  }
  for (int64_t i = 0; i < problem.count; i += kGroup)
    encode_group(problem.count - i, x + i, std::min(limit, shared_scale), shared_scale, 1, draws, i, 2,
                 message + 1 + i / kGroup * 2);
}

}  // namespace skewbench::quantize
