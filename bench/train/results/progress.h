// Progress output: a self-updating line on a terminal, plain lines in a log.
#pragma once

#include <cstdint>
#include <cstdio>
#include <string>

#include "bench/train/results/result_file.h"

namespace skewbench::train {

class Progress {
 public:
  /// Writes to `out` only if `is_active` (rank 0). The self-updating line appears if `out` is a terminal.
  Progress(std::FILE* out, bool is_active, int64_t steps, double epochs);

  void headline(const std::string& text);   ///< prints a permanent line
  void step(int64_t step, double seconds);  ///< at most five updates a second
  /// Prints one line with loss, accuracy [min max], average, the text `metrics`, consensus, time and samples/s.
  void evaluation(const EvaluationRow& row, const std::string& metrics = "");
  /// Prints the range of the workers' shares of the updates, their staleness weighted by these, and the worst and the best class. It prints
  /// nothing for a run that records no shares.
  void participation(const RunDescription& run, const EvaluationRow& row);

 private:
  void clear();

  std::FILE* out_;
  bool is_active_, is_terminal_, is_dirty_ = false;
  int64_t steps_;
  double epochs_, last_update_ = -1;
};

}  // namespace skewbench::train
