// A result row, with its columns in the result files and its line in the printed table.
#pragma once

#include <limits>
#include <optional>
#include <span>
#include <string>

#include "bench/comm/case.h"
#include "bench/comm/fit.h"
#include "bench/harness/results.h"
#include "bench/harness/sample_stats.h"

namespace skewbench::bench_comm {

/// Bytes of a round.
struct Load {
  int64_t payload = 0, wire = 0;  ///< summed over workers
  int64_t busiest_worker = 0;     ///< maximum payload that a worker sends or receives
  int64_t busiest_rank = 0;       ///< maximum wire bytes that a rank sends
  int64_t busiest_link = 0;       ///< maximum wire bytes that a rank sends or receives
  int64_t touched = 0;            ///< Operation::touched_bytes(), summed over ranks
};

struct Row {
  static constexpr double kNone = std::numeric_limits<double>::quiet_NaN();
  Case config;
  /// PASSED, NOISY (correct, but its timing was disturbed), INCORRECT, MISTRUSTED, FAILED or SKIPPED.
  std::string verdict = "PASSED", reason{};
  std::string graph{};             ///< graph_checksum(), unless the row did not start
  harness::SampleStats seconds{};  ///< time per round on the slowest rank
  double bandwidth = kNone;    ///< at the busiest worker's links, bytes per second; none if only pointers are passed
  double limit_share = kNone;  ///< the time for the bytes that a round must touch, divided by the median
  /// Seconds per round, averaged over ranks. The baseline and devices have none.
  double encode = kNone, exchange = kNone, decode = kNone, mix = kNone;
  double processing = kNone;  ///< encode + decode + mix, on the rank where that takes longest
  /// For `overlap`: the seconds of computation, and the fraction of the exchange that it hides.
  double compute = kNone, hidden_share = kNone;
  std::optional<LinearFit> fit{};  ///< in the last row of a series of sizes
  Load load{};
  bool is_oversubscribed = false;  ///< more ranks than cores, so times are unreliable
  int rounds_per_sample = 0;
  double cpu_share = kNone;  ///< CPU time over wall time while sampling, on the rank where it is lowest

  bool has_times() const { return verdict == "PASSED" || verdict == "NOISY"; }
  double p99() const;  ///< NaN unless at least 100 single rounds were timed
  harness::Columns columns() const;
};

/// Fits the median times of the rows that have times to the busiest worker's bytes. Returns nothing for fewer than
/// three such rows, or if one has no bandwidth. A latency or bandwidth that these sizes do not show is NaN.
std::optional<LinearFit> fit_series(std::span<const Row> series);

/// Prints rows in 80 columns, grouped under headings. Heading and row label, joined by "/", rerun the case.
class Table {
 public:
  void print(const Row& row);

 private:
  std::string heading_;
};

}  // namespace skewbench::bench_comm
