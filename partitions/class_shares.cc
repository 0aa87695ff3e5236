#include "partitions/class_shares.h"

#include <algorithm>
#include <numeric>
#include <span>

#include "partitions/shards.h"

namespace skewbench::partitions {
namespace {

/// The bipartite graph of workers and classes, with an edge for each share. Class c is node workers + c.
class ShareGraph {
 public:
  ShareGraph(ClassShares& shares, const std::vector<int64_t>& class_sizes, std::size_t workers)
      : shares_(shares), workers_(workers), each_(shares.classes.size() / workers),
        edges_(workers + class_sizes.size()), even_(shares.classes.size()), floor_(even_.size()) {
    for (std::size_t edge = 0; edge < even_.size(); ++edge) {
      edges_[worker_of(edge)].push_back(edge);
      edges_[class_of(edge)].push_back(edge);
    }
    shares.shard_sizes.assign(workers, 0);
    for (std::size_t c = 0; c < class_sizes.size(); ++c)
      for (int64_t k = 0; const std::size_t edge : edges_[workers + c]) {
        even_[edge] = equal_shard_size(class_sizes[c], std::ssize(edges_[workers + c]), k++);
        shares.shard_sizes[worker_of(edge)] += even_[edge];
      }
    shares.counts = even_;
    find_mean_sizes();
  }

  /// Evens out the shards of connected workers. A share keeps `percent` of its even size, and `smallest` samples.
  /// Returns whether that has succeeded.
  bool level(int64_t percent, int64_t smallest) {
    for (std::size_t edge = 0; edge < even_.size(); ++edge)
      floor_[edge] = std::max(smallest, even_[edge] * percent / 100);
    bool is_level = true;
    for (const int64_t rounding : {1, 0}) {  // first no shard is too large, then none is too small
      rounding_ = rounding;
      while (find_distances())
        for (std::size_t w = 0; w < workers_; ++w) drain(w);
    }
    for (std::size_t w = 0; w < workers_; ++w) is_level &= surplus(w) == 0 || surplus(w) == 1;
    return is_level;
  }

 private:
  std::size_t worker_of(std::size_t edge) const { return edge / each_; }
  std::size_t class_of(std::size_t edge) const { return workers_ + static_cast<std::size_t>(shares_.classes[edge]); }
  std::size_t across(std::size_t edge, std::size_t node) const {
    return node < workers_ ? class_of(edge) : worker_of(edge);
  }
  int64_t surplus(std::size_t worker) const { return shares_.shard_sizes[worker] - mean_size_[worker] - rounding_; }
  int64_t spare(std::size_t edge) const { return shares_.counts[edge] - floor_[edge]; }
  bool is_open(std::size_t edge, std::size_t from) const { return from >= workers_ || spare(edge) > 0; }

  /// Extends `nodes` in breadth-first order, along the edges that `may_use` accepts.
  void search(std::vector<std::size_t>& nodes, auto may_use) {
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      const std::size_t node = nodes[i];
      shares_.work += std::ssize(edges_[node]);
      for (const std::size_t edge : edges_[node]) {
        const std::size_t next = across(edge, node);
        if (distance_[next] >= 0 || !may_use(edge, node)) continue;
        distance_[next] = distance_[node] + 1;
        nodes.push_back(next);
      }
    }
  }

  void find_mean_sizes() {
    mean_size_.resize(workers_);
    distance_.assign(edges_.size(), -1);
    for (std::size_t first = 0; first < workers_; ++first) {
      if (distance_[first] >= 0) continue;
      distance_[first] = 0;
      std::vector<std::size_t> component = {first};
      search(component, [](std::size_t, std::size_t) { return true; });
      std::erase_if(component, [&](std::size_t node) { return node >= workers_; });
      int64_t total = 0;
      for (const std::size_t w : component) total += shares_.shard_sizes[w];
      for (const std::size_t w : component) mean_size_[w] = total / std::ssize(component);
    }
  }

  /// Measures from the workers with a surplus. Returns whether they reach one that lacks samples.
  bool find_distances() {
    distance_.assign(edges_.size(), -1);
    tried_.assign(edges_.size(), 0);
    shares_.work += std::ssize(edges_);
    std::vector<std::size_t> nodes;
    for (std::size_t w = 0; w < workers_; ++w)
      if (surplus(w) > 0) {
        distance_[w] = 0;
        nodes.push_back(w);
      }
    search(nodes, [&](std::size_t edge, std::size_t from) { return is_open(edge, from); });
    return std::ranges::any_of(nodes, [&](std::size_t node) { return node < workers_ && surplus(node) < 0; });
  }

  /// Moves a worker's surplus along shortest paths, while there are any.
  void drain(std::size_t giver) {
    std::vector<std::size_t> path;  // edges, alternately from and to a worker
    for (std::size_t node = giver; surplus(giver) > 0; ++shares_.work) {
      if (node < workers_ && surplus(node) < 0) {
        move_along(path, std::min(surplus(giver), -surplus(node)));
        path.clear();
        node = giver;
      } else if (tried_[node] < edges_[node].size()) {
        const std::size_t edge = edges_[node][tried_[node]], next = across(edge, node);
        if (distance_[next] == distance_[node] + 1 && is_open(edge, node)) {
          path.push_back(edge);
          node = next;
        } else {
          ++tried_[node];
        }
      } else {  // a dead end
        if (path.empty()) return;
        node = across(path.back(), node);
        path.pop_back();
        ++tried_[node];
      }
    }
  }

  void move_along(std::span<const std::size_t> path, int64_t samples) {
    for (std::size_t i = 0; i < path.size(); i += 2) samples = std::min(samples, spare(path[i]));
    for (std::size_t i = 0; i < path.size(); ++i) shares_.counts[path[i]] += i % 2 == 0 ? -samples : samples;
    shares_.shard_sizes[worker_of(path.front())] -= samples;
    shares_.shard_sizes[worker_of(path.back())] += samples;
  }

  ClassShares& shares_;
  std::size_t workers_, each_;
  std::vector<std::vector<std::size_t>> edges_;  // [node]
  std::vector<int64_t> even_, floor_;            // [edge]
  std::vector<int64_t> mean_size_;               // [worker]: of the shards in its component, rounded down
  int64_t rounding_ = 0;
  std::vector<int64_t> distance_;   // [node]; -1 if it is not reached
  std::vector<std::size_t> tried_;  // [node]: how many of its edges lead nowhere
};

bool has_equal_shards(const ClassShares& shares) {
  const auto [smallest, largest] = std::ranges::minmax(shares.shard_sizes);
  return largest - smallest <= 1;
}

}  // namespace

ClassShares share_classes(HeldClasses classes, const std::vector<int64_t>& class_sizes, int64_t workers) {
  ClassShares shares;
  shares.classes = std::move(classes);
  ShareGraph graph(shares, class_sizes, static_cast<std::size_t>(workers));
  for (const int64_t percent : {95, 85, 70, 50, 35, 20, 10, 5, 2, 0}) {
    if (!graph.level(percent, 2)) continue;
    shares.is_even = percent >= 50;
    shares.is_equal = has_equal_shards(shares);
    return shares;
  }
  ClassShares without_single_samples = shares;
  graph.level(0, 1);
  shares.is_equal = has_equal_shards(shares);
  return shares.is_equal ? shares : without_single_samples;
}

}  // namespace skewbench::partitions
