// Summary statistics of timing samples, and their formatting.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::harness {

/// Statistics of samples in seconds. Percentiles use the nearest-rank method.
struct SampleStats {
  double minimum = 0, p50 = 0, p95 = 0, p99 = 0, mean = 0, cv = 0;  ///< cv: standard deviation / mean
  double low = 0, high = 0;  ///< 95 % confidence interval of the median, given at least 6 independent samples
  int64_t samples = 0;
};
/// Requires at least one sample.
SampleStats summarise(std::vector<double> samples);

/// Explains why a row that exceeds the measured peak is invalid. `fraction` is the printed fraction of the peak.
/// `min_fraction` excludes the work that kernels may skip, such as filter taps on the padding.
/// Returns an empty string if `min_fraction` <= 1, which excludes NaN.
std::string why_timing_invalid(double fraction, double min_fraction);

/// Formats with three digits, or more if the integer part needs them.
std::string three_digits(double value);
std::string format_seconds(double seconds);  ///< "4.04ms"

}  // namespace skewbench::harness
