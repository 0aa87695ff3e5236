#include "comm/topology/node_timing.h"

#include <algorithm>
#include <cmath>
#include <numeric>

#include "comm/topology/all_reduce_traffic.h"

namespace skewbench::topology {
namespace {

std::vector<int> all_workers(const Network& network) {
  std::vector<int> workers(network.node_of_workers().size());
  std::iota(workers.begin(), workers.end(), 0);
  return workers;
}

void add_messages(PortLoads& loads, const MessageList& messages) {
  messages([&](int from, int to, double bytes) { loads.add(from, to, bytes); });
}

/// Adds up the cost of the rounds of one collective.
class NodeCollective {
 public:
  explicit NodeCollective(const Network& network)
      : network_(network), ranks_(network.rank_placement()), workers_(ranks_.workers()), total_(network, workers_) {}

  NodeCost cost() const { return {seconds_, total_.busiest_node_bytes(), rounds_}; }

  /// A slice passes every link, so a round takes their mean time, unless the slowest one is full.
  void ring(int rounds, double slice) {
    PortLoads loads(network_, workers_);
    add_messages(loads, shifted(1, slice));
    double sum = 0, slowest = 0;
    shifted(1, slice)([&](int from, int to, double bytes) {
      if (from == to) return;
      const double latency = network_.link(from, to).latency, seconds = loads.seconds(from, to, bytes);
      sum += seconds;
      slowest = std::max(slowest, latency + rounds * (seconds - latency));
    });
    seconds_ += std::max(rounds * sum / workers_, slowest);
    rounds_ += rounds;
    add_messages(total_, shifted(1, rounds * slice));
  }

  void tree(bool is_mean, double slice) {
    for (int distance = 1; distance < workers_; distance *= 2) {
      const double part = slice * std::min(distance, workers_ - distance);
      round(shifted(distance, part));
      if (is_mean) round(shifted(workers_ - distance, part));
    }
  }

  void through(int hub, const std::vector<int>& members, double up, double down) {
    round([&](const AddMessage& add) {
      for (const int i : members) add(i, hub, up);
    });
    round([&](const AddMessage& add) {
      for (const int i : members) add(hub, i, down);
    });
  }

  /// The rounds of comm/all_reduce/all_reduce.cc. A rank's first worker sends and receives for it.
  void drivers_mean(double bytes) {
    const auto floats = static_cast<int64_t>(std::ceil(bytes / sizeof(float)));
    std::vector<int> bounds =
        all_reduce_groups(ranks_, network_.node_of_ranks(), floats, sizeof(float), /*on_device=*/false);
    bounds.push_back(ranks_.ranks());
    const Groups groups(bounds, ranks_, bytes);
    scatter_in_groups(groups);
    if (groups.count() > 1) {
      pass_running_sum(groups);
      round([&](const AddMessage& add) {
        for (int from = 0; from < groups.count(); ++from)
          for (int to = 0; to < groups.count(); ++to)
            for (int k = 0; k < std::ssize(groups.slices); ++k)
              add(groups.owner(from, k), groups.owner(to, k), groups.chunk(k));
      });
    }
    round([&](const AddMessage& add) {
      for (int group = 0; group < groups.count(); ++group)
        for (int k = 0; k < std::ssize(groups.slices); ++k)
          for (int rank = bounds[group]; rank < bounds[group + 1]; ++rank)
            add(groups.owner(group, k), ranks_.first_of(rank), groups.slices[k]);
    });
  }

  /// The rounds of comm/all_reduce/encoded_all_reduce.cc.
  void encoded_mean(double bytes) {
    scatter_in_groups(Groups({0, ranks_.ranks()}, ranks_, bytes));
    all_gather(bytes / workers_);
  }

