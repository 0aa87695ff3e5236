#include "bench/kernels/timer.h"

#include <algorithm>

#include "bench/kernels/counting.h"
#include "bench/kernels/peaks.h"
#include "bench/throughput/clock.h"

namespace skewbench::bench_kernels {
namespace {

// Minimum sample length, well above the clock's resolution.
constexpr double kHostSample_s = 20e-6, kDeviceSample_s = 200e-6;

int copies_for(const Benchmark& bench, const Variant& variant, bool is_cold) {
  if (!is_cold) return 1;
  return cold_copies(bench, !variant.on_device ? host_cache_bytes() : device::properties().cache_bytes);
}

}  // namespace

/// Times execution on the device without the launch overhead, which exceeds the run time of many kernels.
/// A delay kernel blocks the stream until the host has enqueued all calls.
class NativeTimer::DeviceClock {
 public:
  template <class Queue>
  double time(int calls, Queue&& queue) {
    static const double seconds_per_round = calibrate();
    constexpr double kReserve = 1.5, kMaxDelay_s = 0.05;
    const double hold_s = std::min(kReserve * calls * queueing_s_, kMaxDelay_s);
    train::launch_hold(word_.data(), static_cast<int64_t>(hold_s / seconds_per_round), nullptr);
    start_.record(nullptr);
    const double begin = train::now();
    for (int i = 0; i < calls; ++i) queue();
    queueing_s_ = (train::now() - begin) / calls;
    end_.record(nullptr);
    end_.wait();
    return end_.seconds_since(start_);
  }

 private:
  double calibrate() {
    constexpr int64_t kRounds = 100'000;
    for (int i = 0; i < 2; ++i) {  // the first one warms up
      start_.record(nullptr);
      train::launch_hold(word_.data(), kRounds, nullptr);
      end_.record(nullptr);
      end_.wait();
    }
    return end_.seconds_since(start_) / kRounds;
  }

  device::Event start_, end_;
  device::Array<uint32_t> word_{1};
  double queueing_s_ = 0;  // time to enqueue one call, from the last sample
};

Timer::Timer(const Benchmark& bench, const Variant& variant, bool is_cold)
    : variant_(variant), copies_(copies_for(bench, variant, is_cold)) {}

NativeTimer::NativeTimer(const Benchmark& bench, const Variant& variant, bool is_cold)
    : Timer(bench, variant, is_cold), arena_(bench, variant, copies_, nullptr) {
  for (int copy = 1; copy < copies_; ++copy) variant.stage(arena_.addresses(copy));  // check() stages the first
  if (variant.on_device) device_clock_ = std::make_unique<DeviceClock>();
}

NativeTimer::~NativeTimer() = default;

void NativeTimer::wait() const {
  if (variant_.on_device) device::wait(nullptr);
}

std::string NativeTimer::check() {
  arena_.reset();
  variant_.stage(arena_.addresses(0));
  call(0);
  wait();
  variant_.unstage(arena_.addresses(0));
  return arena_.check();
}

double NativeTimer::time(int calls) {
  const auto next_call = [&] { call(next_++ % arena_.copies()); };
  if (device_clock_) return device_clock_->time(calls, next_call);
  const double start = train::now();
  for (int i = 0; i < calls; ++i) next_call();
  return train::now() - start;
}

int Timer::calibrated() {
  if (calls_ > 0) return calls_;
  time(1);  // warms up
  const double target = variant_.on_device ? kDeviceSample_s : kHostSample_s;
  calls_ = static_cast<int>(std::clamp(target / std::max(time(1), 1e-9), 1.0, 10'000.0));
  return calls_;
}

double Timer::sample() {
  const int calls = calibrated();
  return time(calls) / calls;
}

std::vector<LaunchCount> NativeTimer::count() {
  return count_launches([&] {
    call(0);
    wait();
  });
}

}  // namespace skewbench::bench_kernels
