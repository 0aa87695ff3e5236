// Chooses the order of the ranks, so that those which exchange the most share a host. Pure functions, without MPI.
//
// By default rank p takes position p (traffic.h). An order gives the positions to other ranks.
// It changes where a worker runs, and nothing that it computes.
#pragma once

#include <vector>

#include "comm/topology/traffic.h"

namespace skewbench::topology {

/// The search takes time quadratic in the number of ranks, so more than these keep their order.
inline constexpr int kMaxReorderedRanks = 4096;

struct RankOrder {
  std::vector<int> ranks;  ///< [position]; empty if the ranks keep their order
  /// The vectors that the busiest host sends to others, in an average round. Both are 0 if `ranks` is empty.
  double vectors_before = 0, vectors_after = 0;
};

/// Returns an order in which the busiest host sends less, if a greedy search over swaps finds one.
/// `hosts` identifies the host of each rank by any number. Complete graphs keep their order.
/// Rank 0 stays first, and the ranks of a host stay in ascending order, so each keeps its index within the host.
RankOrder choose_rank_order(const Topology& topology, const Traffic& traffic, const std::vector<int>& hosts);

}  // namespace skewbench::topology
