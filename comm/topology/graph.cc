#include <algorithm>

#include "base/error.h"
#include "comm/topology/grid.h"
#include "comm/topology/topology.h"

namespace skewbench::topology {

namespace {

constexpr int64_t kMaxEdgeVisits = 300'000'000;  // edge visits allowed for finding the diameter: about a second

int64_t complete_edge_count(int workers) { return int64_t{workers} * (workers - 1); }

/// The result of a breadth-first search.
struct BfsResult {
  int workers = 0;    ///< workers reached, including the start
  int farthest = 0;   ///< a worker at maximum distance
  int hops = 0;       ///< its distance
  int64_t steps = 0;  ///< edges visited
};

/// Searches from `start`, along or against the edges. Stops once all workers are found,
/// so the diameter of a dense graph costs O(n^2) instead of O(n^3).
BfsResult breadth_first_search(const Graph& graph, int start, bool against_edges) {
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

Graph::Lists::Lists(int workers, std::vector<Edge> unsorted) : edges(std::move(unsorted)) {
  REQUIRE(workers >= 1, "a graph needs at least one worker, not {}", workers);
  for (const auto [from, to] : edges) {
    REQUIRE(from >= 0 && from < workers && to >= 0 && to < workers, "edge {} -> {} leaves the workers 0..{}", from, to,
            workers - 1);
    REQUIRE(from != to, "edge {} -> {} is a self loop", from, to);
  }
  std::sort(edges.begin(), edges.end());
  const auto twice = std::adjacent_find(edges.begin(), edges.end());
  if (twice != edges.end()) fail("edge {} -> {} appears twice", twice->from, twice->to);

  first_receiver.assign(static_cast<size_t>(workers) + 1, 0);
  first_sender = first_receiver;
  for (const auto [from, to] : edges) {
    ++first_receiver[from + 1];
    ++first_sender[to + 1];
  }
  for (int worker = 0; worker < workers; ++worker) {
    first_receiver[worker + 1] += first_receiver[worker];
    first_sender[worker + 1] += first_sender[worker];
  }
  receivers.reserve(edges.size());
  senders.resize(edges.size());
  std::vector<int> next_sender = first_sender;
  for (const auto [from, to] : edges) {  // sorted, so both lists come out ascending
    receivers.push_back(to);
    senders[next_sender[to]++] = from;
  }
}

Graph::Graph(int workers, std::vector<Edge> edges) : workers_(workers), lists_(Lists(workers, std::move(edges))) {}

Graph Graph::complete(int workers) {
  Graph graph(workers, {});
  graph.lists_.reset();
  return graph;
}

const Graph::Lists& Graph::lists() const {
  if (lists_) return *lists_;
  REQUIRE(edge_count() <= kMaxEdges,
          "a complete graph of {} workers has {} edges, more than {}; only an all-reduce can do without them", workers_,
          edge_count(), kMaxEdges);
  std::vector<Edge> all;
  all.reserve(static_cast<size_t>(edge_count()));
  for (int from = 0; from < workers_; ++from)
    for (int to = 0; to < workers_; ++to)
      if (to != from) all.push_back({from, to});
  lists_ = Lists(workers_, std::move(all));
  return *lists_;
}

int64_t Graph::edge_count() const { return lists_ ? std::ssize(lists_->edges) : complete_edge_count(workers_); }

std::span<const int> Graph::out(int worker) const {
  const Lists& all = lists();
  return {all.receivers.begin() + all.first_receiver[worker], all.receivers.begin() + all.first_receiver[worker + 1]};
}

std::span<const int> Graph::in(int worker) const {
  const Lists& all = lists();
  return {all.senders.begin() + all.first_sender[worker], all.senders.begin() + all.first_sender[worker + 1]};
}

/// An exchange asks this for every message, so it searches only the sender's edges.
int Graph::edge_index(int from, int to) const {
  if (from < 0 || from >= workers_ || to < 0 || to >= workers_ || from == to) return -1;
  const Lists& all = lists();
  const int first = all.first_receiver[from], last = all.first_receiver[from + 1];
  const bool sends_to_all = last - first == workers_ - 1;
  if (sends_to_all) return first + (to < from ? to : to - 1);
  const int* const receivers = all.receivers.data();
  const auto at = static_cast<int>(std::lower_bound(receivers + first, receivers + last, to) - receivers);
  return at < last && receivers[at] == to ? at : -1;
}

bool Graph::is_complete() const { return edge_count() == complete_edge_count(workers_); }

bool Graph::is_symmetric() const {
  if (is_complete()) return true;
  // A graph is symmetric if every worker's sorted senders equal its sorted receivers.
  const Lists& all = lists();
  return all.first_receiver == all.first_sender && all.receivers == all.senders;
}

bool Graph::is_connected() const {
  return breadth_first_search(*this, 0, false).workers == workers_ &&
         breadth_first_search(*this, 0, true).workers == workers_;
}

bool Graph::is_tree() const { return edge_count() == 2 * (int64_t{workers_} - 1) && is_symmetric() && is_connected(); }

std::optional<int> Graph::diameter() const {
  if (is_complete()) return workers_ > 1 ? 1 : 0;
  const BfsResult first = breadth_first_search(*this, 0, false);
  if (first.workers < workers_) return -1;
  if (is_tree())
    return breadth_first_search(*this, first.farthest, false)
        .hops;  // in a tree, the farthest worker ends a longest path
  const auto matches_worker_0 = [this](const Grid& grid, int worker) {
    return out(worker).size() == out(0).size() && std::ranges::all_of(out(0), [&](int to) {
             return std::ranges::binary_search(out(worker), grid.moved(worker, to));
           });
  };
  if (find_invariant_grid(workers_, matches_worker_0)) return first.hops;

  int longest = first.hops;
  int64_t steps = first.steps;
  for (int worker = 1; worker < workers_; ++worker) {
    if (steps > kMaxEdgeVisits) return {};
    const BfsResult reached = breadth_first_search(*this, worker, false);
    if (reached.workers < workers_) return -1;
    longest = std::max(longest, reached.hops);
    steps += reached.steps;
  }
  return longest;
}

int Graph::min_degree() const {
  if (is_complete()) return workers_ - 1;
  size_t degree = out(0).size();
  for (int worker = 1; worker < workers_; ++worker) degree = std::min(degree, out(worker).size());
  return static_cast<int>(degree);
}

int Graph::max_degree() const {
  if (is_complete()) return workers_ - 1;
  size_t degree = 0;
  for (int worker = 0; worker < workers_; ++worker) degree = std::max(degree, out(worker).size());
  return static_cast<int>(degree);
}

}  // namespace skewbench::topology
