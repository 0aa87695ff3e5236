// Partitions by similarity: each worker gets one cluster of samples.
//
// A subset of the training set is clustered with k-means++ and Lloyd's algorithm. Small clusters are merged
// into the nearest one and the largest are halved until all are between half and twice the mean size.
// Every other training sample, and every test sample, goes to the worker of its nearest neighbour in the subset.
//
// Source: Dick et al., "Data driven resource allocation for distributed learning", AISTATS 2017, and
// TravisBarryDick/dddml_julia. This version differs in three ways. Distances use 32 random projections of the bytes.
// A merged cluster is replaced immediately, so there is always one per worker. The replication factor is 1.
#pragma once

#include <cstdint>
#include <vector>

#include "partitions/datasets/dataset.h"
#include "partitions/partition.h"

namespace skewbench::partitions {

/// Rejects samples that are not u8. Uses integer arithmetic, so the result is the same on every platform.
Partition similar_partition(const Dataset& dataset, int workers, uint64_t seed);

/// Returns the worker for each test sample. `partition` must come from similar_partition() with the same seed.
std::vector<int32_t> best_workers(const Dataset& dataset, const Partition& partition, uint64_t seed);

}  // namespace skewbench::partitions
