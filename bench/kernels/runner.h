// Runs benchmarks: checks each variant, times it with Google Benchmark, checks it again, and makes its row.
#pragma once

#include <functional>
#include <memory>
#include <regex>
#include <string>
#include <vector>

#include "bench/kernels/benchmark.h"
#include "bench/kernels/row.h"

namespace skewbench::bench_kernels {

struct RunOptions {
  bool on_host = true, on_device = true;
  bool cold = true, hot = true;
  double min_time_s = 0.05;  ///< total sampling time per row
  std::string only;          ///< a regular expression that a row's name has to contain
  double limit = 3e7;        ///< maximum multiply-adds plus words moved for an emulated kernel
};

class Runner {
 public:
  /// Calls `on_row` with each finished row.
  Runner(RunOptions options, Peaks host, Peaks device, std::function<void(const Row&)> on_row);
  ~Runner();

  /// Registers the rows of a benchmark with Google Benchmark; they run in the order of these calls.
  void add(Benchmark bench);
  std::vector<std::string> names() const;
  /// Runs all rows.
  /// Returns false if a result was wrong, or if a rate exceeds the peaks even after they were remeasured.
  bool run();

 private:
  struct Entry;
  void finish(std::size_t position);
  void set_ratio(std::size_t position);

  RunOptions options_;
  Peaks host_, device_;
  std::function<void(const Row&)> on_row_;
  Table table_;
  std::regex only_;
  bool is_emulated_ = false;
  std::vector<std::unique_ptr<Entry>> entries_;
  bool all_passed_ = true;
};

}  // namespace skewbench::bench_kernels
