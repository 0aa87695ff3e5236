// This rank's part in sending a vector only once to each other host (comm/topology/traffic.h).
// One rank there receives it from its sender, and forwards it to the others that need it.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "comm/exchange/rank_plan.h"
#include "comm/topology/traffic.h"

namespace skewbench::exchange {

class Forwarding {
 public:
  /// `hosts` is as from Communicator::hosts(). If it is empty, nothing is forwarded.
  Forwarding(const ChannelPlan& plan, const std::vector<int>& hosts);

  /// Whether `rank` gets the vector of local worker `from` from a rank of its own host, and not from this one.
  bool is_spared(int from, int rank) const { return spared_.contains({from, rank}); }
  /// Returns the rank of this host that forwards remote worker `from`'s vector to this one, if any.
  std::optional<int> forwarder_of(int from) const;
  /// Returns the messages with which this rank forwards that vector.
  std::span<const RemoteEdge> forwards_of(int from) const;

  /// The plan's messages that go straight from their sender to their receiver, in the plan's order.
  std::vector<RemoteEdge> direct_outgoing, direct_incoming;

 private:
  void add(int from, const ChannelPlan& plan, const std::vector<topology::Transfer>& transfers);

  std::set<std::pair<int, int>> spared_;             // (worker, rank)
  std::map<int, int> forwarders_;                    // by worker
  std::map<int, std::vector<RemoteEdge>> forwards_;  // by worker
};

}  // namespace skewbench::exchange
