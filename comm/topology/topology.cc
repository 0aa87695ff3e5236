#include "comm/topology/topology.h"

#include <algorithm>

#include "base/error.h"
#include "comm/topology/families.h"

namespace skewbench::topology {

namespace {

using Graphs = decltype(CompactTopology::graphs);

struct Family {
  const char* name;
  const char* argument;  ///< as shown in lists; empty if it takes none, in brackets if it can be left out
  const char* description;
  int lanes;
  Graphs (*graphs)(int workers, const std::string& argument);  ///< [phase * lanes + lane]
  /// Replaces `graphs` in a family that brings its own weights.
  std::vector<MixingMatrix> (*weights)(int workers, const std::string& argument) = nullptr;
};

/// The graphs do not depend on `order`.
/// It tells the driver how to number the coordinates (bench/train/tasks/pytorch_order.h).
Graphs double_binary_trees(int workers, const std::string& order) {
  REQUIRE(order.empty() || order == "pytorch", "double_binary_trees takes only the argument 'pytorch', not '{}'",
          order);
  return {binary_tree(workers, false), binary_tree(workers, true)};
}

Graphs spanning_tree(int workers, const std::string& name);

// To add a topology: a function in families.h and a line here.
const Family kFamilies[] = {
    {"ring", "", "Each worker is linked to the next and the previous", 1,
     [](int n, const std::string&) { return Graphs{ring(n)}; }},
    {"chain", "", "A path: the tree with the largest diameter", 1,
     [](int n, const std::string&) { return Graphs{chain(n)}; }},
    {"star", "", "Worker 0 is linked to all others", 1, [](int n, const std::string&) { return Graphs{star(n)}; }},
    {"complete", "", "All pairs of workers are linked", 1,
     [](int n, const std::string&) { return Graphs{complete(n)}; }},
    {"binary_tree", "", "Worker w > 0 has the parent w / 2", 1,
     [](int n, const std::string&) { return Graphs{binary_tree(n, false)}; }},
    {"double_binary_trees", "[:pytorch]", "Mirrored binary trees for even and odd coordinates", 2, double_binary_trees},
    {"torus", "", "A periodic grid, as square as possible, sides >= 3", 1,
     [](int n, const std::string&) { return Graphs{torus(n)}; }},
    {"exponential", "", "Directed: worker i sends to i + 1, i + 2, i + 4, ...", 1,
     [](int n, const std::string&) { return Graphs{exponential(n)}; }},
    {"exponential_one_peer", "", "Directed: one hop of the exponential graph per step", 1,
     [](int n, const std::string&) {
       const auto phases = exponential_one_peer(n);
       return Graphs(phases.begin(), phases.end());
     }},
    {"base", "[:B]", "Finite-time consensus at degree < B (default 2)", 1, nullptr, base_graph},
    {"random_regular", ":DEGREE[:SEED]", "A random connected graph; SEED is 1 by default", 1,
     [](int n, const std::string& argument) { return Graphs{random_regular(n, argument)}; }},
    {"social_network", "", "Davis southern women network: 18 women, 14 events", 1,
     [](int n, const std::string&) { return Graphs{social_network(n)}; }},
    {"social_network_tree", "[:ROOT]", "Shortest paths in social_network from ROOT (or 0)", 1,
     [](int n, const std::string& root) { return Graphs{social_network_tree(n, root)}; }},
    {"spanning_tree", ":GRAPH", "Shortest paths from worker 0 in an undirected graph", 1, spanning_tree},
    {"none", "", "No links, for the algorithm no_communication", 1,
     [](int n, const std::string&) { return Graphs{Graph(n, {})}; }},
    {"file", ":PATH", "Edge list: 'i j' per line; may be directed, weighted", 1,
     nullptr},  // make_compact_topology() reads it
};

const Family& find_family(const std::string& name) {
  std::vector<std::string> known;
  for (const Family& family : kFamilies) {
    if (name == family.name) return family;
    known.emplace_back(family.name);
  }
  fail_unknown("topology", name, known);
}

/// Expands a graph into its edge list. A complete graph is expanded lazily.
Graph expand_graph(const Graph& graph) { return graph; }
Graph expand_graph(const Circulant& graph) {
  if (std::ssize(graph.receivers) == graph.workers() - 1) return Graph::complete(graph.workers());
  const int64_t count = std::ssize(graph.receivers) * int64_t{graph.workers()};
  REQUIRE(count <= kMaxEdges, "a graph of {} workers with {} receivers each has {} edges, more than {}",
          graph.workers(), graph.receivers.size(), count, kMaxEdges);
  std::vector<Edge> edges;
  edges.reserve(static_cast<size_t>(count));
  for (int worker = 0; worker < graph.workers(); ++worker)
    for (const int receiver : graph.receivers) edges.push_back({worker, graph.grid.moved(worker, receiver)});
  return Graph(graph.workers(), std::move(edges));
}

Graphs spanning_tree(int workers, const std::string& name) {
  const CompactTopology whole = make_compact_topology(name, workers);
  REQUIRE(whole.graphs.size() == 1, "spanning_tree needs a single graph, but {} consists of {}", name,
          whole.graphs.size());
  const Graph graph = std::visit([](const auto& each) { return expand_graph(each); }, whole.graphs.front());
  if (graph.is_complete()) return {star(workers)};  // without listing all pairs
  REQUIRE(graph.is_symmetric(), "spanning_tree needs an undirected graph, but {} is directed", name);
  REQUIRE(graph.is_connected(), "spanning_tree needs a connected graph, which {} is not", name);
  return {shortest_path_tree(graph, 0)};
}

}  // namespace

Graph graph_of(const MixingMatrix& matrix) {
  const int workers = static_cast<int>(matrix.rows.size());
  std::vector<Edge> edges;
  for (int to = 0; to < workers; ++to)
    for (const int from : matrix.rows[static_cast<size_t>(to)].worker)
      if (from != to) edges.push_back({from, to});
  return Graph(workers, std::move(edges));
}

const Graph& Topology::graph(int64_t step, int lane) const {
  return graphs[static_cast<size_t>(step % period * lanes + lane)];
}

CompactTopology make_compact_topology(const std::string& name, int workers) {
  const NameWithArgument typed = split_argument(name);
  const Family& family = find_family(typed.name);
  const std::string_view argument = family.argument;
  REQUIRE(!typed.has_argument || !argument.empty(), "topology '{}' takes no argument, as in '{}'", family.name, name);
  REQUIRE(!typed.has_argument || !typed.argument.empty(), "topology '{}' ends in a colon without an argument", name);
  REQUIRE(typed.has_argument || !argument.starts_with(':'), "topology '{}' needs an argument: {}{}", name, name,
          argument);
  if (typed.name == "file") {
    EdgeList list = read_edge_list(typed.argument, workers);
    return {family.description, family.lanes, {std::move(list.graph)}, std::move(list.weights)};
  }
  if (family.graphs) return {family.description, family.lanes, family.graphs(workers, typed.argument)};
  CompactTopology compact{family.description, family.lanes, {}, family.weights(workers, typed.argument)};
  for (const MixingMatrix& matrix : compact.own_weights) compact.graphs.emplace_back(graph_of(matrix));
  return compact;
}

Topology make_topology(const std::string& name, int workers, const std::string& weights) {
  REQUIRE(workers >= 1 && workers <= kMaxWorkers, "a topology has 1 to {} workers, not {}", kMaxWorkers, workers);
  CompactTopology compact = make_compact_topology(name, workers);
  REQUIRE(compact.own_weights.empty() || weights == "metropolis",
          "the graph {} has its own mixing weights, so it cannot take '{}'", name, weights);
  Topology topology;
  topology.name = name;
  topology.workers = workers;
  topology.lanes = compact.lanes;
  for (const auto& graph : compact.graphs)
    topology.graphs.push_back(std::visit([](const auto& each) { return expand_graph(each); }, graph));
  topology.period = static_cast<int>(topology.graphs.size()) / topology.lanes;
  topology.description = compact.description;
  topology.weights = std::move(compact.own_weights);
  topology.weight_rule = weights;
  // An impossible rule is rejected now. One row of a complete graph is enough for that.
  if (name == "complete")
    mixing_row(complete(workers), weights);
  else if (topology.has_weights())
    topology.mixing(0);
  return topology;
}

NestedName split_spanning_tree(const std::string& name) {
  const std::string prefix = "spanning_tree:";
  if (!name.starts_with(prefix)) return {"", name};
  return {prefix, split_spanning_tree(name.substr(prefix.size())).graph};  // a tree is its own spanning tree
}

std::string listed_name(const std::string& typed) {
  const auto [prefix, graph] = split_spanning_tree(as_listed(typed, list_topologies()));
  return prefix + as_listed(graph, list_topologies());
}

std::optional<int> fixed_size(const std::string& name) {
  const NameWithArgument typed = split_argument(split_spanning_tree(name).graph);
  if (typed.name == "social_network" || typed.name == "social_network_tree") return kSocialNetworkWorkers;
  if (typed.name == "file") return workers_in_edge_list(typed.argument);
  return {};
}

std::vector<Named> list_topologies() {
  std::vector<Named> list;
  for (const Family& family : kFamilies)
    list.push_back({std::string(family.name) + family.argument, family.description});
  return list;
}

}  // namespace skewbench::topology
