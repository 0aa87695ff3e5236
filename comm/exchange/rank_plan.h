// Lists the messages that cross between ranks.
// Sender and receiver derive the same list from the graph and the placement.
#pragma once

#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/placement.h"
#include "comm/topology/topology.h"

namespace skewbench::exchange {

enum class Addressing { per_worker, per_edge };

/// One message that crosses between two ranks: the sending worker, and its receiver (the lowest of several).
struct RemoteEdge {
  int remote_rank;
  int from, to;
};

/// The remote edges of one channel in one phase, sorted by (remote rank, from, to). Messages are sent in this order.
struct ChannelPlan {
  const topology::Graph* graph = nullptr;
  std::vector<RemoteEdge> outgoing, incoming;
  std::vector<int> arrival;  ///< [edge of graph]: position in `incoming` of the message to a local worker, -1 if none
  /// Ledger entries, cached at first use: one per edge from a local worker, in graph order,
  /// and one per outgoing remote edge.
  mutable std::vector<EdgeBytes*> payload, wire;

  ChannelPlan(const topology::Graph& graph, const Placement& placement, Addressing addressing);
};

/// The ranks that this rank exchanges with in one phase, over all lanes.
class PhasePlan {
 public:
  PhasePlan(const Placement& placement, const topology::Topology& topology, int phase);

  /// The ranks that this one sends to or receives from, ascending.
  const std::vector<int>& neighbours() const { return neighbours_; }
  const ChannelPlan& channel(Addressing addressing, int lane) const {
    return plans_[static_cast<std::size_t>(2 * lane + (addressing == Addressing::per_edge))];
  }

 private:
  std::vector<int> neighbours_;
  std::vector<ChannelPlan> plans_;
};

}  // namespace skewbench::exchange
