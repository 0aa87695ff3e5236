#include "comm/topology/families.h"

#include <algorithm>
#include <numeric>

#include "base/error.h"

namespace skewbench::topology {

namespace {

/// Returns the number of rows of the torus, with rows <= columns, or 0 if no torus of this size exists.
int torus_rows(int workers) {
  int rows = 0;
  for (int candidate = 3; candidate <= workers / candidate; ++candidate) {
    if (workers % candidate == 0) rows = candidate;
  }
  return rows;
}

/// Formats the nearest valid torus sizes: "9", or "12 and 15".
std::string torus_sizes_near(int workers) {
  int below = workers, above = workers;
  while (below > 0 && torus_rows(below) == 0) --below;
  while (torus_rows(above) == 0) ++above;
  return below > 0 ? fmt::format("{} and {}", below, above) : fmt::format("{}", above);
}

/// 1, 2, 4, ... below the number of workers.
std::vector<int> powers_of_two_below(int workers) {
  std::vector<int> hops;
  for (int64_t hop = 1; hop < workers; hop *= 2) hops.push_back(static_cast<int>(hop));
  return hops;
}

}  // namespace

Graph undirected(int workers, const std::vector<Edge>& pairs) {
  std::vector<Edge> edges;
  edges.reserve(2 * pairs.size());
  for (const auto [a, b] : pairs) {
    edges.push_back({a, b});
    edges.push_back({b, a});
  }
  return Graph(workers, std::move(edges));
}

std::vector<int> Circulant::senders() const {
  std::vector<int> found;
  for (const int receiver : receivers) found.push_back(grid.opposite(receiver));
  std::ranges::sort(found);
  return found;
}

Circulant ring(int workers) {
  if (workers <= 2) return complete(workers);
  return {{1, workers}, {1, workers - 1}};
}

Graph chain(int workers) {
  std::vector<Edge> pairs;
  for (int i = 1; i < workers; ++i) pairs.push_back({i - 1, i});
  return undirected(workers, pairs);
}

Graph star(int workers) {
  std::vector<Edge> pairs;
  for (int i = 1; i < workers; ++i) pairs.push_back({0, i});
  return undirected(workers, pairs);
}

Circulant complete(int workers) {
  Circulant graph{{1, workers}, std::vector<int>(static_cast<size_t>(workers) - 1)};
  std::iota(graph.receivers.begin(), graph.receivers.end(), 1);
  return graph;
}

Graph binary_tree(int workers, bool mirrored) {
  std::vector<Edge> pairs;
  for (int i = 1; i < workers; ++i) {
    pairs.push_back(mirrored ? Edge{workers - 1 - i / 2, workers - 1 - i} : Edge{i / 2, i});
  }
  return undirected(workers, pairs);
}

Circulant torus(int workers) {
  const int rows = torus_rows(workers);
  REQUIRE(rows > 0, "a torus of {} workers does not exist, as both sides need at least 3; nearest sizes: {}", workers,
          torus_sizes_near(workers));
  const int columns = workers / rows;
  return {{rows, columns}, {1, columns - 1, columns, (rows - 1) * columns}};
}

Circulant exponential(int workers) { return {{1, workers}, powers_of_two_below(workers)}; }

std::vector<Circulant> exponential_one_peer(int workers) {
  if (workers == 1) return {{{1, 1}, {}}};
  std::vector<Circulant> phases;
  for (const int hop : powers_of_two_below(workers)) phases.push_back({{1, workers}, {hop}});
  return phases;
}

Graph shortest_path_tree(const Graph& graph, int root) {
  // A breadth-first search over ascending neighbours visits workers in the lexicographic order of their first shortest
  // paths. Its search tree is therefore the required tree.
  std::vector<Edge> pairs;
  std::vector<int> queue = {root};
  std::vector<bool> found(static_cast<size_t>(graph.workers()), false);
  found[root] = true;
  for (size_t head = 0; head < queue.size(); ++head) {
    const int parent = queue[head];
    for (const int child : graph.out(parent)) {
      if (found[child]) continue;
      found[child] = true;
      pairs.push_back({parent, child});
      queue.push_back(child);
    }
  }
  return undirected(graph.workers(), pairs);
}

}  // namespace skewbench::topology
