// Communication graphs, named topologies, mixing weights (computed in mixing_weights.cc) and their spectra.
//
// Pure functions of a name and a number of workers: no MPI, no ranks, no randomness. Facts and published figures:
// Vogels et al., "RelaySum for Decentralized Deep Learning on Heterogeneous Data", 2021, and its code, epfml/relaysgd.
#pragma once

#include <compare>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/names.h"

namespace skewbench::topology {

inline constexpr int kMaxWorkers = 65536;      ///< an edge id, from * workers + to, must fit a 32-bit random stream id
inline constexpr int64_t kMaxEdges = 1 << 24;  ///< in a list of edges: 0.3 GB with both adjacency lists

/// `from` sends to `to`.
struct Edge {
  int from, to;
  auto operator<=>(const Edge&) const = default;
};

/// A directed graph on workers 0..n-1, immutable. An undirected graph holds both directions of each edge.
class Graph {
 public:
  /// Takes the edges in any order. Rejects fewer than one worker, ids outside 0..workers-1, self loops and duplicates.
  Graph(int workers, std::vector<Edge> edges);
  /// The graph of all pairs. It takes no memory until edges(), out(), in() or edge_index() needs its edges,
  /// which an all-reduce never does. Those calls throw if there are more than kMaxEdges.
  static Graph complete(int workers);

  int workers() const { return workers_; }
  int64_t edge_count() const;
  /// False for a complete graph whose edge list has not been built yet.
  bool is_listed() const { return lists_.has_value(); }
  const std::vector<Edge>& edges() const { return lists().edges; }  ///< sorted by (from, to)

  std::span<const int> out(int worker) const;  ///< its receivers, ascending
  std::span<const int> in(int worker) const;   ///< its senders, ascending
  int edge_index(int from, int to) const;      ///< position in edges(), -1 if there is no such edge

  bool is_complete() const;   ///< every worker sends to every other
  bool is_symmetric() const;  ///< every edge has its reverse
  bool is_connected() const;  ///< strongly: every worker reaches every other
  bool is_tree() const;       ///< symmetric, connected, without cycles; one worker alone is a tree
  /// The longest shortest path in hops: 0 for one worker, -1 if not strongly connected. Returns nothing if the search
  /// exceeds about a second. This happens above roughly 10,000 workers, except for trees and circulant graphs.
  std::optional<int> diameter() const;
  int min_degree() const;  ///< smallest number of receivers of a worker
  int max_degree() const;  ///< largest number of receivers of a worker

 private:
  struct Lists {
    Lists(int workers, std::vector<Edge> unsorted);
    std::vector<Edge> edges;
    std::vector<int> receivers, senders;            // concatenated over the workers
    std::vector<int> first_receiver, first_sender;  // [workers + 1], where each worker's part starts
  };
  const Lists& lists() const;

  int workers_;
  mutable std::optional<Lists> lists_;
};

/// The mixing weights of one worker, for itself and its in-neighbours, sorted by worker id.
struct MixingRow {
  std::vector<int> worker;
  std::vector<double> weight;
};

/// W, row by row: x_i <- sum over k of rows[i].weight[k] * x_{rows[i].worker[k]}.
struct MixingMatrix {
  std::vector<MixingRow> rows;
};

/// A periodic sequence of graphs; a static topology has period 1. With more than one lane the flat vector is split
/// into interleaved coordinates (lane k holds k, k + lanes, k + 2 lanes, ...), and each lane has its own graph.
struct Topology {
  std::string name;  ///< as typed: "ring", "social_network_tree:3", "file:edges.txt"
  int workers = 1;
  int lanes = 1;
  int period = 1;
  std::vector<Graph> graphs;  ///< [phase * lanes + lane], phase in 0..period-1
  /// Indexed like `graphs`. Read them with mixing(), which computes the weights of `complete` lazily.
  mutable std::vector<MixingMatrix> weights;
  std::string weight_rule = "metropolis";  ///< for mixing_matrix()
  std::string description;                 ///< one line, as in list_topologies()

  int group_size = 1;                         ///< see make_grouped_topology()
  std::shared_ptr<const Topology> of_groups;  ///< has a node for each group; null without groups

  /// The phases that one round of gossip takes.
  int stages() const { return group_size > 1 ? 3 : 1; }
  /// The topology that `name` describes. Its nodes are the groups if there are any, and otherwise the workers.
  const Topology& named() const { return of_groups ? *of_groups : *this; }

