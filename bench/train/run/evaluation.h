// Evaluates every worker's model and the mean model on test samples. The numbers do not depend on the placement.
#pragma once

#include <memory>
#include <vector>

#include "bench/train/step/chance_level.h"
#include "bench/train/step/context.h"
#include "comm/all_reduce/all_reduce.h"
#include "kernels/base/aligned.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

struct EvaluationNumbers {
  int64_t evaluated_samples = 0;
  /// Per evaluated worker; accuracies are NaN for a task without classes.
  std::vector<double> loss, accuracy, accuracy_top5;
  double loss_of_average = 0, accuracy_of_average = 0;
  /// Accuracy of the averaged model; NaN for a class without samples, and if the task cannot tell.
  std::vector<double> accuracy_by_class;
  std::vector<std::array<double, kMaxMetrics>> metrics;  ///< per evaluated worker, in the order of Task::metric_names()
  std::array<double, kMaxMetrics> metrics_of_average{};
  std::vector<int> workers_at_chance;
  double consensus_distance = 0;  ///< sqrt(1/n sum_i |x_i - mean|^2) over the trainable parameters
};

/// Returns the steps after which the models are evaluated, in ascending order:
/// every `interval` > 0 steps (may be a fraction), at most once per step, and after the last step.
std::vector<int64_t> evaluation_steps(double interval, int64_t steps);
/// Returns evaluation steps at intervals of `epochs`, if the steps draw unequal numbers of samples.
std::vector<int64_t> evaluation_steps(const SampleCount& samples, double epochs, int64_t steps);
/// Returns evaluation steps that grow geometrically by the fraction `growth` > 0, up to rounding.
/// They count back from the last step, so runs of equal samples are evaluated at equal samples, whatever their batch.
std::vector<int64_t> growing_evaluation_steps(double growth, int64_t steps);

template <class T>
class Evaluator {
 public:
  /// `samples` is the size of the stratified test subset. If there are more than `workers` workers, the seed
  /// selects that many. `models` names the state vectors to evaluate. The references must outlive the evaluator.
  Evaluator(Context<T>& ctx, const partitions::Dataset& dataset, int64_t samples, int workers,
            const std::string& models = "x");

  /// Throws if the task cannot evaluate a set of samples that evaluate(full) would give it.
  void check_sample_counts(bool full) const;

  const std::vector<int32_t>& evaluated_workers() const { return evaluated_; }

  /// Returns the number of classes, or 0 for a task that has neither an accuracy nor labels.
  int classes() const { return ctx_.task().has_classes() || dataset_.classes > 1 ? dataset_.classes : 0; }

  const Vectors<T>& models() const { return models_; }  ///< whole after evaluate() or average_model()

  /// Collective. Returns the mean of models(), as evaluate() scores it. It is valid until the next evaluation.
  const T* average_model();

  /// Collective. Evaluates on the whole test set if `full`, otherwise on the subset. All ranks get the same result,
  /// and no bytes are counted. If test samples are assigned to workers, each worker is evaluated on its own.
  /// `at_start` skips the averaging, because all models are equal before the first step.
  EvaluationNumbers evaluate(bool full, bool at_start = false);

  /// Collective. Each worker's accuracy after `rounds` of gossip averaging from the topology's first phase on;
  /// NaN for workers that are not evaluated. It works on copies of the models, loses no message and counts no byte.
  std::vector<double> accuracy_after_gossip(int64_t rounds, bool full);

  /// Returns the task's metrics at the last evaluate(), for the log: the workers' mean, and the averaged model's value.
  /// May be empty.
  std::string describe_metrics() const;

  /// Returns a warning if workers were at chance level in the last evaluate(). Otherwise it is empty.
  std::string describe_collapse() const {
    return chance_level_warning(latest_.workers_at_chance, std::ssize(evaluated_));
  }

 private:
  /// The scores of one model, on blocks of samples that the ranks share.
  struct BlockScores {
    std::vector<Evaluation> blocks;
    std::vector<double> hits;  // [rank that has a block][class]
  };

  void record_metrics();
  EvaluationNumbers evaluate_models(const Vectors<T>& x, bool full, bool at_start);
  const T* all_reduce_mean(const Vectors<T>& x);
  std::vector<int64_t> samples_for(int worker, int64_t count, bool full) const;
  std::vector<Evaluation> evaluate_workers(const Vectors<T>& x, const Batch& samples, bool full);
  BlockScores evaluate_in_blocks(const T* parameters, const Batch& samples);

  Context<T>& ctx_;
  const partitions::Dataset& dataset_;
  const Vectors<T> models_;
  std::vector<int32_t> evaluated_;
  std::vector<int64_t> subset_;  // indices into the test set
  AlignedVector<std::byte> subset_samples_;
  std::vector<int32_t> subset_labels_;
  EvaluationNumbers latest_;
  exchange::Meter uncounted_;
  all_reduce::AllReduce<T> mean_;
};

}  // namespace skewbench::train
