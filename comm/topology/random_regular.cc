// Random regular graphs, by the switch chain: start from any regular graph, and repeatedly replace two
// random edges a-b and c-d by a-c and b-d, unless that gives a loop or a double edge. The chain tends to the
// uniform distribution (Cooper, Dyer, Greenhill, "Sampling regular graphs and a peer-to-peer network", 2007).
// Unlike the pairing model, it takes any degree.
#include <algorithm>

#include "base/error.h"
#include "base/random.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

constexpr int kMaxRegularWorkers = 8192;  // the adjacency matrix takes 8 MB
constexpr int64_t kMaxRegularEdges = 1 << 21;
constexpr int64_t kSwitchesPerPair = 10;

/// An undirected regular graph whose edges can be switched.
class SwitchChain {
 public:
  /// Puts the workers on a circle in random order. Each is linked to the nearest ones,
  /// and to the opposite one if the degree is odd.
  SwitchChain(int workers, int degree, Random order)
      : workers_(workers), is_linked_(static_cast<std::size_t>(workers * workers)) {
    const std::vector<int64_t> circle = permutation(workers, order);
    const auto at = [&](int place) { return static_cast<int>(circle[static_cast<std::size_t>(place % workers)]); };
    for (int place = 0; place < workers; ++place) {
      for (int hop = 1; hop <= degree / 2; ++hop) pairs_.push_back({at(place), at(place + hop)});
      if (degree % 2 == 1 && place < workers / 2) pairs_.push_back({at(place), at(place + workers / 2)});
    }
    for (const Edge& pair : pairs_) set(pair, true);
  }

  void shuffle(Random& random) {
    for (int64_t attempt = 0; attempt < kSwitchesPerPair * std::ssize(pairs_); ++attempt) {
      Edge& one = pairs_[random.below(pairs_.size())];
      Edge& other = pairs_[random.below(pairs_.size())];
      if (random.bits() % 2 == 1) std::swap(other.from, other.to);
      const Edge first{one.from, other.from}, second{one.to, other.to};
      if (!is_free(first) || !is_free(second)) continue;
      set(one, false);
      set(other, false);
      one = first;
      other = second;
      set(one, true);
      set(other, true);
    }
  }

  Graph graph() const { return undirected(workers_, pairs_); }

  Graph complement() const {
    std::vector<Edge> missing;
    for (int a = 0; a < workers_; ++a)
      for (int b = a + 1; b < workers_; ++b)
        if (is_free({a, b})) missing.push_back({a, b});
    return undirected(workers_, missing);
  }

 private:
  std::size_t index(Edge pair) const {
    return static_cast<std::size_t>(std::min(pair.from, pair.to) * workers_ + std::max(pair.from, pair.to));
  }
  bool is_free(Edge pair) const { return pair.from != pair.to && !is_linked_[index(pair)]; }
  void set(Edge pair, bool is_linked) { is_linked_[index(pair)] = is_linked; }

  int workers_;
  std::vector<bool> is_linked_;  // [smaller worker][larger worker]
  std::vector<Edge> pairs_;
};

void require_regular_graph(int workers, int64_t degree) {
  REQUIRE(workers <= kMaxRegularWorkers, "random_regular has at most {} workers, not {}", kMaxRegularWorkers, workers);
  const int min_degree = std::min(2, workers - 1);
  REQUIRE(degree >= min_degree && degree < workers,
          "a connected regular graph of {} workers has a degree from {} to {}, not {}", workers, min_degree,
          workers - 1, degree);
  REQUIRE(degree * workers % 2 == 0,
          "no graph of {} workers has degree {} everywhere: one of the two numbers must be even", workers, degree);
  REQUIRE(degree * workers <= kMaxRegularEdges, "random_regular of {} workers has a degree of at most {}, not {}",
          workers, kMaxRegularEdges / workers, degree);
}

std::string with_graph_seed(const std::string& argument) {
  return split_argument(argument).has_argument ? argument : argument + ":1";
}

}  // namespace

std::string with_explicit_seed(const std::string& name) {
  const NameWithArgument typed = split_argument(name);
  if (typed.name != "random_regular" || typed.argument.empty()) return name;
  return typed.name + ":" + with_graph_seed(typed.argument);
}

Graph random_regular(int workers, const std::string& argument) {
  const NameWithArgument numbers = split_argument(with_graph_seed(argument));
  const int64_t degree = parse_integer(numbers.name, "the degree in random_regular:DEGREE[:SEED]");
  const int64_t seed = parse_integer(numbers.argument, "the seed in random_regular:DEGREE[:SEED]");
  REQUIRE(seed >= 0, "the seed of random_regular must be at least 0, not {}", seed);
  require_regular_graph(workers, degree);
  const auto stream = [&](uint32_t step) {  // step 0 selects the workers that are evaluated
    return Random(static_cast<uint64_t>(seed), 0, step, Purpose::worker_sample);
  };
  // Most switches fail in a dense graph, so its complement is drawn instead. A dense graph is always connected.
  const bool is_dense = 2 * degree >= workers;
  SwitchChain chain(workers, static_cast<int>(is_dense ? workers - 1 - degree : degree), stream(1));
  if (degree == 2 && !is_dense) return chain.graph();  // only a single circle is connected
  Random switches = stream(2);
  while (true) {
    chain.shuffle(switches);
    Graph graph = is_dense ? chain.complement() : chain.graph();
    if (graph.is_connected()) return graph;
  }
}

}  // namespace skewbench::topology
