// --eval-own: scores each worker on test samples like its training samples, beside the score on the whole test set.
#pragma once

#include <string>
#include <vector>

#include "bench/train/settings/settings.h"
#include "bench/train/step/context.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {

template <class T>
class OwnScores {
 public:
  /// Assigns the test samples, and adds the columns recorded/own_*. Throws if no worker gets one.
  /// The references must outlive this object.
  OwnScores(const Settings& settings, const CaseData& data, Context<T>& ctx);
  OwnScores(const OwnScores&) = delete;  // the columns refer to it

  /// Returns a log message on which samples are a worker's own.
  const std::string& description() const { return description_; }

  /// Collective. Scores each worker's model on all of its own samples. Returns the workers' mean as a text for the log.
  std::string evaluate(const Vectors<T>& models);

 private:
  void record(const std::string& name, const std::string& what, std::function<double(const Evaluation&)> value);
  Evaluation evaluate_worker(int worker, const T* model);
  bool has_score(int worker) const { return latest_[static_cast<std::size_t>(worker)].loss_weight != 0; }

  Context<T>& ctx_;
  const partitions::Dataset& dataset_;
  partitions::Partition samples_;   // [worker] indices into the test set; may be empty
  std::vector<Evaluation> latest_;  // [worker]
  std::string description_;
};

}  // namespace skewbench::train
