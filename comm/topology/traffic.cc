#include "comm/topology/traffic.h"

#include <algorithm>
#include <map>

namespace skewbench::topology {

std::vector<Transfer> transfers_of(int worker, const Graph& graph, const Traffic& traffic,
                                   const std::vector<int>& host_at) {
  return transfers_of(worker, graph.out(worker), traffic, host_at);
}

std::vector<Transfer> transfers_of(int worker, std::span<const int> receivers, const Traffic& traffic,
                                   const std::vector<int>& host_at) {
  const int from = traffic.position_of[worker];
  std::vector<Transfer> transfers;
  for (const int receiver : receivers) {  // they ascend, so those of one position are adjacent
    const int to = traffic.position_of[receiver];
    const bool is_served = traffic.copies != Copies::per_edge && !transfers.empty() && transfers.back().to == to;
    if (to != from && !is_served) transfers.push_back({from, to, receiver});
  }
  if (traffic.copies != Copies::per_host) return transfers;

  std::map<int, std::vector<Transfer*>> by_host;
  for (Transfer& transfer : transfers)
    if (host_at[transfer.to] != host_at[from]) by_host[host_at[transfer.to]].push_back(&transfer);
  for (const auto& [host, arriving] : by_host) {
    // The choice depends on the sender, so that the ranks of a host share the forwarding.
    const int forwarder = arriving[static_cast<std::size_t>(worker) % arriving.size()]->to;
    for (Transfer* transfer : arriving)
      if (transfer->to != forwarder) transfer->from = forwarder;
  }
  return transfers;
}

std::vector<int64_t> messages_leaving_hosts(const Graph& graph, const Traffic& traffic,
                                            const std::vector<int>& host_at) {
  std::vector<int64_t> sent(static_cast<std::size_t>(std::ranges::max(host_at)) + 1);
  for (int worker = 0; worker < graph.workers(); ++worker)
    for (const Transfer& transfer : transfers_of(worker, graph, traffic, host_at))
      if (host_at[transfer.from] != host_at[transfer.to]) ++sent[host_at[transfer.from]];
  return sent;
}

double busiest_host_vectors(const Topology& topology, const Traffic& traffic, const std::vector<int>& host_at) {
  int64_t messages = 0;
  for (int phase = 0; phase < topology.period; ++phase) {
    std::vector<int64_t> sent(host_at.size());  // [host]
    for (int lane = 0; lane < topology.lanes; ++lane) {
      const std::vector<int64_t> on_lane = messages_leaving_hosts(topology.graph(phase, lane), traffic, host_at);
      for (std::size_t host = 0; host < on_lane.size(); ++host) sent[host] += on_lane[host];
    }
    messages += std::ranges::max(sent);
  }
  return static_cast<double>(messages) / (topology.named().period * topology.lanes);
}

}  // namespace skewbench::topology
