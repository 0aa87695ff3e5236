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
  virtual ~Timer() = default;

  /// Runs once on reset outputs. Returns the difference from the reference, or "".
  virtual std::string check() = 0;
  /// Returns the seconds per call, averaged over enough calls for the clock to resolve.
  double sample();
  /// Returns the counters of one call (counting.h).
  virtual std::vector<LaunchCount> count() { return {}; }

 protected:
  /// A cold timer rotates through enough copies of the arrays that every call misses the cache.
  Timer(const Benchmark& bench, const Variant& variant, bool is_cold);
  virtual double time(int calls) = 0;  ///< returns the seconds of all calls

  const Variant& variant_;
  const int copies_;

 private:
  int calibrated();

  int calls_ = 0;
};

/// Times a variant that runs in this process.
class NativeTimer : public Timer {
 public:
  NativeTimer(const Benchmark& bench, const Variant& variant, bool is_cold);
  ~NativeTimer() override;

  std::string check() override;
  std::vector<LaunchCount> count() override;

 private:
  class DeviceClock;
  void call(int copy) { variant_.run(arena_.addresses(copy), nullptr); }
  void wait() const;
  double time(int calls) override;

  Arena arena_;
  std::unique_ptr<DeviceClock> device_clock_;  // null on the host
  int next_ = 0;
};

}  // namespace skewbench::bench_kernels
