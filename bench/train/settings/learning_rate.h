// The learning rate over a run: `constant`, or parts with commas between them:
//   warmup:EPOCHS        linear from 0 to the base rate over so many epochs, step by step
//   decay:EPOCH:FACTOR   from that epoch on, times FACTOR
//   inverse:EPOCHS       divided by 1 + epoch / EPOCHS: gamma / k in step k, where EPOCHS are those of one step
// Each of these times may be given in steps instead: decay:5900steps:0.1 lowers the rate once 5,900 steps are done.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace skewbench::train {

/// An amount of training: epochs ("2.5") or whole steps ("300steps").
struct Duration {
  double count = 0;
  bool is_steps = false;
};

/// Refuses malformed text; `what` names it in the error.
Duration parse_duration(const std::string& text, const std::string& what);

class LearningRate {
 public:
  /// Refuses a rate that is not positive, and a schedule that is not of the form above, naming the part.
  LearningRate(double base, const std::string& schedule);

  /// At a step; epochs are fractional: step / steps_per_epoch. The first step of a warm-up has rate 0, as in
  /// epfml/relaysgd (its learning-rate schedule is evaluated before the step).
  double at(double epoch, int64_t step = 0) const;

 private:
  struct Decay {
    Duration from;
    double factor;
  };
  double base_;
  Duration warmup_, halving_;  // 0: none
  std::vector<Decay> decays_;
};

}  // namespace skewbench::train
