// The ways to carry out an all-reduce, and the choice between those that give the same bits. README.md describes them.
#pragma once

#include <cstdint>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"

namespace skewbench::all_reduce {

struct Method {
  enum Kind {
    slices,       ///< each rank sums its slice of all vectors
    running_sum,  ///< each rank adds its vectors to the sum of the ranks before it
    library,      ///< each rank sums its vectors, and MPI or NCCL sums the ranks in an order of its own:
                  ///< other ranks give other bits
  };
  Kind kind;
  int64_t piece = 0;  ///< elements in a message of the running sum
};

/// Returns the first of `count` elements that a worker owns. Slices are whole cache lines,
/// so the last ones may be empty.
int64_t slice_begin(int worker, int workers, int64_t count);

/// Collective. Returns for each rank the lowest rank on its host.
std::vector<int> hosts_of_ranks(const exchange::Communicator& communicator);

/// Returns the running sum if it is predicted to be clearly faster than slices, for `count` elements
/// of `element_bytes` each. `hosts` is as from hosts_of_ranks(). The answer is the same on every rank.
Method choose_method(const exchange::Placement& placement, const std::vector<int>& hosts, int64_t count,
                     int64_t element_bytes, bool on_device);

}  // namespace skewbench::all_reduce
