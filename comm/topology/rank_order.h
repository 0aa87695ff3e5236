// Chooses the order of the ranks, so that those which exchange the most share a host. Pure functions, without MPI.
//
// The workers are dealt out to positions 0, 1, ..., and by default rank p takes position p. An order gives the
// positions to other ranks. It changes where a worker runs, and nothing that it computes.
#pragma once

#include <vector>

#include "comm/topology/topology.h"

namespace skewbench::topology {

/// The search takes time and memory quadratic in the number of ranks, so more than these keep their order.
inline constexpr int kMaxReorderedRanks = 4096;

/// The messages of a run.
struct Traffic {
  const Topology& topology;
  std::vector<int> position_of;  ///< [worker], ascending from 0 without gaps
  bool is_per_edge = false;      ///< each edge has its own message; otherwise a vector goes to each rank only once
};

struct RankOrder {
  std::vector<int> ranks;  ///< [position]; empty if the ranks keep their order
  /// The vectors that the busiest host sends to others, in an average round. Both are 0 if `ranks` is empty.
  double vectors_before = 0, vectors_after = 0;
};

/// Returns an order in which the busiest host sends less, if a greedy search over swaps finds one.
/// `hosts` identifies the host of each rank by any number. Complete graphs keep their order.
/// Rank 0 stays first, and the ranks of a host stay in ascending order, so each keeps its index within the host.
RankOrder choose_rank_order(const Traffic& traffic, const std::vector<int>& hosts);

}  // namespace skewbench::topology
