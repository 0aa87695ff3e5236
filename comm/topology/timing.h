// How long messages take on a network. The simulated clock of a run and `topology --compare` both use this model.
//
//   a message    takes its latency plus the longest of three times: its bytes over the link, all its sender's bytes of
//                the round over the uplink, and all its receiver's over the downlink (Marfoq et al., NeurIPS 2020). So
//                latencies overlap. All bytes for one receiver in a round form one message, and an empty one is free.
//   a sender     keeps computing while its messages are in flight. Its next round queues behind them.
//   a receiver   waits until all its messages of the round are due.
//   a collective starts when the last worker is ready, and ends for all at once.
//                Route lists its algorithms.
// On nodes, "its sender's bytes" and "its receiver's" are all those of a port (network.h), which the workers of a node
// share. node_timing.h counts them.
// Asynchronous messages have no rounds. They queue for their sender's uplink and their receiver's downlink,
// in the order of sending. Their latency comes after both queues, so a high-latency message blocks no link.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "comm/topology/network.h"
#include "comm/topology/topology.h"

namespace skewbench::topology {

/// Returns the time of a message, if `sent` and `received` bytes pass its two ports in that round.
double message_seconds(const Network& network, int from, int to, double bytes, double sent, double received);
/// The same without the latency.
double transfer_seconds(const Network& network, int from, int to, double bytes, double sent, double received);

struct Outgoing {
  int to;
  double bytes;
  bool is_copy = false;  ///< the same vector as the message before it, whose receiver must be lower
  auto operator<=>(const Outgoing&) const = default;
};

/// A summary of one worker's incoming messages in a round. Summaries of different senders can be merged in any order.
struct Incoming {
  double begins_at = 0;  ///< when the last message begins to arrive
  double ends_at = 0;    ///< when all would have arrived through a downlink without limit
  double bytes = 0;      ///< for the downlink; 0 on nodes, where `ends_at` includes it

  void merge(const Incoming& other);
  double due(double downlink) const;  ///< in seconds, like the two times above
};

/// Sends one worker's messages of a round at the time `start`, and adds them to incoming[receiver].
/// Several for one receiver are joined. Returns when they have left. Nodes need a NodeRound instead.
double send_round(const Network& network, int from, double start, std::vector<Outgoing>& messages,
                  std::span<Incoming> incoming);

/// Returns when an asynchronous message arrives that is ready at the time `start`,
/// which must not decrease from call to call.
/// `uplink_free` and `downlink_free` are the times at which the sender's port and the receiver's port have
/// carried all earlier messages. They are advanced.
double send_async(const Network& network, int from, int to, double bytes, double start, double& uplink_free,
                  double& downlink_free);

/// Returns the seconds of a step in the long run, if every worker computes for `compute` seconds times its slowdown and
/// then sends a vector of `bytes` along its edges. With groups, a step has all three rounds.
/// On nodes, `copies` says whether that is one vector for all receivers.
double step_seconds(const Network& network, const Topology& topology, double bytes, double compute,
                    Copies copies = Copies::per_host);

/// The algorithm that the network model assumes for a collective.
///   ring     n - 1 rounds from worker i to i + 1, each with one slice of 1/n.
///            A slice passes every link, so a round takes their mean time.
///   tree     ceil(log2 n) rounds over doubling distances, so that each slice has a binomial tree of its own
///            (Bruck et al. 1997)
///   hub      one round to a worker, and one back
///   direct   one round from every worker to every other, each message with one slice. The driver sums in this way.
///            On nodes, it is hierarchical where the driver's is (all_reduce_traffic.h).
///   fastest  the best of ring, tree and hub. It is never direct, because stored times rest on these three.
///   best     the best of all these and of one hop, in which every worker sends its whole vector to every other.
///            Only replays offer it.
/// With ring, tree and direct, an all-reduce runs the rounds twice: a reduce-scatter, then an all-gather.
struct Route {
  enum class Kind { fastest, ring, tree, hub, direct, best };
  Kind kind = Kind::fastest;
  std::optional<int> hub{};  ///< unset: the best of the first 256 workers

  std::string name() const;  ///< "tree" or "hub:3"
};

/// Parses "fastest", "ring", "tree", "direct", "hub" or "hub:WORKER". Throws for anything else.
Route parse_route(const std::string& text, int workers);

enum class Collective {
  mean,          ///< all-reduce of one vector of `bytes` per worker
  gather,        ///< all-gather of `bytes` per worker
  encoded_mean,  ///< all-reduce in bf16 or int8; always direct, because other routes would round differently
};

struct TimedRoute {
  Route route;  ///< with its kind and its hub decided, unless it is `best`
  double seconds;
};

/// Returns the fastest route that `allowed` permits.
TimedRoute time_collective(const Network& network, int workers, Collective collective, double bytes,
                           const Route& allowed = {});

/// Returns the seconds to average the vectors of `members` through a hub, which need not be a member.
/// Each member sends `up` bytes and receives `down`.
double hub_seconds(const Network& network, int hub, const std::vector<int>& members, double up, double down);

}  // namespace skewbench::topology
