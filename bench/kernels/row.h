// One row of output: implementation, problem, verdict, and times or counts.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "bench/harness/results.h"
#include "bench/harness/sample_stats.h"
#include "bench/kernels/benchmark.h"
#include "bench/throughput/device_peaks.h"

namespace skewbench::bench_kernels {

using train::Peaks;

/// The counters of one launch of an emulated kernel.
struct LaunchCount {
  std::string kernel;  ///< mangled
  int64_t blocks = 0, threads = 0, instructions = 0, bytes_read = 0, bytes_written = 0;
};

struct Row {
  std::string operation, shape, dimensions, place, back_end, version, variant_name;
  int64_t n = 1;
  bool is_cold = false;
  std::string verdict, reason;  ///< PASSED, NOISY, INCORRECT, INVALID, FAILED, SKIPPED
  std::string name;             ///< pass it to --only to rerun the row

  double flops = 0, skippable_flops = 0;
  int64_t min_bytes_read = 0, min_bytes_written = 0;

  bool is_timed = false;  ///< the rest of this block is set
  harness::SampleStats seconds;
  double gflops = 0, gbps = 0, roofline = 0;  ///< from p50; roofline is the fraction of the peak, or 0 without a bound
  std::string bound;                          ///< "memory", "compute", or "" for cached arrays without FLOPs
  double ratio = 0;                           ///< the baseline's p50 divided by this row's; above 1 is faster
  std::string ratio_to;                       ///< that baseline, such as "onednn.blocked"

  std::vector<LaunchCount> launches;  ///< emulated kernels have counts instead of times
};

/// Derives rates, roofline fraction and bound from the median. Returns why the fraction is impossible, or "".
std::string derive_rates(Row& row, const Peaks& peaks, bool uses_tensor_cores);

/// Returns the row's columns for the result files. Times and rates are NaN if it was not timed.
harness::Columns result_columns(const Row& row);

/// Prints rows in 80 columns, with a heading per benchmark. A row's full name is HEADING/ROW.
class Table {
 public:
  void print(const Row& row, const std::string& bench);

 private:
  std::string bench_;
  const char* columns_ = nullptr;  // the column header printed last in this benchmark
};

}  // namespace skewbench::bench_kernels
