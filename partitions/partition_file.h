// Stores a partition as an HDF5 file, for inspection and reuse.
//
//   /indices    int64 [N]           the samples of worker 0, then those of worker 1, ...
//   /offsets    int64 [workers + 1] worker w has indices[offsets[w]] .. indices[offsets[w + 1] - 1]
//   /histogram  int64 [workers, classes]
//   attributes of /: schema = "skewbench-partition", schema_version = 1, dataset, spec, seed, workers
#pragma once

#include <cstdint>
#include <string>

#include "partitions/partition.h"

namespace skewbench::partitions {

struct PartitionFile {
  std::string dataset;  ///< Dataset::name
  std::string spec;     ///< as given to make_partition
  uint64_t seed = 0;
  Partition partition;
  Histogram histogram;
};

/// Writes atomically: to a temporary file in the same folder, which is flushed to disk and renamed.
/// Throws if `path` exists, or cannot be written.
void write_partition_file(const std::string& path, const PartitionFile& file);

/// Reads a partition. Throws if the file is missing, unreadable, not a partition or has another schema version.
/// Also checks that the histogram rows sum to the shard sizes. The shards may omit or repeat samples.
PartitionFile read_partition_file(const std::string& path);

}  // namespace skewbench::partitions
