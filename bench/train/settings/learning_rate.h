// The learning rate schedule: `constant`, or a comma-separated list of these parts:
//   warmup:EPOCHS        rises linearly from 0 to the base rate, step by step
//   warmup:EPOCHS:START  the same from the rate START. A base rate below START needs no warm-up, and gets none,
//                        as in epfml/quasi-global-momentum (create_scheduler.py)
//   ramp:EPOCHS          warmup:EPOCHS one step ahead, so that it starts above 0:
//                        (k + 1) / K of the base rate in step k of K
//   decay:EPOCH:FACTOR   multiplies by FACTOR from that epoch on
//   inverse:EPOCHS       divides by 1 + epoch / EPOCHS; gives gamma / k in step k if EPOCHS is the length of one step
//   cosine               multiplies by (1 + cos(pi (k - W) / (K - W))) / 2 in step k >= W of a run of K steps,
//                        W of which warm up. This is PyTorch's CosineAnnealingLR with T_max = K,
//                        and Hugging Face's get_cosine_schedule_with_warmup
// Each of these times may be given in steps instead: decay:5900steps:0.1 lowers the rate once 5,900 steps are done.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "bench/train/settings/sample_count.h"

namespace skewbench::train {

/// An amount of training: epochs ("2.5") or whole steps ("300steps").
struct Duration {
  double count = 0;
  bool is_steps = false;
};

/// Throws for malformed text. `what` names it in the error.
Duration parse_duration(const std::string& text, const std::string& what);

class LearningRate {
 public:
  /// Throws if the learning rate is not positive or the schedule is malformed.
  LearningRate(double base, const std::string& schedule);

  /// Returns the learning rate of a step, where epoch = step / steps_per_epoch.
  /// The first step of warmup:EPOCHS has rate 0, as in epfml/relaysgd, which evaluates its schedule before the step.
  /// Only a ramp and a cosine need `epochs_per_step`, and only a cosine the run's `steps`.
  double at(double epoch, int64_t step = 0, double epochs_per_step = 0, int64_t steps = 0) const;
  /// The same for a run whose steps may draw unequal numbers of samples.
  /// The cosine then follows the samples instead of the steps.
  double at(double epoch, int64_t step, const SampleCount& samples, int64_t steps) const;

 private:
  struct Decay {
    Duration from;
    double factor;
  };
  double rate(double epoch, int64_t step, double epochs_in_step, double cosine) const;

  double base_, warmup_start_ = 0;
  Duration warmup_, halving_;  // 0: none
  bool is_ramp_ = false, has_cosine_ = false;
  std::vector<Decay> decays_;
};

}  // namespace skewbench::train
