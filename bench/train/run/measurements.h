// Measures a run: the scores and costs in a row of its result, and whether it has diverged.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "bench/train/run/evaluation.h"
#include "bench/train/run/loaded_case.h"
#include "bench/train/run/own_scores.h"
#include "bench/train/run/timers.h"
#include "comm/exchange/background_maximum.h"

namespace skewbench::train {

template <class T>
class Measurements {
 public:
  /// The references must outlive this object.
  Measurements(const LoadedCase<T>& run, const Timers& timers);
  Measurements(const Measurements&) = delete;  // a recorded column refers to it

  /// Call it first, with the run's data. Throws on this rank alone if the case cannot be evaluated.
  void prepare(const CaseData& data);

  /// Collective. Evaluates the models after `step`, on the whole test set if `full`, or to confirm a target.
  EvaluationRow take_row(int64_t step, bool full, bool is_last);
  /// Collective. Replaces take_row() if an earlier attempt has written the row.
  void skip_row(bool full, bool is_last);

  /// Returns whether the row meets the target of --stop-at. False if there is none.
  bool meets_target(const EvaluationRow& row) const {
    return meets_target(row.accuracy_of_average, row.loss_of_average);
  }

  /// Collective. Describes the first non-finite training loss of any worker. Empty if there is none.
  std::string first_divergence() const;
  /// Collective; call it after each step without an evaluation. A non-blocking first_divergence(),
  /// which reports 25 to 1,000 steps later. That step depends on the case alone.
  std::string known_divergence(int64_t step);
  /// Describes a model or a loss of the row that is not finite. Empty if there is none.
  std::string why_not_finite(const EvaluationRow& row) const;

  /// For the log: the task's metrics and the scores of --eval-own and --eval-gossip in the latest row. May be empty.
  const std::string& extra_metrics() const { return extra_metrics_; }
  /// For the log: which test samples are a worker's own. Empty without --eval-own.
  std::string describe_own_samples() const { return own_scores_ ? own_scores_->description() : ""; }

  Evaluator<T>& evaluator() { return *evaluator_; }

 private:
  bool meets_target(double accuracy, double loss) const;
  void add_gossip_column();
  void score_models(EvaluationRow& row);
  void score_after_gossip(bool full);
  void add_extra_metric(const std::string& text);
  void gather_counters(EvaluationRow& row);
  void add_score_columns(EvaluationRow& row) const;
  int64_t own_divergence() const;
  std::string describe_divergence(int64_t code) const;

  const Settings& settings_;
  const exchange::Communicator& communicator_;
  Context<T>& ctx_;
  const Timers& timers_;
  const std::size_t training_columns_;  // the recorded columns that precede those of prepare()
  std::unique_ptr<Evaluator<T>> evaluator_;
  std::optional<OwnScores<T>> own_scores_;
  std::vector<double> after_gossip_;  // [worker]; empty before the last step
  std::string extra_metrics_;
  exchange::BackgroundMaximum divergence_;
  int64_t next_check_ = 1;  // the step after which divergence_ is read, and started again
};

}  // namespace skewbench::train
