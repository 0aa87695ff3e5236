#include "comm/exchange/rank_plan.h"

#include <algorithm>
#include <set>
#include <tuple>

namespace skewbench::exchange {

namespace {

bool by_rank_then_edge(const RemoteEdge& a, const RemoteEdge& b) {
  return std::tie(a.remote_rank, a.from, a.to) < std::tie(b.remote_rank, b.from, b.to);
}

}  // namespace

ChannelPlan::ChannelPlan(const topology::Graph& worker_graph, const Placement& where, Addressing how)
    : graph(&worker_graph), placement(where), addressing(how) {
  // A vector is sent to each rank only once. The edges ascend, so the one to its lowest receiver comes first.
  const auto add = [&](std::vector<RemoteEdge>& list, const RemoteEdge& edge) {
    const bool is_same_vector = !list.empty() && list.back().remote_rank == edge.remote_rank &&
                                list.back().from == edge.from && addressing == Addressing::per_worker;
    if (!is_same_vector) list.push_back(edge);
  };
  for (const topology::Edge& edge : graph->edges()) {
    const bool sends = placement.hosts(edge.from), receives = placement.hosts(edge.to);
    if (sends && !receives) add(outgoing, {placement.rank_of(edge.to), edge.from, edge.to});
    if (receives && !sends) add(incoming, {placement.rank_of(edge.from), edge.from, edge.to});
  }
  // Both ranks of a pair see the same (from, to) order. Ranks ascend with their workers, so `incoming` is sorted.
  std::sort(outgoing.begin(), outgoing.end(), by_rank_then_edge);
}

std::size_t ChannelPlan::arrival(int from, int to) const {
  const topology::Edge wanted{from, addressing == Addressing::per_worker ? -1 : to};
  const auto edge_of = [](const RemoteEdge& edge) { return topology::Edge{edge.from, edge.to}; };
  return static_cast<std::size_t>(std::ranges::lower_bound(incoming, wanted, {}, edge_of) - incoming.begin());
}

void ChannelPlan::find_entries(ByteLedger& ledger) const {
  if (!payload.empty()) return;
  for (int from = placement.first(); from < placement.last(); ++from) {
    const std::span<const int> receivers = graph->out(from);
    for (std::size_t at = 0; at < receivers.size();) {
      EdgeRange range{from, receivers[at++]};
      while (addressing == Addressing::per_worker && at < receivers.size() && receivers[at] == range.to + range.count) {
        ++range.count;
        ++at;
      }
      payload.push_back({{from, range.to}, &ledger.on_each(range)});
    }
  }
  for (const auto& [rank, from, to] : outgoing) wire.push_back(&ledger.on(from, to));
}

PhasePlan::PhasePlan(const Placement& placement, const topology::Topology& topology, int phase)
    : placement_(placement), per_edge_(static_cast<std::size_t>(topology.lanes)) {
  std::set<int> neighbours;
  for (int lane = 0; lane < topology.lanes; ++lane) {
    const ChannelPlan& plan = per_worker_.emplace_back(topology.graph(phase, lane), placement, Addressing::per_worker);
    for (const RemoteEdge& remote_edge : plan.incoming) neighbours.insert(remote_edge.remote_rank);
    for (const RemoteEdge& remote_edge : plan.outgoing) neighbours.insert(remote_edge.remote_rank);
  }
  neighbours_.assign(neighbours.begin(), neighbours.end());
}

const ChannelPlan& PhasePlan::channel(Addressing addressing, int lane) const {
  const ChannelPlan& per_worker = per_worker_[static_cast<std::size_t>(lane)];
  if (addressing == Addressing::per_worker) return per_worker;
  std::optional<ChannelPlan>& per_edge = per_edge_[static_cast<std::size_t>(lane)];
  if (!per_edge) per_edge.emplace(*per_worker.graph, placement_, addressing);
  return *per_edge;
}

}  // namespace skewbench::exchange
