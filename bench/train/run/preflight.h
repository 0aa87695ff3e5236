// --preflight: checks before a long job that all ranks match and there is enough disk space,
// and measures the exchange bandwidth.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "bench/train/settings/settings.h"
#include "comm/exchange/exchange.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// The software and hardware properties that affect bit-identical results, over all ranks.
struct Platform {
  /// Entries of `environment`; a value that differs lists its ranks.
  std::vector<std::pair<std::string, std::string>> facts;
  std::string warning;  ///< lists the differences, or empty
};

/// Compares the gathered properties that are named in `own`, which has the same names on all ranks.
Platform compare_platforms(std::vector<std::pair<std::string, std::string>> own, const exchange::PropertiesByRank& all);

/// Collective; takes one to two seconds. Throws on every rank if a rank's program,
/// data or platform differs from rank 0's, if ranks share a GPU under NCCL,
/// or if the result and three checkpoints do not fit on the disk (quotas count only if the file system reports them).
/// Returns a one-line report that includes the bandwidth on the case's graph with messages of `message_bytes`.
/// The measurement uses a separate exchange, so it changes neither results nor byte counts.
std::string preflight(const Settings& settings, const partitions::Dataset& dataset, const Platform& platform,
                      const std::string& out, exchange::Exchange& training, int64_t message_bytes);

}  // namespace skewbench::train