  void all_gather(double bytes) {
    std::vector<Outgoing> to_all;
    to_all.reserve(workers_);
    for (int to = 0; to < workers_; ++to) to_all.push_back({to, bytes, /*is_copy=*/to > 0});
    NodeRound gather(network_);
    for (int from = 0; from < workers_; ++from) gather.count(from, to_all);
    double slowest = 0;
    for (int from = 0; from < workers_; ++from)
      for (const Delivery::Arrival& arrival : gather.delivery(from, to_all).arrivals)
        slowest = std::max(slowest, arrival.seconds);
    seconds_ += slowest;
    ++rounds_;
    std::ranges::transform(total_.counts(), gather.loads().counts(), total_.counts().begin(), std::plus());
  }

 private:
  /// Groups of consecutive ranks. The k-th rank of each sums slice k (comm/all_reduce/rank_groups.h).
  struct Groups {
    Groups(std::vector<int> rank_bounds, const RankPlacement& placement, double bytes)
        : bounds(std::move(rank_bounds)), ranks(placement) {
      int smallest = ranks.ranks();
      for (int group = 0; group < count(); ++group) smallest = std::min(smallest, bounds[group + 1] - bounds[group]);
      for (int k = 0; k < smallest; ++k)
        slices.push_back(bytes * (ranks.first_of(k + 1) - ranks.first_of(k)) / ranks.first_of(smallest));
    }
    int count() const { return static_cast<int>(bounds.size()) - 1; }
    int owner(int group, int slice) const { return ranks.first_of(bounds[group] + slice); }
    double chunk(int slice) const { return slices[slice] / count(); }

    std::vector<int> bounds;  // the first rank of each group, then the number of ranks
    RankPlacement ranks;
    std::vector<double> slices;  // bytes
  };

  MessageList shifted(int distance, double bytes) const {
    return [this, distance, bytes](const AddMessage& add) {
      for (int from = 0; from < workers_; ++from) add(from, (from + distance) % workers_, bytes);
    };
  }

  void round(const MessageList& messages) {
    seconds_ += round_seconds(network_, workers_, messages);
    ++rounds_;
    add_messages(total_, messages);
  }

  void scatter_in_groups(const Groups& groups) {
    round([&](const AddMessage& add) {
      for (int group = 0; group < groups.count(); ++group)
        for (int i = ranks_.first_of(groups.bounds[group]); i < ranks_.first_of(groups.bounds[group + 1]); ++i)
          for (int k = 0; k < std::ssize(groups.slices); ++k)
            if (ranks_.rank_of(i) != groups.bounds[group] + k) add(i, groups.owner(group, k), groups.slices[k]);
    });
  }

  /// Each group passes each chunk on as soon as it has it. The last one sends chunk c to group c.
  void pass_running_sum(const Groups& groups) {
    const int last = groups.count() - 1;
    std::vector<double> ready(groups.count());  // [chunk]: when the present group has it
    std::vector<double> uplink_free(workers_ + network_.nodes()), downlink_free = uplink_free;  // [port]
    for (int group = 0; group <= last; ++group)
      for (int chunk = 0; chunk < (group < last ? groups.count() : last); ++chunk) {
        const double start = ready[chunk];
        for (int k = 0; k < std::ssize(groups.slices); ++k) {
          const int from = groups.owner(group, k), to = groups.owner(group < last ? group + 1 : chunk, k);
          const double arrival =
              send_async(network_, from, to, groups.chunk(k), start, uplink_free[network_.port(from, to)],
                         downlink_free[network_.port(to, from)]);
          ready[chunk] = std::max(ready[chunk], arrival);
          total_.add(from, to, groups.chunk(k));
        }
      }
    seconds_ += std::ranges::max(ready);
    rounds_ += groups.count();
  }

