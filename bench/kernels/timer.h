// Checks, times and counts one variant.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "bench/kernels/arena.h"
#include "bench/kernels/row.h"

namespace skewbench::bench_kernels {

class Timer {
 public:
  /// A cold timer rotates through enough copies of the arrays that every call misses the cache.
  Timer(const Benchmark& bench, const Variant& variant, bool is_cold);
  ~Timer();

  /// Runs once on reset outputs. Returns the difference from the reference, or "".
  std::string check();
  /// Returns the seconds per call, averaged over enough calls for the clock to resolve.
  double sample();
  /// Returns the counters of one call (counting.h).
  std::vector<LaunchCount> count();

 private:
  class DeviceClock;
  void call(int copy) { variant_.run(arena_.addresses(copy), nullptr); }
  void wait() const;
  double time(int calls);
  int calibrated();

  const Variant& variant_;
  Arena arena_;
  std::unique_ptr<DeviceClock> device_clock_;  // null on the host
  int calls_ = 0, next_ = 0;
};

}  // namespace skewbench::bench_kernels
