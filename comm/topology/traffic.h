// The messages that a graph causes between ranks and between hosts. Pure functions, without MPI.
// The transports send these messages, the search for a rank order counts them, and the simulated network
// times them.
//
// The workers are dealt out to positions 0, 1, ..., each of which one rank takes.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "comm/topology/topology.h"

namespace skewbench::topology {

/// How often a worker sends in a round.
enum class Copies {
  per_edge,  ///< each edge has its own message
  per_rank,  ///< a vector goes once to each rank that needs it
  per_host,  ///< and to only one rank of each other host, which forwards it to the others there
};

struct Traffic {
  std::vector<int> position_of;  ///< [worker], ascending from 0 without gaps
  Copies copies = Copies::per_host;
};

/// A message from one position to another.
struct Transfer {
  int from, to;
  int receiver;  ///< the worker that it is for; the lowest, if `to` has several
};

/// Returns the transfers that bring a worker's messages to the other positions, by ascending receiver.
/// Those from another position than the worker's are forwarded. `host_at` identifies the host of each position.
std::vector<Transfer> transfers_of(int worker, const Graph& graph, const Traffic& traffic,
                                   const std::vector<int>& host_at);

/// The same for one vector and its receivers, which must ascend.
std::vector<Transfer> transfers_of(int worker, std::span<const int> receivers, const Traffic& traffic,
                                   const std::vector<int>& host_at);

/// Returns the messages that each host sends to other hosts in a round on this graph.
/// `host_at` numbers the hosts from 0.
std::vector<int64_t> messages_leaving_hosts(const Graph& graph, const Traffic& traffic,
                                            const std::vector<int>& host_at);

/// Returns the vectors that the busiest host sends to other hosts in an average round of gossip,
/// which has three phases if the topology has groups.
double busiest_host_vectors(const Topology& topology, const Traffic& traffic, const std::vector<int>& host_at);

}  // namespace skewbench::topology
