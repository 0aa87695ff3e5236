// The skew classes:K with --class-split exact.
#pragma once

#include <cstdint>
#include <span>

#include "partitions/partition.h"

namespace skewbench::partitions {

/// Gives every worker exactly `each` classes. It then prefers, in this order: equal shards, few shares of a single
/// sample, nearly equal shards, and even shares.
///
/// It tries choices of the workers' classes, and share_classes() finds the sample counts for each:
///  1. Classes get holders in proportion to their sizes, drawn at random. This suffices in most cases.
///  2. Workers are filled in turn, as in the alias method (Walker 1977). For C classes and W workers, this gives equal
///     shards if C <= W (each - 1) + 1, apart from rounding. With more classes, the workers fall into groups that share
///     none. Equal shards are then an NP-hard partition problem, so the groups come from a local search.
///  3. Random changes of the best choice so far, until a fixed amount of work is done.
///
/// Throws if no split gives every worker `each` classes.
Partition exact_classes_partition(int64_t each, std::span<const int32_t> labels, int classes, int workers,
                                  uint64_t seed);

}  // namespace skewbench::partitions