  /// Returns a lane's graph at step >= 0. The phase is step mod period.
  const Graph& graph(int64_t step, int lane = 0) const;
  /// False if one of the graphs has no mixing weights (why_no_weights).
  bool has_weights() const;
  /// The mixing weights of that graph. Throws if the topology has none.
  const MixingMatrix& mixing(int64_t step, int lane = 0) const;
};

/// Builds a topology from list_topologies().
/// Throws for unknown names, unsupported sizes and files with a disconnected graph.
///
/// Small sizes: one worker has no edges; a ring of two workers is a single pair, as are the chain and the star of two.
///
/// "file:PATH" reads an edge list with one "i j" or "i,j" per line. '#' starts a comment. Edges are undirected unless
/// the first line is "directed". Duplicate edges are rejected, including reversed ones in an undirected file.
///
/// `weights` selects the rule for mixing_matrix().
Topology make_topology(const std::string& name, int workers, const std::string& weights = "metropolis");

/// Like make_topology(), but the named topology links groups of `group_size` consecutive workers. The first worker of
/// a group is its leader. Each phase becomes three: the members send to their leader, the leaders to each other,
/// and each leader to its members. Throws unless the size divides the workers, and the topology has mixing weights.
Topology make_grouped_topology(const std::string& name, int workers, int64_t group_size,
                               const std::string& weights = "metropolis");

/// Returns the number of workers of a graph that has only one size: the social network, its tree, or an edge list.
/// Throws if that file cannot be read.
std::optional<int> fixed_size(const std::string& name);

/// The name of a topology, which is `prefix + graph`.
struct NestedName {
  std::string prefix;  ///< "spanning_tree:" or empty
  std::string graph;   ///< such as "torus" or "file:edges.txt"
};
NestedName split_spanning_tree(const std::string& name);

/// Returns the name in list_topologies(): "Spanning-Tree:Torus" -> "spanning_tree:torus". Paths are unchanged.
std::string listed_name(const std::string& typed);

/// Lists the topologies with their descriptions; an argument is shown as in "file:PATH".
std::vector<Named> list_topologies();

/// Computes doubly stochastic weights, with w_ii = 1 - sum_j w_ij. Throws for an unknown rule, a negative w_ii,
/// or if why_no_weights() gives a reason. With d the larger degree of an edge's two workers, the rules are:
///   metropolis  1 / (d + 1) (Metropolis-Hastings; relaysgd topologies.py, gossip_matrix); "lazy" is half of that
///   max_degree  1 / d (ChocoSGD on the social network);
///               w_ii = 0 if no neighbour has a larger degree than i, as on a ring
///   edge:W      the constant W
MixingMatrix mixing_matrix(const Graph& graph, const std::string& weights = "metropolis");

/// Explains why a directed graph with unequal in-degrees or out-degrees has no such weights.
/// Empty for all other graphs.
std::string why_no_weights(const Graph& graph);

/// Lists the weight rules with their descriptions.
std::vector<Named> list_weights();

/// Computes push-sum weights, one matrix per graph, for any directed topology. Each worker splits its vector equally
/// between itself and its receivers. Columns therefore sum to 1, but rows need not.
std::vector<MixingMatrix> push_weights(const Topology& topology);

/// Whether w_ij equals w_ji for all workers.
bool has_symmetric_weights(const MixingMatrix& matrix);

/// The convergence rate of one period of doubly stochastic mixing steps, W = W_{p-1} ... W_1 W_0.
/// For a single symmetric step, `second` is the second largest signed eigenvalue.
/// Otherwise it is the second largest singular value, the 2-norm of W - 11'/n, which bounds the contraction.
///
/// Circulant graphs (ring, torus, exponential) and chains are solved directly at any size.
/// Other graphs get about a second of work. Values that are not resolved to seven digits of the gap are NaN.
struct Spectrum {
  bool is_symmetric = true;
  double second = 0;            ///< lambda_2 or sigma_2; 0 for one worker
  double smallest = 1;          ///< lambda_min if W is symmetric, otherwise NaN
  int64_t multiplications = 0;  ///< scalar multiplications spent; 0 for closed forms
  double residual = 0;          ///< how far `second` may be from an eigenvalue, beyond rounding
  double gap() const { return 1 - second; }
};
Spectrum spectrum(std::span<const MixingMatrix> steps);
inline Spectrum spectrum(const MixingMatrix& matrix) { return spectrum({&matrix, 1}); }

/// Returns the spectrum of one period in the slowest lane. Throws if the topology has no weights.
Spectrum spectrum(const Topology& topology);

}  // namespace skewbench::topology
