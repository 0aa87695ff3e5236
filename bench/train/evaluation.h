// Evaluation: every worker's model and the mean of all of them on test samples, the same numbers on every placement.
#pragma once

#include <memory>
#include <vector>

#include "bench/train/context.h"
#include "comm/all_reduce/all_reduce.h"
#include "kernels/base/aligned.h"
#include "partitions/dataset.h"

namespace skewbench::train {

struct EvaluationNumbers {
  int64_t evaluated_samples = 0;
  std::vector<double> loss, accuracy, accuracy_top5;  ///< per evaluated worker; accuracies are NaN for a task without classes
  double loss_of_average = 0, accuracy_of_average = 0;
  double consensus_distance = 0;  ///< sqrt(1/n sum_i |x_i - mean|^2) over the trainable parameters
};

/// Steps after which the models are evaluated, ascending: every `interval` > 0 steps (may be a fraction), at most once a
/// step, and after the last of `steps`.
std::vector<int64_t> evaluation_steps(double interval, int64_t steps);

template <class T>
class Evaluator {
 public:
  /// `samples`: how many class-balanced test samples the evaluations in between use; `workers`: how many workers are
  /// evaluated, all if there are no more, otherwise a sample keyed by the seed. `models` names the vectors of the state to evaluate.
  /// The references must outlive it.
  Evaluator(Context<T>& ctx, const partitions::Dataset& dataset, int64_t samples, int workers, const std::string& models = "x");

  const std::vector<int32_t>& evaluated_workers() const { return evaluated_; }

  /// Collective; the result is the same on every rank. full: the whole test set, otherwise the subset. Its
  /// communication is not the algorithm's and is not counted. Where test samples have their workers, each is evaluated on its own.
  /// at_start: before the first step all workers are equal, and nothing is sent.
  EvaluationNumbers evaluate(bool full, bool at_start = false);

  /// Collective. Each worker's accuracy after `rounds` of gossip averaging from the topology's first phase on; NaN for workers that are
  /// not evaluated. It works on copies of the models, loses no message and counts no byte.
  std::vector<double> accuracy_after_gossip(int64_t rounds, bool full);

 private:
  EvaluationNumbers evaluate_models(const Vectors<T>& x, bool full, bool at_start);
  std::vector<double> consensus_terms(const Vectors<T>& x, const T* mean);
  bool are_equal(const T* one, const T* other);
  std::vector<int64_t> samples_for(int worker, int64_t count, bool full) const;
  std::vector<Evaluation> evaluate_workers(const Vectors<T>& x, const Batch& samples, bool full);
  Evaluation evaluate_in_blocks(const T* parameters, const Batch& samples);

  Context<T>& ctx_;
  const partitions::Dataset& dataset_;
  const Vectors<T> models_;
  std::vector<int32_t> evaluated_;
  std::vector<int64_t> subset_;  // of the test samples
  AlignedVector<std::byte> subset_samples_;
  std::vector<int32_t> subset_labels_;
  exchange::Meter uncounted_{{}, {}, /*counts_bytes=*/false};
  all_reduce::AllReduce<T> mean_;
  Buffer<double> distances_;  // [local worker]
};

}  // namespace skewbench::train