  const Network& network_;
  const RankPlacement ranks_;
  const int workers_;
  PortLoads total_;
  double seconds_ = 0;
  int rounds_ = 0;
};

}  // namespace

void PortLoads::add(int from, int to, double bytes) {
  if (from == to) return;
  bytes_[entry(network_.port(from, to))] += bytes;
  bytes_[entry(network_.port(to, from)) + 1] += bytes;
}

double PortLoads::seconds(int from, int to, double bytes) const {
  return message_seconds(network_, from, to, bytes, sent(from, to), received(from, to));
}

double PortLoads::busiest_node_bytes() const {
  double busiest = 0;
  for (int node = 0; node < network_.nodes(); ++node) busiest = std::max(busiest, bytes_[entry(workers_ + node)]);
  return busiest;
}

double round_seconds(const Network& network, int workers, const MessageList& messages) {
  PortLoads loads(network, workers);
  add_messages(loads, messages);
  double slowest = 0;
  messages([&](int from, int to, double bytes) {
    if (from != to) slowest = std::max(slowest, loads.seconds(from, to, bytes));
  });
  return slowest;
}

double Delivery::send(double start, std::span<Incoming> incoming) const {
  for (const auto& [to, seconds] : arrivals) incoming[to].merge({.ends_at = start + seconds});
  return start + sending;
}

NodeRound::NodeRound(const Network& network)
    : network_(network), traffic_{all_workers(network)},
      loads_(network, static_cast<int>(traffic_.position_of.size())) {}

std::vector<NodeRound::Hop> NodeRound::hops(int from, std::span<const Outgoing> messages) const {
  std::vector<Hop> single, joined;
  std::vector<int> receivers;
  for (std::size_t at = 0; at < messages.size();) {
    const double bytes = messages[at].bytes;
    receivers = {messages[at++].to};
    while (at < messages.size() && messages[at].is_copy) receivers.push_back(messages[at++].to);
    if (bytes == 0) continue;
    for (const Transfer& transfer : transfers_of(from, receivers, traffic_, network_.node_of_workers()))
      single.push_back({transfer.from != from, transfer.from, transfer.to, bytes});
  }
  std::ranges::sort(single);
  for (const Hop& hop : single) {
    if (!joined.empty() && joined.back().from == hop.from && joined.back().to == hop.to)
      joined.back().bytes += hop.bytes;
    else
      joined.push_back(hop);
  }
  return joined;
}

void NodeRound::count(int from, std::span<const Outgoing> messages) {
  for (const Hop& hop : hops(from, messages)) loads_.add(hop.from, hop.to, hop.bytes);
}

Delivery NodeRound::delivery(int from, std::span<const Outgoing> messages) const {
  Delivery delivery;
  std::ptrdiff_t direct = 0;
  for (const Hop& hop : hops(from, messages)) {
    double seconds = loads_.seconds(hop.from, hop.to, hop.bytes);
    if (hop.is_forwarded) {
      const auto first = delivery.arrivals.begin();
      seconds += std::ranges::lower_bound(first, first + direct, hop.from, {}, &Delivery::Arrival::to)->seconds;
    } else {
      ++direct;
      const double transfer =
          transfer_seconds(network_, from, hop.to, hop.bytes, loads_.sent(from, hop.to), /*received=*/0);
      delivery.sending = std::max(delivery.sending, transfer);
    }
    delivery.arrivals.push_back({hop.to, seconds});
  }
  return delivery;
}

void NodeRound::clear() { std::ranges::fill(loads_.counts(), 0); }

NodeCost cost_on_nodes(const Network& network, Collective collective, double bytes, const Route& route) {
  const auto workers = static_cast<int>(network.node_of_workers().size());
  const bool is_mean = collective == Collective::mean;
  const double slice = is_mean ? bytes / workers : bytes;
  NodeCollective rounds(network);
  if (collective == Collective::encoded_mean)
    rounds.encoded_mean(bytes);
  else if (route.hub)
    rounds.through(*route.hub, all_workers(network), bytes, is_mean ? bytes : (workers - 1) * bytes);
  else if (route.kind == Route::Kind::ring)
    rounds.ring((is_mean ? 2 : 1) * (workers - 1), slice);
  else if (route.kind == Route::Kind::tree)
    rounds.tree(is_mean, slice);
  else if (is_mean)
    rounds.drivers_mean(bytes);
  else
    rounds.all_gather(bytes);
  return rounds.cost();
}

NodeCost hub_cost_on_nodes(const Network& network, int hub, const std::vector<int>& members, double up, double down) {
  NodeCollective rounds(network);
  rounds.through(hub, members, up, down);
  return rounds.cost();
}

}  // namespace skewbench::topology
