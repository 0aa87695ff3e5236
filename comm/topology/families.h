// The graph families behind make_topology(). Each function takes a positive number of workers and throws if
// that size is unsupported.
#pragma once

#include <string>
#include <variant>
#include <vector>

#include "comm/topology/grid.h"
#include "comm/topology/topology.h"

namespace skewbench::topology {

/// The graph with both directions of each pair.
Graph undirected(int workers, const std::vector<Edge>& pairs);

Circulant ring(int workers);      ///< i with i +- 1 modulo n; two workers are one pair
Graph chain(int workers);         ///< i with i +- 1
Graph star(int workers);          ///< 0 with all others
Circulant complete(int workers);  ///< all pairs

/// Node 0 is an extra root above node 1; node w >= 1 has the parent w / 2 (relaysgd topologies.py,
/// BinaryTreeTopology). The mirror image renames i to n - 1 - i, so that inner nodes become leaves.
Graph binary_tree(int workers, bool mirrored);

/// A periodic grid, as square as possible, with both sides at least 3. Worker r * columns + c is in row r and column c.
Circulant torus(int workers);

/// i sends to i + 2^k modulo n for every 2^k < n.
Circulant exponential(int workers);

/// Phase k: i sends to i + 2^k modulo n only. There is one phase for each k with 2^k < n, and at least one.
std::vector<Circulant> exponential_one_peer(int workers);

/// Returns the symmetric weights of the Base-B graph, one matrix per phase; an empty `argument` means B = 2.
/// Degrees are below B, and the product of the at most 2 log_B n + 2 phases is 1/n everywhere.
/// Throws for B < 2 or more than kMaxWorkers.
std::vector<MixingMatrix> base_graph(int workers, const std::string& argument);

/// A connected simple graph in which all workers have the same number of neighbours, drawn nearly uniformly.
/// `argument` is DEGREE or DEGREE:SEED. Throws if there is no such graph.
Graph random_regular(int workers, const std::string& argument);

/// Adds the default seed to the name of a random graph: "random_regular:3" -> "random_regular:3:1".
/// Other names are unchanged.
std::string with_explicit_seed(const std::string& name);

/// 18 women and the 14 events that they attended (Davis, Gardner and Gardner, "Deep South", 1941): 32 workers, women
/// first, in the order of networkx.davis_southern_women_graph().
Graph social_network(int workers);
inline constexpr int kSocialNetworkWorkers = 32;

/// The shortest paths from `root` in a connected undirected graph. Ties go to the lexicographically first path
/// (relaysgd topologies.py, SocialNetworkTreeTopology).
Graph shortest_path_tree(const Graph& graph, int root);

/// The shortest_path_tree() of the social network. An empty `root` means 0.
Graph social_network_tree(int workers, const std::string& root);

struct EdgeList {
  Graph graph;
  std::vector<MixingMatrix> weights{};  ///< one matrix, or none
};

/// Reads the edge list that make_topology describes. After a line "weighted", each edge is "i j w":
/// worker j gives the weight w to the vector of i. Its self-weight is 1 minus the sum of its incoming weights.
/// Throws unless these weights are positive and doubly stochastic within 1e-9.
EdgeList read_edge_list(const std::string& path, int workers);

/// Returns one more than the highest id in an edge list, or nothing if it has no edge.
/// Skips the lines that read_edge_list() rejects.
std::optional<int> workers_in_edge_list(const std::string& path);

/// A topology whose circulant graphs are not expanded into edges, so that it can be very large.
struct CompactTopology {
  const char* description;
  int lanes;
  std::vector<std::variant<Circulant, Graph>> graphs;  ///< [phase * lanes + lane]
  std::vector<MixingMatrix> own_weights{};             ///< likewise; empty if a rule sets the weights
};

/// Requires at least one worker. Throws like make_topology(), but only base graphs limit the number of workers.
CompactTopology make_compact_topology(const std::string& name, int workers);

/// Row 0 of mixing_matrix(), and spectrum(), for circulant graphs.
MixingRow mixing_row(const Circulant& graph, const std::string& weights);
Spectrum spectrum(const std::vector<Circulant>& phases, const std::string& weights);

/// Returns the graph with an edge for each weight off the diagonal.
Graph graph_of(const MixingMatrix& matrix);

}  // namespace skewbench::topology
