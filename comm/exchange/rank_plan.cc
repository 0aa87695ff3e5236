#include "comm/exchange/rank_plan.h"

#include <algorithm>
#include <set>
#include <tuple>

namespace skewbench::exchange {

namespace {

bool by_rank_then_edge(const RemoteEdge& a, const RemoteEdge& b) {
  return std::tie(a.remote_rank, a.from, a.to) < std::tie(b.remote_rank, b.from, b.to);
}

/// Sorts the remote edges. A vector is sent to each rank only once, so only the edge to its lowest receiver is kept.
void order_and_merge(std::vector<RemoteEdge>& remote_edges, Addressing addressing) {
  std::sort(remote_edges.begin(), remote_edges.end(), by_rank_then_edge);
  if (addressing == Addressing::per_edge) return;
  const auto same_vector = [](const RemoteEdge& a, const RemoteEdge& b) {
    return a.remote_rank == b.remote_rank && a.from == b.from;
  };
  remote_edges.erase(std::unique(remote_edges.begin(), remote_edges.end(), same_vector), remote_edges.end());
}

}  // namespace

ChannelPlan::ChannelPlan(const topology::Graph& worker_graph, const Placement& placement, Addressing addressing)
    : graph(&worker_graph), arrival(worker_graph.edges().size(), -1) {
  for (const topology::Edge& edge : graph->edges()) {
    const bool sends = placement.hosts(edge.from), receives = placement.hosts(edge.to);
    if (sends && !receives) outgoing.push_back({placement.rank_of(edge.to), edge.from, edge.to});
    if (receives && !sends) incoming.push_back({placement.rank_of(edge.from), edge.from, edge.to});
  }
  const std::vector<RemoteEdge> all_incoming = incoming;
  // Each side sorts by the remote rank first, so both ranks of a pair see the same (from, to) order.
  // Both merge the remote edges that share a sending worker.
  order_and_merge(outgoing, addressing);
  order_and_merge(incoming, addressing);
  for (const RemoteEdge& remote_edge : all_incoming) {
    const RemoteEdge key{remote_edge.remote_rank, remote_edge.from,
                         addressing == Addressing::per_worker ? -1 : remote_edge.to};
    const auto at = std::lower_bound(incoming.begin(), incoming.end(), key, by_rank_then_edge);
    arrival[static_cast<std::size_t>(graph->edge_index(remote_edge.from, remote_edge.to))] =
        static_cast<int>(at - incoming.begin());
  }
}

PhasePlan::PhasePlan(const Placement& placement, const topology::Topology& topology, int phase) {
  std::set<int> neighbours;
  for (int lane = 0; lane < topology.lanes; ++lane) {
    for (const Addressing addressing : {Addressing::per_worker, Addressing::per_edge})
      plans_.emplace_back(topology.graph(phase, lane), placement, addressing);
    for (const RemoteEdge& remote_edge : plans_.back().incoming) neighbours.insert(remote_edge.remote_rank);
    for (const RemoteEdge& remote_edge : plans_.back().outgoing) neighbours.insert(remote_edge.remote_rank);
  }
  neighbours_.assign(neighbours.begin(), neighbours.end());
}

}  // namespace skewbench::exchange
