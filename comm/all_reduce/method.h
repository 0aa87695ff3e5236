// The all-reduce algorithms, and the choice between the bit-identical ones. README.md describes them.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/placement.h"

namespace skewbench::all_reduce {

struct Method {
  enum Kind {
    fixed_order,  ///< the ranks of a group each sum a slice of its vectors, and pass that sum on to the next group
    library,      ///< each rank sums its vectors, then MPI or NCCL reduces; rounding depends on the number of ranks
  };
  Kind kind;
  /// The first rank of each group of consecutive ranks, ascending from 0. One group is the direct route.
  std::vector<int> groups = {0};
};

/// Returns the offset of slice `part` when `count` elements are split into `parts` slices.
/// Slices are whole cache lines, so the last ones may be empty.
int64_t slice_begin(int part, int parts, int64_t count);
int64_t slice_length(int parts, int64_t count);  ///< length of a full slice

/// Returns a group for each host if that is predicted to be clearly faster than a single group, for `count` elements
/// of `element_bytes` each. `hosts` is as from Communicator::hosts(). The answer is the same on every rank.
Method choose_method(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                     int64_t element_bytes, bool on_device);

/// Returns the most bytes that a host sends to others with that method. Its chunks are taken to be equal.
double plain_host_bytes(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                        int64_t element_bytes, bool on_device);

}  // namespace skewbench::all_reduce
