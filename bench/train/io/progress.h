// The log of a run: a table with a row for each evaluation, within 80 columns.
// A terminal shows a progress bar below it.
#pragma once

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "bench/train/io/result_file.h"

namespace skewbench::train {

/// Times are seconds since the construction. All functions may be called while a ProgressTicker runs.
class Progress {
 public:
  /// Writes to `out` only if `is_active` (rank 0). With `has_json`, lines of progress end with a record for programs.
  Progress(std::FILE* out, bool is_active, bool has_json = false);
  ~Progress();  ///< erases the bar

  bool is_active() const { return is_active_; }
  double seconds() const;

  /// Prints a message, wrapped with a hanging indent of four spaces.
  void log(const std::string& text);
  /// Prints a text to be pasted into a shell. Long lines are continued with a backslash.
  void log_shell_text(const std::string& text);

  /// Training begins after `step` of `steps`. The table counts in steps or in epochs.
  void begin(int64_t step, int64_t steps, bool counts_steps, double now);
  void step(int64_t step);  ///< this step is done
  void evaluating();        ///< until the next step
  /// Prints its row, and `metrics` below it.
  void evaluation(const EvaluationRow& row, const std::string& metrics = "");
  /// Redraws the bar on a terminal. Elsewhere it prints a line after a silence of five seconds,
  /// or of a twentieth of a long run.
  void refresh(double now);

  /// Prints the range of the workers' shares of the updates and of their staleness, and the worst and the best class.
  /// It prints nothing for a run that records no shares.
  void participation(const RunDescription& run, const EvaluationRow& row);
  void result(const EvaluationRow& last);  ///< prints the outcome, bytes and speed of a finished run
  void file(const std::string& path);      ///< prints the result's file, and the command that reports it

 private:
  enum class Phase { starting, training, evaluating };

  void print(const std::string& lines);
  std::string status(double now) const;
  std::string percent(int64_t step) const;
  /// Returns the end of a line of progress, which python/skewbench/sweep/driver_log.py reads.
  std::string line_end(std::optional<double> evaluated_at = {}) const;

  std::FILE* const out_;
  const bool is_active_, is_terminal_, has_json_;
  const std::chrono::steady_clock::time_point created_ = std::chrono::steady_clock::now();
  std::mutex mutex_;  // guards the output, and what refresh() reads
  Phase phase_ = Phase::starting;
  int64_t first_step_ = 0, step_ = 0, steps_ = 1;
  double began_ = 0, last_line_ = 0;
  bool counts_steps_ = false, has_header_ = false, shows_bar_ = false;
};

/// Refreshes a Progress from a thread, because loading data, one step or one evaluation may each take minutes.
class ProgressTicker {
 public:
  explicit ProgressTicker(Progress& progress);

 private:
  std::jthread thread_;
};

}  // namespace skewbench::train
