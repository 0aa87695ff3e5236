// A result row, with its columns in the result files and its line in the printed table.
#pragma once

#include <limits>
#include <string>

#include "bench/comm/case.h"
#include "bench/harness/results.h"
#include "bench/harness/spread.h"

namespace skewbench::bench_comm {

struct Row {
  static constexpr double kNone = std::numeric_limits<double>::quiet_NaN();
  Case config;
  std::string verdict = "PASSED", reason{};  ///< PASSED, INCORRECT, MISTRUSTED, FAILED, SKIPPED; only the first has times
  harness::Spread seconds{};                 ///< time per round on the slowest rank
  double bandwidth = kNone;                  ///< at the busiest worker's links, bytes per second (output.md)
  double limit_share = kNone;                ///< the machine's lower bound divided by the median
  /// Seconds per round, averaged over ranks. The baseline does not report them.
  double encode = kNone, exchange = kNone, decode = kNone, mix = kNone;
  int64_t payload_bytes = 0, wire_bytes = 0;  ///< per round, summed over workers
  bool is_oversubscribed = false;             ///< more ranks than cores, so times are unreliable

  harness::Columns columns() const;
};

/// Prints rows in 80 columns, grouped under headings. Heading and row label, joined by "/", form the case name.
class Table {
 public:
  void print(const Row& row);

 private:
  std::string heading_;
};

}  // namespace skewbench::bench_comm
