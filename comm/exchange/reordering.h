// Reorders the ranks of a communicator, so that neighbours share a host (comm/topology/rank_order.h).
//
// A rank of the new communicator is a position: it decides which workers a process hosts. Messages and results
// name a process by world_rank() instead, as its launcher does.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/rank_plan.h"
#include "comm/topology/rank_order.h"

namespace skewbench::exchange {

/// Returns this process's rank in MPI_COMM_WORLD.
int world_rank();

/// topology::choose_rank_order() for workers that are placed as by Placement, and the messages of that transport.
/// It does not communicate. Throws if there are more ranks than workers.
topology::RankOrder choose_rank_order(const topology::Topology& topology, Addressing addressing,
                                      const std::string& transport, const std::vector<int>& hosts);

/// Collective. Returns the ranks of `communicator` in that order, or null if they keep theirs.
std::unique_ptr<Communicator> reorder_ranks(const Communicator& communicator, const topology::RankOrder& order);

/// Collective. Like gather_properties(), but with the values in the order of the world ranks.
/// It adds the properties "world_rank" and "position", which is the rank in `communicator`.
PropertiesByRank gather_in_world_order(const Communicator& communicator, const std::function<Properties()>& action);

}  // namespace skewbench::exchange
