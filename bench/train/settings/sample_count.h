// Converts between steps, samples and epochs. An epoch is as many samples as the training set has,
// whichever workers draw them.
//
// Usually every worker draws one batch in each step. Otherwise the run states what each step draws.
// That never depends on the data, so the length of a run and its evaluations are known in advance, on every rank.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

namespace skewbench::train {

class SampleCount {
 public:
  /// `per_full_step` is the sum of all workers' batches.
  SampleCount(int64_t per_epoch, int64_t per_full_step)
      : per_epoch_(static_cast<double>(per_epoch)), per_full_step_(per_full_step) {}

  /// Declares that not every worker draws one batch in each step, which makes the run "uneven".
  /// `samples_in_step` returns the samples that all draw in a step. Call it before the first step.
  void count_with(std::function<int64_t(int64_t step)> samples_in_step) {
    samples_in_step_ = std::move(samples_in_step);
  }
  bool is_uneven() const { return samples_in_step_ != nullptr; }

  int64_t after(int64_t steps) const;  ///< samples
  double epoch_after(int64_t steps) const { return static_cast<double>(after(steps)) / per_epoch_; }

  /// Returns the steps that draw that many epochs, not rounded. Throws if all workers stop before that.
  double steps_in(double epochs) const;
  /// The same if every worker drew a batch in each step.
  double full_steps_in(double epochs) const;

 private:
  double per_epoch_;
  int64_t per_full_step_;
  std::function<int64_t(int64_t)> samples_in_step_;
  mutable std::vector<int64_t> cumulative_samples_ = {0};  // [steps], extended on demand
};

}  // namespace skewbench::train
