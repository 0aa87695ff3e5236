// Timing utilities: a steady clock, medians, CPU utilisation and the core's peak FLOP/s.
#pragma once

#include <algorithm>
#include <chrono>
#include <ctime>
#include <vector>

namespace skewbench::train {

inline double now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

/// Requires at least one value. Returns the upper median for an even count.
inline double median(std::vector<double> values) {
  const auto middle = values.begin() + static_cast<std::ptrdiff_t>(values.size() / 2);
  std::nth_element(values.begin(), middle, values.end());
  return *middle;
}

/// Measures CPU time divided by wall time since construction. Ranks busy-wait, so it is 1 on an idle machine.
class CpuUtilisation {
 public:
  double value() const { return (processor_seconds() - processor_start_) / (now() - start_); }

 private:
  static double processor_seconds() { return static_cast<double>(std::clock()) / CLOCKS_PER_SEC; }
  double start_ = now(), processor_start_ = processor_seconds();
};

/// Returns the core's FLOP/s with its widest registers: the best 0.5 ms burst within 0.25 s.
/// In a shorter window, other work on the core could slow every burst.
double fma_peak();

inline constexpr double kMinCpuUtilisation = 0.98;  ///< below this, timings are unreliable

}  // namespace skewbench::train
