// The traffic of the driver's all-reduce between hosts, and the choice of its algorithm. Pure functions, without MPI.
// The all-reduce (comm/all_reduce/README.md) and the simulated network both follow this choice.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/topology/rank_placement.h"

namespace skewbench::topology {

/// Returns the offset of slice `part` when `count` elements are split into `parts` slices.
/// Slices are whole cache lines, so the last ones may be empty.
int64_t slice_begin(int part, int parts, int64_t count);
int64_t slice_length(int parts, int64_t count);  ///< length of a full slice

/// Returns the first rank of each group of consecutive ranks. There is a group for each host if that is predicted to be
/// clearly faster than a single group, for `count` elements of `element_bytes` each.
/// `hosts` identifies the host of each rank by a number below that of the ranks.
std::vector<int> all_reduce_groups(const RankPlacement& placement, const std::vector<int>& hosts, int64_t count,
                                   int64_t element_bytes, bool on_device);

/// Returns the most bytes that a host sends to others with those groups. Their chunks are taken to be equal.
double plain_host_bytes(const RankPlacement& placement, const std::vector<int>& hosts, int64_t count,
                        int64_t element_bytes, bool on_device);

}  // namespace skewbench::topology
