// The model of timing.h on nodes, whose workers share an uplink and a downlink.
//
// All bytes of a round are first added up by port (network.h). A message then takes as long as its two ports need for
// all of theirs, whenever the other workers of those nodes start to send. So a sender's rank needs no other clocks.
#pragma once

#include <functional>
#include <span>
#include <vector>

#include "comm/topology/timing.h"
#include "comm/topology/traffic.h"

namespace skewbench::topology {

/// The bytes that leave and enter each port. The network, which needs no nodes, must outlive this object.
class PortLoads {
 public:
  PortLoads(const Network& network, int workers)
      : network_(network), workers_(workers), bytes_(2 * static_cast<std::size_t>(workers + network.nodes())) {}

  void add(int from, int to, double bytes);
  double sent(int from, int to) const {
    return bytes_[entry(network_.port(from, to))];
  }  ///< through that message's port
  double received(int from, int to) const { return bytes_[entry(network_.port(to, from)) + 1]; }
  /// Returns the message_seconds() of a message that has been added.
  double seconds(int from, int to, double bytes) const;
  double busiest_node_bytes() const;  ///< sent to other nodes
  /// All counts, to clear them or to add those of other ranks.
  std::span<double> counts() { return bytes_; }

 private:
  static std::size_t entry(int port) { return 2 * static_cast<std::size_t>(port); }

  const Network& network_;
  int workers_;
  std::vector<double> bytes_;  // [port][sent, received]
};

using AddMessage = std::function<void(int from, int to, double bytes)>;
/// Calls its argument for each message of a round, at most once for a pair. Messages to oneself are ignored.
using MessageList = std::function<void(const AddMessage&)>;

/// Returns the seconds until the last message of a round has arrived, if all start together. It needs no nodes.
double round_seconds(const Network& network, int workers, const MessageList& messages);

/// What becomes of one worker's messages of a round. Times are seconds after it starts to send.
struct Delivery {
  struct Arrival {
    int to;
    double seconds;
  };
  std::vector<Arrival> arrivals;
  double sending = 0;  ///< until they have left

  /// Like send_round(): adds the messages to incoming[receiver], and returns when they have left.
  double send(double start, std::span<Incoming> incoming) const;
};

/// One round of the exchange. A vector goes once to each other node and is forwarded there, as traffic.h lists it.
/// Count the messages of all workers before asking for a delivery. The network must outlive this object.
class NodeRound {
 public:
  explicit NodeRound(const Network& network);

  void count(int from, std::span<const Outgoing> messages);
  Delivery delivery(int from, std::span<const Outgoing> messages) const;
  PortLoads& loads() { return loads_; }
  void clear();

 private:
  struct Hop {
    bool is_forwarded;
    int from, to;
    double bytes;
    auto operator<=>(const Hop&) const = default;
  };
  /// Returns one hop for each pair of workers, ascending. So the sender's own come first.
  std::vector<Hop> hops(int from, std::span<const Outgoing> messages) const;

  const Network& network_;
  Traffic traffic_;  // each worker has its own position
  PortLoads loads_;
};

struct NodeCost {
  double seconds = 0;
  double busiest_node_bytes = 0;  ///< sent to other nodes
  int rounds = 0;                 ///< the latencies that follow each other
};

/// Returns the cost of a collective on a ring, a tree, the direct route or through a given hub.
NodeCost cost_on_nodes(const Network& network, Collective collective, double bytes, const Route& route);
/// Returns the cost of what hub_seconds() describes.
NodeCost hub_cost_on_nodes(const Network& network, int hub, const std::vector<int>& members, double up, double down);

}  // namespace skewbench::topology
