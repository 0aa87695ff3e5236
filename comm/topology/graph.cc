#include <algorithm>

#include "comm/topology/grid.h"
#include "comm/topology/topology.h"
#include "kernels/base/error.h"

namespace skewbench::topology {

namespace {

constexpr int64_t kMaxEdgeVisits = 300'000'000;  // edge visits allowed for finding the diameter: about a second

/// The result of a breadth-first search.
struct Reach {
  int workers = 0;    ///< workers reached, including the start
  int farthest = 0;   ///< a worker at maximum distance
  int hops = 0;       ///< its distance
  int64_t steps = 0;  ///< edges visited
};

/// Searches from `start`, along or against the edges. Stops once all workers are found, so the diameter of a complete graph costs O(n^2)
/// instead of O(n^3).
Reach reach(const Graph& graph, int start, bool against_edges) {
  std::vector<int> hops(static_cast<size_t>(graph.workers()), -1);
  std::vector<int> queue = {start};
  hops[start] = 0;
  int64_t steps = 0;
  for (size_t head = 0; head < queue.size() && std::ssize(queue) < graph.workers(); ++head) {
    const int worker = queue[head];
    const auto neighbours = against_edges ? graph.in(worker) : graph.out(worker);
    steps += std::ssize(neighbours);
    for (const int next : neighbours) {
      if (hops[next] >= 0) continue;
      hops[next] = hops[worker] + 1;
      queue.push_back(next);
    }
  }
  return {static_cast<int>(queue.size()), queue.back(), hops[queue.back()], steps};
}

}  // namespace

Graph::Graph(int workers, std::vector<Edge> edges) : workers_(workers), edges_(std::move(edges)) {
  REQUIRE(workers >= 1, "a graph needs at least one worker, not {}", workers);
  for (const auto [from, to] : edges_) {
    REQUIRE(from >= 0 && from < workers && to >= 0 && to < workers, "edge {} -> {} leaves the workers 0..{}", from, to, workers - 1);
    REQUIRE(from != to, "edge {} -> {} is a self loop", from, to);
  }
  std::sort(edges_.begin(), edges_.end());
  const auto twice = std::adjacent_find(edges_.begin(), edges_.end());
  if (twice != edges_.end()) fail("edge {} -> {} appears twice", twice->from, twice->to);

  first_receiver_.assign(static_cast<size_t>(workers) + 1, 0);
  first_sender_ = first_receiver_;
  for (const auto [from, to] : edges_) {
    ++first_receiver_[from + 1];
    ++first_sender_[to + 1];
  }
  for (int worker = 0; worker < workers; ++worker) {
    first_receiver_[worker + 1] += first_receiver_[worker];
    first_sender_[worker + 1] += first_sender_[worker];
  }
  receivers_.reserve(edges_.size());
  senders_.resize(edges_.size());
  std::vector<int> next_sender = first_sender_;
  for (const auto [from, to] : edges_) {  // sorted, so both lists come out ascending
    receivers_.push_back(to);
    senders_[next_sender[to]++] = from;
  }
}

std::span<const int> Graph::out(int worker) const {
  return {receivers_.begin() + first_receiver_[worker], receivers_.begin() + first_receiver_[worker + 1]};
}

std::span<const int> Graph::in(int worker) const {
  return {senders_.begin() + first_sender_[worker], senders_.begin() + first_sender_[worker + 1]};
}

int Graph::edge_index(int from, int to) const {
  const auto found = std::lower_bound(edges_.begin(), edges_.end(), Edge{from, to});
  return found != edges_.end() && *found == Edge{from, to} ? static_cast<int>(found - edges_.begin()) : -1;
}

bool Graph::is_symmetric() const {
  // A graph is symmetric if every worker's sorted senders equal its sorted receivers.
  return first_receiver_ == first_sender_ && receivers_ == senders_;
}

bool Graph::is_connected() const { return reach(*this, 0, false).workers == workers_ && reach(*this, 0, true).workers == workers_; }

bool Graph::is_tree() const { return std::ssize(edges_) == 2 * (int64_t{workers_} - 1) && is_symmetric() && is_connected(); }

std::optional<int> Graph::diameter() const {
  const Reach first = reach(*this, 0, false);
  if (first.workers < workers_) return -1;
  if (is_tree()) return reach(*this, first.farthest, false).hops;  // in a tree, the farthest worker ends a longest path
  const auto matches_worker_0 = [this](const Grid& grid, int worker) {
    return out(worker).size() == out(0).size() &&
           std::ranges::all_of(out(0), [&](int to) { return std::ranges::binary_search(out(worker), grid.moved(worker, to)); });
  };
  if (find_invariant_grid(workers_, matches_worker_0)) return first.hops;

  int longest = first.hops;
  int64_t steps = first.steps;
  for (int worker = 1; worker < workers_; ++worker) {
    if (steps > kMaxEdgeVisits) return {};
    const Reach reached = reach(*this, worker, false);
    if (reached.workers < workers_) return -1;
    longest = std::max(longest, reached.hops);
    steps += reached.steps;
  }
  return longest;
}

int Graph::min_degree() const {
  size_t degree = out(0).size();
  for (int worker = 1; worker < workers_; ++worker) degree = std::min(degree, out(worker).size());
  return static_cast<int>(degree);
}

int Graph::max_degree() const {
  size_t degree = 0;
  for (int worker = 0; worker < workers_; ++worker) degree = std::max(degree, out(worker).size());
  return static_cast<int>(degree);
}

}  // namespace skewbench::topology
