// The all-reduce algorithms, and the choice between the bit-identical ones. README.md describes them.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/placement.h"
#include "comm/topology/all_reduce_traffic.h"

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

using topology::plain_host_bytes;
using topology::slice_begin;
using topology::slice_length;

/// Returns the method with topology::all_reduce_groups(). `hosts` is as from Communicator::hosts().
/// The answer is the same on every rank.
inline Method choose_method(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                            int64_t element_bytes, bool on_device) {
  return {Method::fixed_order, topology::all_reduce_groups(placement, hosts, count, element_bytes, on_device)};
}

}  // namespace skewbench::all_reduce
