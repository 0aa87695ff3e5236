#include "comm/topology/rank_order.h"

#include <algorithm>
#include <map>

namespace skewbench::topology {
namespace {

/// Returns the messages of a graph between different positions, as edges between those.
std::vector<Edge> messages_between_positions(const Traffic& traffic, const Graph& graph) {
  std::vector<Edge> messages;
  for (int worker = 0; worker < graph.workers(); ++worker) {
    const int from = traffic.position_of[worker];
    int previous = -1;  // the receivers ascend, so those of one position are adjacent
    for (const int receiver : graph.out(worker)) {
      const int to = traffic.position_of[receiver];
      if (to != from && (traffic.is_per_edge || to != previous)) messages.push_back({from, to});
      previous = to;
    }
  }
  return messages;
}

/// Returns the vectors that the busiest host sends in an average round. `host_at` is the host of each position.
double busiest_host_vectors(const Traffic& traffic, const std::vector<int>& host_at) {
  const Topology& topology = traffic.topology;
  int64_t messages = 0;
  for (int phase = 0; phase < topology.period; ++phase) {
    std::vector<int64_t> sent(host_at.size());  // [host]
    for (int lane = 0; lane < topology.lanes; ++lane)
      for (const auto& [from, to] : messages_between_positions(traffic, topology.graph(phase, lane)))
        if (host_at[from] != host_at[to]) ++sent[host_at[from]];
    messages += std::ranges::max(sent);
  }
  return static_cast<double>(messages) / (topology.period * topology.lanes);
}

/// Swaps the hosts of two positions whenever that lowers the sum of the squares of what the hosts send in a period.
/// Unlike the maximum, that sum also rewards a swap between two hosts that are not the busiest.
class HostSwapSearch {
 public:
  /// `host_at` is the first host of each position, from 0 to `hosts` - 1.
  HostSwapSearch(const Traffic& traffic, std::vector<int> host_at, int hosts)
      : host_at_(std::move(host_at)), positions_(static_cast<int>(host_at_.size())), sent_(positions_),
        with_position_(positions_), with_host_(positions_, std::vector<int>(hosts)), load_(hosts) {
    for (const Graph& graph : traffic.topology.graphs)
      for (const auto& [from, to] : messages_between_positions(traffic, graph)) add_message(from, to);
  }

  /// Returns the host of each position. That of position 0 does not change.
  std::vector<int> run() {
    constexpr int kMaxPasses = 16;
    for (int pass = 0; pass < kMaxPasses; ++pass) {
      bool has_improved = false;
      for (int a = 1; a < positions_; ++a) has_improved |= swap_with_later_positions(a);
      if (!has_improved) break;
    }
    return host_at_;
  }

 private:
  void add_message(int from, int to) {
    ++sent_[from];
    ++with_position_[from][to];
    ++with_position_[to][from];
    ++with_host_[from][host_at_[to]];
    ++with_host_[to][host_at_[from]];
    if (host_at_[from] != host_at_[to]) ++load_[host_at_[from]];
  }

  bool swap_with_later_positions(int a) {
    std::vector<int> with_a(positions_);
    for (const auto& [other, messages] : with_position_[a]) with_a[other] = messages;
    bool has_swapped = false;
    for (int b = a + 1; b < positions_; ++b) {
      const int host_a = host_at_[a], host_b = host_at_[b];
      if (host_a == host_b) continue;
      // A swap leaves the loads of all other hosts as they are.
      const int64_t load_a = load_after_replacing(a, b, with_a[b]), load_b = load_after_replacing(b, a, with_a[b]);
      if (load_a * load_a + load_b * load_b >= load_[host_a] * load_[host_a] + load_[host_b] * load_[host_b]) continue;
      load_[host_a] = load_a;
      load_[host_b] = load_b;
      move(a, host_b);
      move(b, host_a);
      has_swapped = true;
    }
    return has_swapped;
  }

  /// A host's load is all that its positions send, less the messages among them. `between` are those of the two.
  int64_t load_after_replacing(int leaving, int entering, int between) const {
    const int host = host_at_[leaving];
    const int64_t without = load_[host] - sent_[leaving] + with_host_[leaving][host];
    return without + sent_[entering] - (with_host_[entering][host] - between);
  }

  void move(int position, int host) {
    for (const auto& [other, messages] : with_position_[position]) {
      with_host_[other][host_at_[position]] -= messages;
      with_host_[other][host] += messages;
    }
    host_at_[position] = host;
  }

  std::vector<int> host_at_;
  const int positions_;
  std::vector<int> sent_;                          // [position]: messages to all others
  std::vector<std::map<int, int>> with_position_;  // [position][other]: messages in both directions
  std::vector<std::vector<int>> with_host_;        // [position][host]: likewise
  std::vector<int64_t> load_;                      // [host]: messages to other hosts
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

RankOrder choose_rank_order(const Traffic& traffic, const std::vector<int>& hosts) {
  const std::vector<int> host_of_rank = numbered_by_first_rank(hosts);
  const int ranks = static_cast<int>(hosts.size()), host_count = std::ranges::max(host_of_rank) + 1;
  if (host_count == 1 || host_count == ranks || ranks > kMaxReorderedRanks) return {};
  if (std::ranges::any_of(traffic.topology.graphs, &Graph::is_complete)) return {};

  // Most graphs number neighbours closely, so consecutive positions are a better start than a round-robin mapping.
  std::vector<int> consecutive = host_of_rank;
  std::ranges::sort(consecutive);
  const std::vector<int> host_at = HostSwapSearch(traffic, consecutive, host_count).run();
  const double before = busiest_host_vectors(traffic, host_of_rank), after = busiest_host_vectors(traffic, host_at);
  if (after >= before) return {};
  return {ranks_for_positions(host_of_rank, host_at), before, after};
}

}  // namespace skewbench::topology
