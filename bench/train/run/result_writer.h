// Gathers what a result holds from all ranks, and writes it on rank 0.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "bench/train/io/checkpoint.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/loaded_case.h"

namespace skewbench::train {

template <class T>
class ResultWriter {
 public:
  /// `run` must outlive this object.
  explicit ResultWriter(const LoadedCase<T>& run) : run_(run) {}

  /// Call on rank 0. Creates the file, with the rows of earlier attempts. `sources` are the run's user_sources().
  void create(const Evaluator<T>& evaluator, const std::string& command_line, const RunHistory& past,
              const std::string& sources);

  /// Collective. On a single host, a full disk or a deleted file makes every rank throw. Between hosts that would cost
  /// a slow collective, so only rank 0 throws, and its error aborts the others.
  void append(const EvaluationRow& row);
  /// Collective. Appends the trainable parameters of all workers as float64, without the gaps of the flat vector.
  void append_trajectory();
  /// Collective. Completes the file, or throws on all ranks. See ResultFile::finish().
  void finish(const std::string& verdict, const std::string& reason, const std::string& warning);

  ResultFile* file() const { return file_.get(); }  ///< null except on rank 0

 private:
  void write(const std::function<void(ResultFile&)>& action);

  const LoadedCase<T>& run_;
  std::unique_ptr<ResultFile> file_;
};

}  // namespace skewbench::train
