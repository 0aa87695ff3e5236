// Lists the messages that cross between ranks.
// Sender and receiver derive the same list from the graph and the placement.
#pragma once

#include <optional>
#include <utility>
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
  Placement placement;
  std::vector<RemoteEdge> outgoing, incoming;
  Addressing addressing;
  /// Ledger entries, cached at first use: one per range of edges that carry the same message of a local worker,
  /// and one per outgoing remote edge.
  mutable std::vector<std::pair<topology::Edge, EdgeBytes*>> payload;
  mutable std::vector<EdgeBytes*> wire;

  ChannelPlan(const topology::Graph& graph, const Placement& placement, Addressing addressing);

  /// Returns the position in `incoming` of the message on an edge from another rank to a local worker.
  std::size_t arrival(int from, int to) const;
  /// Fills `payload` and `wire`, unless that is done.
  void find_entries(ByteLedger& ledger) const;
};

/// The ranks that this rank exchanges with in one phase, over all lanes.
class PhasePlan {
 public:
  PhasePlan(const Placement& placement, const topology::Topology& topology, int phase);

  /// The ranks that this one sends to or receives from, ascending.
  const std::vector<int>& neighbours() const { return neighbours_; }
  const ChannelPlan& channel(Addressing addressing, int lane) const;

 private:
  Placement placement_;
  std::vector<int> neighbours_;
  std::vector<ChannelPlan> per_worker_;                       // [lane]
  mutable std::vector<std::optional<ChannelPlan>> per_edge_;  // [lane], made at first use
};

}  // namespace skewbench::exchange
