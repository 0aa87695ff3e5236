// Gathers what a result holds from all ranks, and writes it on rank 0.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "bench/train/results/checkpoint.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/loaded_case.h"

namespace skewbench::train {

/// All functions but file() are collective. A full disk or a deleted file makes every rank throw the same error.
template <class T>
class ResultWriter {
 public:
  /// Creates the file, with the rows of earlier attempts. `run` must outlive this object.
  ResultWriter(const LoadedCase<T>& run, const Evaluator<T>& evaluator, const std::string& command_line,
               const Past& past);

  void append(const EvaluationRow& row);
  /// Appends the trainable parameters of all workers as float64, without the gaps of the flat vector.
  void append_trajectory();
  /// Completes the file. See ResultFile::finish().
  void finish(const std::string& verdict, const std::string& reason, const std::string& warning);

  ResultFile* file() const { return file_.get(); }  ///< null except on rank 0

 private:
  void write(const std::function<void(ResultFile&)>& action);

  const LoadedCase<T>& run_;
  std::unique_ptr<ResultFile> file_;
};

}  // namespace skewbench::train
