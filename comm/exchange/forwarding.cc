#include "comm/exchange/forwarding.h"

namespace skewbench::exchange {

Forwarding::Forwarding(const ChannelPlan& plan, const std::vector<int>& hosts)
    : direct_outgoing(plan.outgoing), direct_incoming(plan.incoming) {
  if (hosts.empty() || plan.addressing == Addressing::per_edge) return;
  const topology::Traffic traffic{plan.placement.ranks_of_workers(), topology::Copies::per_host};
  for (int from = plan.placement.first(); from < plan.placement.last(); ++from)
    add(from, plan, topology::transfers_of(from, *plan.graph, traffic, hosts));
  for (const RemoteEdge& edge : plan.incoming)
    add(edge.from, plan, topology::transfers_of(edge.from, *plan.graph, traffic, hosts));
  std::erase_if(direct_outgoing, [&](const RemoteEdge& edge) { return is_spared(edge.from, edge.remote_rank); });
  std::erase_if(direct_incoming, [&](const RemoteEdge& edge) { return forwarders_.contains(edge.from); });
}

/// Notes those transfers of worker `from` that are forwarded and concern this rank.
void Forwarding::add(int from, const ChannelPlan& plan, const std::vector<topology::Transfer>& transfers) {
  const int own = plan.placement.rank(), sender = plan.placement.rank_of(from);
  for (const topology::Transfer& transfer : transfers) {
    if (transfer.from == sender) continue;
    if (own == sender) spared_.insert({from, transfer.to});
    if (own == transfer.to) forwarders_[from] = transfer.from;
    if (own == transfer.from) forwards_[from].push_back({transfer.to, from, transfer.receiver});
  }
}

std::optional<int> Forwarding::forwarder_of(int from) const {
  const auto at = forwarders_.find(from);
  return at == forwarders_.end() ? std::nullopt : std::optional(at->second);
}

std::span<const RemoteEdge> Forwarding::forwards_of(int from) const {
  const auto at = forwards_.find(from);
  return at == forwards_.end() ? std::span<const RemoteEdge>() : at->second;
}

}  // namespace skewbench::exchange
