// Summary statistics of timing samples, and their formatting.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::harness {

/// Statistics of samples in seconds. Percentiles use the nearest-rank method.
struct Spread {
  double minimum = 0, p50 = 0, p95 = 0, p99 = 0, mean = 0, cv = 0;  ///< cv: standard deviation / mean
  double low = 0, high = 0;  ///< 95 % confidence interval of the median, given at least 6 independent samples
  int64_t samples = 0;
};
/// Requires at least one sample.
Spread summarise(std::vector<double> samples);

/// Explains why a row that exceeds the measured peak is implausible. `share` is the printed fraction of the peak.
/// `least` excludes filter taps on padding, the only work that kernels may skip.
/// Returns an empty string if `least` <= 1, which excludes NaN.
std::string why_mistrusted(double share, double least);

/// Formats with three digits, or more if the integer part needs them.
std::string three_digits(double value);
std::string text_of_seconds(double seconds);  ///< "4.04ms"

}  // namespace skewbench::harness
