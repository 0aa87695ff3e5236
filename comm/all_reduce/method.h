// The ways to carry out an all-reduce, and the choice between those that give the same bits. README.md describes them.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/placement.h"

namespace skewbench::all_reduce {

struct Method {
  enum Kind {
    fixed_order,  ///< the ranks of a group each sum a slice of its vectors, and pass that sum on to the next group
    library,      ///< each rank sums its vectors, and MPI or NCCL sums the ranks in an order of its own:
                  ///< other ranks give other bits
  };
  Kind kind;
  /// The first rank of each group of consecutive ranks, ascending from 0. One group is the direct route.
  std::vector<int> groups = {0};
};

/// Returns the first of `count` elements that belongs to a part, if there are `parts`. They are whole cache lines,
/// so the last ones may be empty.
int64_t slice_begin(int part, int parts, int64_t count);
int64_t slice_length(int parts, int64_t count);  ///< of a full part

/// Returns a group for each host if that is predicted to be clearly faster than a single group, for `count` elements
/// of `element_bytes` each. `hosts` is as from Communicator::hosts(). The answer is the same on every rank.
Method choose_method(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                     int64_t element_bytes, bool on_device);

}  // namespace skewbench::all_reduce
