#include "bench/train/settings/sample_count.h"

#include <algorithm>

#include "base/error.h"

namespace skewbench::train {
namespace {

constexpr double kRoundUp = 1 + 1e-14;  // makes an exact half of a step round up despite floating-point error
constexpr int64_t kMaxIdleSteps = 100'000, kMaxCountedSteps = 100'000'000;

}  // namespace

int64_t SampleCount::after(int64_t steps) const {
  if (!is_uneven()) return steps * per_full_step_;
  REQUIRE(steps <= kMaxCountedSteps, "a run whose workers draw unequally may have {} steps, not {} or more",
          kMaxCountedSteps, steps);
  while (std::ssize(cumulative_samples_) <= steps)
    cumulative_samples_.push_back(cumulative_samples_.back() + samples_in_step_(std::ssize(cumulative_samples_) - 1));
  return cumulative_samples_[static_cast<std::size_t>(steps)];
}

double SampleCount::full_steps_in(double epochs) const {
  return epochs / (static_cast<double>(per_full_step_) / per_epoch_) * kRoundUp;
}

double SampleCount::steps_in(double epochs) const {
  if (!is_uneven()) return full_steps_in(epochs);
  const double samples = epochs * per_epoch_ / kRoundUp;  // or a rounding error might wait for the end of an idle time
  for (int64_t steps = std::ssize(cumulative_samples_); static_cast<double>(cumulative_samples_.back()) < samples;
       ++steps) {
    const int64_t drawn = after(steps);
    REQUIRE(steps < kMaxIdleSteps || drawn > after(steps - kMaxIdleSteps),
            "no worker takes part in the {} steps from step {} on, so the run stays at epoch {:.3g} of {:g}; --absence "
            "must leave a worker present for a whole round",
            kMaxIdleSteps, steps - kMaxIdleSteps, epoch_after(steps), epochs);
  }
  const auto reached = std::ranges::partition_point(
      cumulative_samples_, [&](int64_t drawn) { return static_cast<double>(drawn) < samples; });
  if (reached == cumulative_samples_.begin()) return 0;
  const auto before = static_cast<double>(reached[-1]);
  const double part = (epochs * per_epoch_ * kRoundUp - before) / (static_cast<double>(*reached) - before);
  return static_cast<double>(reached - cumulative_samples_.begin() - 1) + part;
}

}  // namespace skewbench::train
