#include "bench/harness/sample_stats.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace skewbench::harness {
namespace {

double percentile(const std::vector<double>& sorted, double fraction) {
  const auto rank = static_cast<std::size_t>(std::ceil(fraction * static_cast<double>(sorted.size())));
  return sorted[std::max<std::size_t>(rank, 1) - 1];
}

}  // namespace

SampleStats summarise(std::vector<double> samples) {
  std::sort(samples.begin(), samples.end());
  SampleStats stats;
  stats.samples = static_cast<int64_t>(samples.size());
  stats.minimum = samples.front();
  stats.p50 = percentile(samples, 0.5);
  stats.p95 = percentile(samples, 0.95);
  stats.p99 = percentile(samples, 0.99);
  // Order statistics that cut off 2.5 % on each side, by the normal approximation to the binomial distribution.
  const auto count = static_cast<double>(samples.size());
  const auto cut = static_cast<std::size_t>(std::max(std::round((count - 1.96 * std::sqrt(count)) / 2), 1.0) - 1);
  stats.low = samples[cut];
  stats.high = samples[samples.size() - 1 - cut];
  for (const double sample : samples) stats.mean += sample / static_cast<double>(samples.size());
  double squares = 0;
  for (const double sample : samples) squares += (sample - stats.mean) * (sample - stats.mean);
  stats.cv = samples.size() > 1 ? std::sqrt(squares / static_cast<double>(samples.size() - 1)) / stats.mean : 0;
  return stats;
}

std::string why_timing_invalid(double fraction, double min_fraction) {
  if (min_fraction <= 1) return "";
  const std::string rest =
      min_fraction < fraction ? fmt::format(", {:.1f} % without the work that it may skip", 100 * min_fraction) : "";
  return fmt::format("{:.1f} % of the peak{}: the measured peak is too low", 100 * fraction, rest);
}

std::string three_digits(double value) {
  return fmt::format("{:.{}f}", value, value < 9.995 ? 2 : value < 99.95 ? 1 : 0);
}

std::string format_seconds(double seconds) {
  if (seconds < 1e-3) return three_digits(1e6 * seconds) + "us";
  return seconds < 1 ? three_digits(1e3 * seconds) + "ms" : three_digits(seconds) + "s";
}

}  // namespace skewbench::harness
