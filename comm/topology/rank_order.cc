#include "comm/topology/rank_order.h"

#include <algorithm>
#include <map>
#include <utility>

namespace skewbench::topology {
namespace {

/// Swaps the hosts of two positions whenever that lowers the sum of the squares of what the hosts send in a period.
/// Unlike the maximum, that sum also rewards a swap between two hosts that are not the busiest.
/// It keeps the counts of messages_leaving_hosts() up to date, instead of computing them for each swap.
class HostSwapSearch {
 public:
  /// `host_at` is the first host of each position, from 0 to `hosts` - 1.
  HostSwapSearch(const Topology& topology, const Traffic& traffic, std::vector<int> host_at, int hosts)
      : host_at_(std::move(host_at)), positions_(static_cast<int>(host_at_.size())), sent_(positions_),
        received_(positions_), load_(hosts) {
    for (const Graph& graph : topology.graphs)
      for (int worker = 0; worker < graph.workers(); ++worker) {
        bool is_first = true;
        for (const Transfer& transfer : transfers_of(worker, graph, traffic, host_at_)) {
          if (std::exchange(is_first, false) || traffic.copies != Copies::per_host)
            add_multicast(traffic.position_of[worker]);
          received_[transfer.to].push_back(multicasts_.size() - 1);
          add_receiver(multicasts_.back(), host_at_[transfer.to]);
        }
      }
  }

  /// Returns the host of each position. That of position 0 does not change.
  std::vector<int> run() {
    constexpr int kMaxPasses = 16;
    constexpr int64_t kMaxWork = 1 << 30;  // only large or dense graphs reach it
    for (int pass = 0; pass < kMaxPasses; ++pass) {
      bool has_improved = false;
      for (int a = 1; a < positions_ && work_ < kMaxWork; ++a) has_improved |= swap_with_later_positions(a);
      if (!has_improved) break;
    }
    return host_at_;
  }

 private:
  /// A message that is sent once to each other host that has some of its receivers.
  struct Multicast {
    struct Destination {
      int host, receivers;
    };
    int sender;  // a position
    std::vector<Destination> destinations{};
  };

  bool swap_with_later_positions(int a) {
    const int64_t before = cost_;
    int64_t best = cost_;
    int home = host_at_[a];
    for (int b = a + 1; b < positions_; ++b) {
      const int away = host_at_[b];
      if (away == home) continue;
      move(a, away);  // it stays there for the next trial, which often has the same host
      move(b, home);
      if (cost_ < best) {
        best = cost_;
        home = away;
      } else {
        move(b, away);
      }
    }
    move(a, home);
    return best < before;
  }

  void move(int position, int host) {
    const int old = std::exchange(host_at_[position], host);
    if (old == host) return;
    for (const std::size_t sent : sent_[position]) {
      add_load(old, -copies_from(old, multicasts_[sent]));
      add_load(host, copies_from(host, multicasts_[sent]));
    }
    for (const std::size_t received : received_[position]) {
      remove_receiver(multicasts_[received], old);
      add_receiver(multicasts_[received], host);
    }
  }

  void add_multicast(int sender) {
    sent_[sender].push_back(multicasts_.size());
    multicasts_.push_back({sender});
  }

  std::vector<Multicast::Destination>::iterator find(Multicast& multicast, int host) {
    work_ += std::ssize(multicast.destinations);
    return std::ranges::find(multicast.destinations, host, &Multicast::Destination::host);
  }

  int64_t copies_from(int host, Multicast& multicast) {
    return std::ssize(multicast.destinations) - (find(multicast, host) == multicast.destinations.end() ? 0 : 1);
  }

  void add_receiver(Multicast& multicast, int host) {
    if (const auto at = find(multicast, host); at != multicast.destinations.end()) {
      ++at->receivers;
      return;
    }
    multicast.destinations.push_back({host, 1});
    if (host != host_at_[multicast.sender]) add_load(host_at_[multicast.sender], 1);
  }

  void remove_receiver(Multicast& multicast, int host) {
    const auto at = find(multicast, host);
    if (--at->receivers > 0) return;
    *at = multicast.destinations.back();
    multicast.destinations.pop_back();
    if (host != host_at_[multicast.sender]) add_load(host_at_[multicast.sender], -1);
  }

  void add_load(int host, int64_t messages) {
    cost_ += messages * (2 * load_[host] + messages);
    load_[host] += messages;
  }

  std::vector<int> host_at_;
  const int positions_;
  std::vector<Multicast> multicasts_;
  std::vector<std::vector<std::size_t>> sent_, received_;  // [position]: indices into multicasts_
  std::vector<int64_t> load_;                              // [host]: messages to other hosts
  int64_t cost_ = 0;                                       // the sum of their squares
  int64_t work_ = 0;                                       // destinations searched
};

/// Numbers the hosts from 0, in the order of their first ranks.
std::vector<int> numbered_by_first_rank(const std::vector<int>& hosts) {
  std::map<int, int> numbers;
  std::vector<int> numbered;
  for (const int host : hosts) numbered.push_back(numbers.emplace(host, std::ssize(numbers)).first->second);
  return numbered;
}

/// Gives the positions of each host to its ranks, both in ascending order. Returns the rank of each position.
std::vector<int> ranks_for_positions(const std::vector<int>& host_of_rank, const std::vector<int>& host_at) {
  std::vector<std::vector<int>> unplaced(host_of_rank.size());  // [host], descending
  for (int rank = static_cast<int>(host_of_rank.size()) - 1; rank >= 0; --rank)
    unplaced[host_of_rank[rank]].push_back(rank);
  std::vector<int> ranks;
  for (const int host : host_at) {
    ranks.push_back(unplaced[host].back());
    unplaced[host].pop_back();
  }
  return ranks;
}

}  // namespace

RankOrder choose_rank_order(const Topology& topology, const Traffic& traffic, const std::vector<int>& hosts) {
  const std::vector<int> host_of_rank = numbered_by_first_rank(hosts);
  const int ranks = static_cast<int>(hosts.size()), host_count = std::ranges::max(host_of_rank) + 1;
  if (host_count == 1 || host_count == ranks || ranks > kMaxReorderedRanks) return {};
  if (std::ranges::any_of(topology.graphs, &Graph::is_complete)) return {};

  // Most graphs number neighbours closely, so consecutive positions are a better start than a round-robin mapping.
  std::vector<int> consecutive = host_of_rank;
  std::ranges::sort(consecutive);
  const std::vector<int> host_at = HostSwapSearch(topology, traffic, consecutive, host_count).run();
  const double before = busiest_host_vectors(topology, traffic, host_of_rank);
  const double after = busiest_host_vectors(topology, traffic, host_at);
  if (after >= before) return {};
  return {ranks_for_positions(host_of_rank, host_at), before, after};
}

}  // namespace skewbench::topology
