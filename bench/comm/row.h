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

enum class Status {
  pending,     ///< not yet run
  passed,      ///< correct, and no disturbance was detected
  noisy,       ///< correct, but the timing was disturbed
  unverified,  ///< no difference was found, but the codec has no reference
  incorrect,   ///< differs from the reference
  invalid,     ///< correct, but implausibly fast
  failed,      ///< raised an error
  skipped,     ///< exceeds a limit of the machine
};

/// Bytes of a round.
struct Load {
  int64_t payload = 0, wire = 0;  ///< summed over workers
  int64_t busiest_worker = 0;     ///< maximum payload that a worker sends or receives
  int64_t busiest_rank = 0;       ///< maximum wire bytes that a rank sends
  int64_t busiest_link = 0;       ///< maximum wire bytes that a rank sends or receives
  int64_t touched = 0;            ///< Operation::touched_bytes(), summed over ranks
  /// Maximum wire bytes that a host sends to other hosts. Unknown if a library chooses the receivers.
  std::optional<int64_t> busiest_host{};
};

struct Row {
  static constexpr double kNone = std::numeric_limits<double>::quiet_NaN();
  Case config;
  Status status = Status::pending;
  std::string reason{};            ///< why it has no times, or why they are unreliable
  std::string graph{};             ///< graph_checksum(), unless the row did not start
  harness::SampleStats seconds{};  ///< time per round: on the slowest rank, or by config.timing the mean
  double limit_share = kNone;      ///< the time for the bytes that a round must touch, divided by the median
  /// Seconds per round, averaged over ranks. The baseline and devices have none.
  double encode = kNone, exchange = kNone, decode = kNone, mix = kNone;
  double processing = kNone;  ///< encode + decode + mix, on the rank where that takes longest
  /// For `overlap`: the seconds of computation, and the fraction of the exchange that it hides.
  double compute = kNone, hidden_share = kNone;
  double codec_error = kNone;      ///< CodecCheck::error
  std::optional<LinearFit> fit{};  ///< in the last row of a series of sizes
  Load load{};
  bool is_oversubscribed = false;  ///< more ranks than cores, so times are unreliable
  bool shares_gpu = false;         ///< ranks take turns on a GPU, with the same effect
  bool is_reordered = false;       ///< the ranks were reordered, so that neighbours share a host
  int rounds_per_sample = 0;
  double cpu_share = kNone;  ///< CPU time over wall time while sampling, on the rank where it is lowest

  bool has_times() const { return status == Status::passed || status == Status::noisy || status == Status::unverified; }
  bool is_disturbed() const { return has_times() && !reason.empty(); }  ///< noisy, even if also unverified
  double p99() const;  ///< NaN unless at least 100 single rounds were timed
  /// The bytes that one worker's link carries in a round: 2 (n - 1) / n vectors in an all-reduce, as in nccl-tests,
  /// and otherwise the payload of the busiest worker. NaN if the round counts no bytes, passes only pointers,
  /// or includes a computation.
  double bus_bytes() const;
  /// The vector's size and bus_bytes() over the mean time, in bytes per second. Both are NaN if bus_bytes() is.
  double algbw() const;
  double busbw() const { return bus_bytes() / seconds.mean; }
  harness::Columns columns() const;
};

/// Fits the mean times of the rows that have times to their bus_bytes(), so its bandwidth is a busbw().
/// Returns nothing for fewer than three such rows, or if one is disturbed or has no bandwidth.
/// A latency or bandwidth that these sizes do not show is NaN.
std::optional<LinearFit> fit_series(std::span<const Row> series);

// The printed table has 80 columns. Each series of sizes is a block with a heading.

void print_comment(const std::string& text);  ///< wrapped, with "# " before each line
void print_legend(const Case& example);
void print_block_heading(const Row& first);
void print_row(const Row& row);

}  // namespace skewbench::bench_comm
