// Graphs, named topologies and edge-list files against published figures, definitions and brute force.
#include "comm/topology/topology.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <fstream>
#include <set>

#include "comm/topology/topology_cases.h"

namespace skewbench::topology::topology_test {

/// Floyd-Warshall distances. The value `workers` means unreachable.
std::vector<std::vector<int>> distances(const Graph& graph) {
  const int n = graph.workers();
  std::vector<std::vector<int>> hops(n, std::vector<int>(n, n));
  for (int i = 0; i < n; ++i) hops[i][i] = 0;
  for (const auto [from, to] : graph.edges()) hops[from][to] = 1;
  for (int k = 0; k < n; ++k) {
    for (int i = 0; i < n; ++i) {
      for (int j = 0; j < n; ++j) hops[i][j] = std::min(hops[i][j], hops[i][k] + hops[k][j]);
    }
  }
  return hops;
}

TEST(Graph, HandMade) {
  const Graph graph(4, {{2, 0}, {0, 1}, {1, 2}, {0, 2}});
  EXPECT_EQ(graph.edges(), (std::vector<Edge>{{0, 1}, {0, 2}, {1, 2}, {2, 0}}));
  EXPECT_TRUE(std::ranges::equal(graph.out(0), std::vector{1, 2}));
  EXPECT_TRUE(std::ranges::equal(graph.in(2), std::vector{0, 1}));
  EXPECT_TRUE(graph.out(3).empty());
  EXPECT_TRUE(graph.in(3).empty());
  EXPECT_EQ(graph.edge_index(1, 2), 2);
  EXPECT_EQ(graph.edge_index(2, 1), -1);
  EXPECT_EQ(graph.edge_index(7, -1), -1);
  EXPECT_FALSE(graph.is_symmetric());
  EXPECT_FALSE(graph.is_connected());
  EXPECT_EQ(graph.diameter(), -1);
  EXPECT_EQ(graph.min_degree(), 0);
  EXPECT_EQ(graph.max_degree(), 2);
}

TEST(Graph, FindsEachEdgeAndNoOther) {
  for (const Graph& graph :
       {Graph::complete(1), Graph::complete(5), Graph(4, {{0, 2}, {1, 3}, {2, 0}, {2, 1}, {2, 3}})}) {
    const std::vector<Edge>& edges = graph.edges();
    for (int from = -1; from <= graph.workers(); ++from)
      for (int to = -1; to <= graph.workers(); ++to) {
        const auto found = std::ranges::find(edges, Edge{from, to});
        EXPECT_EQ(graph.edge_index(from, to), found == edges.end() ? -1 : found - edges.begin()) << from << " " << to;
      }
  }
}

TEST(Graph, SymmetryNeedsEveryReverse) {
  EXPECT_TRUE(Graph(3, {{0, 1}, {1, 0}}).is_symmetric());
  EXPECT_FALSE(Graph(3, {{0, 1}, {1, 2}, {2, 0}}).is_symmetric());  // equal degrees, different neighbours
}

TEST(Graph, ReachableInOneDirectionIsNotConnected) {
  EXPECT_FALSE(Graph(3, {{0, 1}, {1, 2}}).is_connected());
  EXPECT_FALSE(Graph(3, {{1, 0}, {2, 1}}).is_connected());
  EXPECT_TRUE(Graph(3, {{0, 1}, {1, 2}, {2, 0}}).is_connected());
}

TEST(Graph, TreesHaveNoCycleAndNoSecondPart) {
  EXPECT_TRUE(Graph(1, {}).is_tree());
  EXPECT_FALSE(Graph(2, {}).is_tree());
  EXPECT_FALSE(graph_of("ring", 5).is_tree());
  EXPECT_FALSE(Graph(4, {{0, 1}, {1, 0}, {1, 2}, {2, 1}, {0, 2}, {2, 0}}).is_tree());  // a triangle and a lone worker
  EXPECT_FALSE(Graph(3, {{0, 1}, {1, 2}, {2, 0}, {0, 2}}).is_tree());                  // four edges, not symmetric
}

TEST(Graph, RejectsInvalidEdges) {
  EXPECT_REJECTED(Graph(0, {}), "at least one worker, not 0");
  EXPECT_REJECTED(Graph(3, {{0, 3}}), "edge 0 -> 3 leaves the workers 0..2");
  EXPECT_REJECTED(Graph(3, {{-1, 2}}), "edge -1 -> 2");
  EXPECT_REJECTED(Graph(3, {{1, 1}}), "edge 1 -> 1 is a self loop");
  EXPECT_REJECTED(Graph(3, {{1, 0}, {0, 1}, {1, 0}}), "edge 1 -> 0 appears twice");
}

TEST(Graph, DiameterAndConnectionAgreeWithBruteForce) {
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      const Topology topology = make_topology(name, n);
      for (const Graph& graph : topology.graphs) {
        int longest = 0;
        for (const auto& row : distances(graph)) longest = std::max(longest, *std::ranges::max_element(row));
        const bool connected = n == 1 || longest < n;
        EXPECT_EQ(graph.is_connected(), connected) << name << " " << n;
        EXPECT_EQ(graph.diameter(), connected ? longest : -1) << name << " " << n;
      }
    }
  }
}

TEST(Graph, DiameterOfManyWorkers) {
  EXPECT_EQ(graph_of("ring", 65536).diameter(), 32768);
  EXPECT_EQ(graph_of("chain", 65536).diameter(), 65535);
  EXPECT_EQ(graph_of("torus", 65536).diameter(), 256);
  std::vector<Edge> lollipop = graph_of("ring", 65535).edges();  // neither a tree nor circulant
  lollipop.insert(lollipop.end(), {{0, 65535}, {65535, 0}});
  EXPECT_EQ(Graph(65536, lollipop).diameter(), std::nullopt);
}

TEST(Topology, EveryNameHasADescription) {
  const auto list = list_topologies();
  EXPECT_EQ(list.size(), 16u);
  for (const Named& each : list) EXPECT_FALSE(each.description.empty()) << each.name;
}

TEST(Topology, RandomRegularGraphsExistForEveryFeasibleDegree) {
  for (int n = 1; n <= 20; ++n)
    for (int degree = -1; degree <= n; ++degree) {
      const std::string name = fmt::format("random_regular:{}:{}", degree, n);
      SCOPED_TRACE(name);
      if (degree >= n || degree * n % 2 != 0 || degree < std::min(2, n - 1)) {
        EXPECT_REJECTED(graph_of(name, n), "degree");
        continue;
      }
      const Graph graph = graph_of(name, n);  // a Graph has no loops or double edges
      EXPECT_TRUE(graph.is_connected() && graph.is_symmetric() && graph.min_degree() == degree &&
                  graph.max_degree() == degree);
    }
}

TEST(Topology, RandomRegularGraphsFollowTheirSeedAndExpand) {
  EXPECT_EQ(graph_of("random_regular:3", 16).edges(), graph_of("random_regular:3:1", 16).edges());
  EXPECT_NE(graph_of("random_regular:3:2", 16).edges(), graph_of("random_regular:3:1", 16).edges());
  // The second eigenvalue of the adjacency matrix tends to 2 sqrt(degree - 1) (Friedman 2008).
  EXPECT_NEAR(spectrum(make_topology("random_regular:4", 1024)).second, (1 + 2 * std::sqrt(3.0)) / 5, 0.01);
  int bipartite = 0;  // 10 of the 70 cubic graphs on six workers; the others are prisms
  for (int seed = 0; seed < 700; ++seed)
    bipartite += spectrum(make_topology(fmt::format("random_regular:3:{}", seed), 6)).smallest < -0.49;
  EXPECT_NEAR(bipartite, 100, 30);
}

TEST(Topology, StaticOnesAreConnectedAndTreesAreTrees) {
  const std::set<std::string> trees = {
      "chain", "star", "binary_tree", "double_binary_trees", "social_network_tree", "social_network_tree:31"};
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      const Topology topology = make_topology(name, n);
      EXPECT_EQ(topology.name, name);
      EXPECT_EQ(topology.workers, n);
      EXPECT_EQ(std::ssize(topology.graphs), topology.lanes * topology.period);
      EXPECT_EQ(topology.lanes, name == "double_binary_trees" ? 2 : 1);
      for (const Graph& graph : topology.graphs) {
        EXPECT_EQ(graph.workers(), n);
        if (name == "exponential_one_peer") continue;
        EXPECT_EQ(topology.period, 1);
        EXPECT_TRUE(graph.is_connected()) << name << " " << n;
        EXPECT_TRUE(name == "exponential" || graph.is_symmetric()) << name << " " << n;
        EXPECT_TRUE(!trees.contains(name) || graph.is_tree()) << name << " " << n;
      }
    }
  }
}

TEST(Topology, SmallSizes) {
  for (const std::string name : {"ring", "chain", "star", "complete", "binary_tree", "exponential"}) {
    EXPECT_TRUE(graph_of(name, 1).edges().empty()) << name;
    EXPECT_EQ(graph_of(name, 2).edges(), (std::vector<Edge>{{0, 1}, {1, 0}})) << name;
  }
}

TEST(Topology, RingChainStarComplete) {
  EXPECT_EQ(graph_of("ring", 4).edges(),
            (std::vector<Edge>{{0, 1}, {0, 3}, {1, 0}, {1, 2}, {2, 1}, {2, 3}, {3, 0}, {3, 2}}));
  EXPECT_EQ(graph_of("chain", 3).edges(), (std::vector<Edge>{{0, 1}, {1, 0}, {1, 2}, {2, 1}}));
  EXPECT_EQ(graph_of("star", 3).edges(), (std::vector<Edge>{{0, 1}, {0, 2}, {1, 0}, {2, 0}}));
  EXPECT_EQ(graph_of("complete", 10).edges().size(), 90u);
  EXPECT_EQ(graph_of("complete", 10).min_degree(), 9);
  EXPECT_EQ(graph_of("chain", 16).diameter(), 15);
}

TEST(Topology, BinaryTreeAsPublished) {
  const std::vector<Edge> pairs = {{0, 1}, {1, 2},  {1, 3},  {2, 4},  {2, 5},  {3, 6},  {3, 7}, {4, 8},
                                   {4, 9}, {5, 10}, {5, 11}, {6, 12}, {6, 13}, {7, 14}, {7, 15}};
  std::set<Edge> edges;
  for (const auto [a, b] : pairs) edges.insert({{a, b}, {b, a}});
  EXPECT_TRUE(std::ranges::equal(graph_of("binary_tree", 16).edges(), edges));
  for (const auto& [n, diameter] : std::vector<std::pair<int, int>>{{8, 4}, {16, 6}, {32, 8}, {64, 10}}) {
    EXPECT_EQ(graph_of("binary_tree", n).diameter(), diameter);
    EXPECT_EQ(graph_of("binary_tree", n).max_degree(), 3);
  }
}

TEST(Topology, DoubleTreesShareTheLoad) {
  for (int n = 8; n <= 64; n *= 2) {
    const Topology trees = make_topology("double_binary_trees", n);
    int with_two = 0, with_four = 0;
    for (int i = 0; i < n; ++i) {
      const size_t degrees = trees.graph(0, 0).out(i).size() + trees.graph(0, 1).out(i).size();
      with_two += degrees == 2;
      with_four += degrees == 4;
      for (const int j : trees.graph(5, 0).out(i)) EXPECT_GE(trees.graph(5, 1).edge_index(n - 1 - i, n - 1 - j), 0);
    }
    EXPECT_EQ(with_two, 2);
    EXPECT_EQ(with_four, n - 2);
  }
}

TEST(Topology, TorusIsTheNearestToASquare) {
  for (const auto& [n, rows] : std::vector<std::pair<int, int>>{{9, 3}, {12, 3}, {16, 4}, {24, 4}, {36, 6}, {40, 5}}) {
    const Graph graph = graph_of("torus", n);
    const int columns = n / rows;
    EXPECT_EQ(graph.min_degree(), 4);
    EXPECT_EQ(graph.max_degree(), 4);
    EXPECT_EQ(graph.diameter(), rows / 2 + columns / 2);
    EXPECT_GE(graph.edge_index(0, 1), 0);
    EXPECT_GE(graph.edge_index(0, columns), 0);
    EXPECT_GE(graph.edge_index(0, columns - 1), 0);
    EXPECT_GE(graph.edge_index(0, n - columns), 0);
  }
}

TEST(Topology, TorusRejectsOtherSizes) {
  EXPECT_REJECTED(make_topology("torus", 5), "a torus of 5 workers does not exist");
  EXPECT_REJECTED(make_topology("torus", 5), "nearest sizes: 9");
  EXPECT_REJECTED(make_topology("torus", 10), "nearest sizes: 9 and 12");
  for (int n = 1; n <= 40; ++n) {
    if (std::ranges::count(names_for(n), "torus") == 0) {
      EXPECT_REJECTED(make_topology("torus", n), "does not exist");
    }
  }
}

TEST(Topology, ExponentialSendsPowersOfTwoAhead) {
  const Graph graph = graph_of("exponential", 12);
  EXPECT_TRUE(std::ranges::equal(graph.out(9), std::vector{1, 5, 10, 11}));
  EXPECT_TRUE(std::ranges::equal(graph.in(0), std::vector{4, 8, 10, 11}));
}

TEST(Topology, OnePeerTakesTheHopsInTurn) {
  for (int n = 2; n <= 40; ++n) {
    const Topology topology = make_topology("exponential_one_peer", n);
    EXPECT_EQ(topology.period, static_cast<int>(std::ceil(std::log2(n)))) << n;
    for (int64_t step = 0; step < 3 * topology.period; ++step) {
      const Graph& graph = topology.graph(step);
      EXPECT_EQ(graph.edges().size(), static_cast<size_t>(n));
      for (int i = 0; i < n; ++i) EXPECT_GE(graph.edge_index(i, (i + (1 << (step % topology.period))) % n), 0);
    }
  }
  const Topology large = make_topology("exponential_one_peer", 16);
  EXPECT_EQ(&large.graph((int64_t{1} << 40) + 3), &large.graphs[3]);
}

TEST(Topology, SocialNetworkAsPublished) {
  const Graph graph = graph_of("social_network", 32);
  EXPECT_EQ(graph.edges().size(), 2u * 89);
  EXPECT_EQ(graph.diameter(), 4);
  EXPECT_EQ(graph.max_degree(), 14);
  // How many events each woman attended, and how many women each event had (Davis et al., 1941).
  const std::vector<size_t> degrees = {8, 7, 8, 7, 4, 4, 4, 3, 4,  4,  4,  6, 7, 8, 5, 2,
                                       2, 2, 3, 3, 6, 4, 8, 8, 10, 14, 12, 5, 4, 6, 3, 3};
  for (int i = 0; i < 32; ++i) EXPECT_EQ(graph.out(i).size(), degrees[i]) << i;
  for (const auto [from, to] : graph.edges()) EXPECT_NE(from < 18, to < 18);
  EXPECT_REJECTED(make_topology("social_network", 16), "the social network has 32 workers, not 16");
}

/// The lexicographically first of all shortest paths, by enumeration.
std::vector<int> first_path(const Graph& graph, const std::vector<std::vector<int>>& hops, int from, int to) {
  if (from == to) return {from};
  std::vector<int> best;
  for (const int next : graph.out(from)) {
    if (hops[next][to] + 1 != hops[from][to]) continue;
    std::vector<int> path = first_path(graph, hops, next, to);
    path.insert(path.begin(), from);
    if (best.empty() || path < best) best = path;
  }
  return best;
}

TEST(Topology, SocialNetworkTreesFollowTheFirstShortestPaths) {
  const Graph graph = graph_of("social_network", 32);
  const auto hops = distances(graph);
  std::set<int> diameters;
  for (int root = 0; root < 32; ++root) {
    std::set<Edge> edges;
    for (int worker = 0; worker < 32; ++worker) {
      const std::vector<int> path = first_path(graph, hops, root, worker);
      for (size_t k = 1; k < path.size(); ++k) edges.insert({{path[k - 1], path[k]}, {path[k], path[k - 1]}});
    }
    const Graph tree = graph_of("social_network_tree:" + std::to_string(root), 32);
    EXPECT_TRUE(std::ranges::equal(tree.edges(), edges)) << root;
    EXPECT_TRUE(tree.is_tree()) << root;
    diameters.insert(*tree.diameter());
  }
  EXPECT_EQ(diameters, (std::set<int>{5, 6, 7}));
  EXPECT_EQ(graph_of("social_network_tree", 32).edges(), graph_of("social_network_tree:0", 32).edges());
}

TEST(Topology, SpanningTreesUseOnlyLinksOfTheirGraph) {
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      const Topology whole = make_topology(name, n);
      if (whole.graphs.size() > 1 || !whole.graph(0).is_symmetric()) continue;
      const Graph tree = graph_of("spanning_tree:" + name, n);
      EXPECT_TRUE(tree.is_tree()) << name << " " << n;
      EXPECT_TRUE(std::ranges::includes(whole.graph(0).edges(), tree.edges())) << name << " " << n;
      EXPECT_LE(*tree.diameter(), 2 * *whole.graph(0).diameter()) << name << " " << n;
    }
  }
  EXPECT_EQ(graph_of("spanning_tree:social_network", 32).edges(), graph_of("social_network_tree", 32).edges());
  EXPECT_TRUE(graph_of("spanning_tree:complete", kMaxWorkers).is_tree());
  EXPECT_EQ(fixed_size("spanning_tree:social_network"), 32);
  EXPECT_EQ(listed_name("Spanning-Tree:Social-Network"), "spanning_tree:social_network");
}

TEST(Topology, SpanningTreesNeedOneConnectedUndirectedGraph) {
  EXPECT_REJECTED(make_topology("spanning_tree", 8), "spanning_tree:GRAPH");
  EXPECT_REJECTED(make_topology("spanning_tree:exponential", 8), "exponential is directed");
  EXPECT_REJECTED(make_topology("spanning_tree:none", 8), "needs a connected graph");
  EXPECT_REJECTED(make_topology("spanning_tree:base", 8), "base consists of 3");
}

TEST(Topology, RejectsBadNames) {
  EXPECT_REJECTED(make_topology("rnig", 4), "unknown topology 'rnig'; did you mean 'ring'?");
  EXPECT_REJECTED(make_topology("", 4), "unknown topology ''");
  EXPECT_REJECTED(make_topology("ring", 0), "1 to 65536 workers, not 0");
  EXPECT_REJECTED(make_topology("ring", -3), "not -3");
  EXPECT_REJECTED(make_topology("ring", 65537), "not 65537");
  EXPECT_REJECTED(make_topology("complete", 65536).graph(0).edges(), "4294901760 edges, more than 16777216");
  EXPECT_REJECTED(make_topology("ring:3", 4), "'ring' takes no argument, as in 'ring:3'");
  EXPECT_REJECTED(make_topology("file", 4), "'file' needs an argument: file:PATH");
  EXPECT_REJECTED(make_topology("file:", 4), "'file:' ends in a colon without an argument");
  EXPECT_REJECTED(make_topology("social_network_tree:", 32), "ends in a colon");
  EXPECT_REJECTED(make_topology("social_network_tree:x", 32), "must be an integer, not 'x'");
  EXPECT_REJECTED(make_topology("social_network_tree:32", 32), "must be in 0..31, not 32");
  EXPECT_REJECTED(make_topology("social_network_tree:-1", 32), "must be in 0..31, not -1");
}

class EdgeListFile : public ::testing::Test {
 protected:
  Graph read(const std::string& text, int workers) {
    std::ofstream(path_, std::ios::binary) << text;
    return make_topology("file:" + path_, workers).graph(0);
  }
  void TearDown() override { std::remove(path_.c_str()); }

  const std::string path_ = ::testing::TempDir() + "skewbench_topology_test.edges";
};

TEST_F(EdgeListFile, RoundTrip) {
  for (const int n : {1, 2, 3, 16, 32, 36}) {
    for (const std::string& name : names_for(n)) {
      const Graph graph = graph_of(name, n);
      if (!graph.is_connected()) continue;
      std::string text = "directed\n";
      for (const auto [from, to] : graph.edges()) text += fmt::format("{} {}\n", from, to);
      EXPECT_EQ(read(text, n).edges(), graph.edges()) << name << " " << n;
      if (!graph.is_symmetric()) continue;
      text.clear();
      for (const auto [from, to] : graph.edges()) text += from < to ? fmt::format("{},{}\n", to, from) : "";
      EXPECT_EQ(read(text, n).edges(), graph.edges()) << name << " " << n;
    }
  }
}

TEST_F(EdgeListFile, BlanksCommasCommentsAndLineEnds) {
  const std::vector<Edge> chain = {{0, 1}, {1, 0}, {1, 2}, {2, 1}};
  EXPECT_EQ(read("# a chain\n\n 0\t1 # first\r\n2 , 1", 3).edges(), chain);
  EXPECT_EQ(read("# then\n directed # that is\n0 1\n1 0\n1 2\n2 1\n", 3).edges(), chain);
}

TEST_F(EdgeListFile, FilesOfOtherPrograms) {
  const auto chain = graph_of("chain", 3).edges();
  for (const char* text : {"\uFEFF0 1\r\n1 2\r\n", "0 1\r1 2\r", "0 1 {}\n1,2,{}\n", "0.0e+00 1.0e+00\n1.0 2.0\n",
                           "0;1;\n;;\n\"1\";\"2\";\n#0;2\n"})
    EXPECT_EQ(read(text, 3).edges(), chain) << text;
  const std::u16string wide = u"\uFEFF0 1\r\n1 2\r\n";
  const std::string utf16(reinterpret_cast<const char*>(wide.data()), 2 * wide.size());
  EXPECT_EQ(read(utf16, 3).edges(), chain);
  EXPECT_REJECTED(read(utf16.substr(2), 3), "contains zero bytes");
  EXPECT_REJECTED(read(utf16 + "x", 3), "as UTF-16");
  EXPECT_REJECTED(read(utf16 + "\x3D\xD8", 3), "as UTF-16");                  // half of a surrogate pair
  const char* const big_endian = "\xFE\xFF\x03\xB1\x20\xAC\xD8\x3D\xDE\x01";  // U+03B1, U+20AC, U+1F601
  EXPECT_REJECTED(read(big_endian, 3), R"('\xCE\xB1\xE2\x82\xAC\xF0\x9F\x98\x81')");
  EXPECT_EQ(read("0 1\r\n1\u00A02\r\n", 3).edges(), chain);
  EXPECT_REJECTED(read("0 1 {'weight': 2}\n", 2), "edge attributes are not supported");
}

TEST_F(EdgeListFile, BadLinesAreNamed) {
  const std::vector<std::string> no_pairs = {"0",    "0 1 2",  "0 x",           "x 0",        "0,,1",  "0.5 1",
                                             "01-2", "0-1",    "99999999999 0", "undirected", "i,j",   "1,",
                                             "1 ,",  "#N/A,1", "#REF!;1",       "0,#N/A",     "\"0,1", "0;1,5"};
  for (const std::string& line : no_pairs) {
    EXPECT_REJECTED(read("0 1\n\n" + line + "\n", 2), "line 3: expected two worker ids, not '" + line + "'");
  }
  EXPECT_REJECTED(read("0 1\ndirected\n", 2), "line 2: expected two worker ids, not 'directed'");
  EXPECT_REJECTED(read("0 1\n1 2\n", 2), "line 2: worker 2 is not in 0..1");
  EXPECT_REJECTED(read("-1 1\n", 2), "line 1: worker -1 is not in 0..1");
  EXPECT_REJECTED(read("# x\n1 1\n", 2), "line 2: worker 1 cannot be its own neighbour");
  EXPECT_REJECTED(read("0 1\n0 1\n", 2), "line 2: '0 1' duplicates line 1; try `skewbench convert topology ");
  EXPECT_REJECTED(read("weighted\n0 1 0.5\n1 0 0.25\n", 2), "line 3: '1 0 0.25' duplicates line 2");
  EXPECT_REJECTED(read("directed\n0 1\n1 0\n0 1\n", 2), "line 4: '0 1' duplicates line 2");
}

TEST_F(EdgeListFile, AllEdgesOrNoneAreListedInBothDirections) {
  EXPECT_EQ(read("0 1\n1 0\n2 1\n1 2\n", 3).edges(), graph_of("chain", 3).edges());
  EXPECT_REJECTED(read("0 1\n1 0\n2 1\n", 3), "has 1 of its 2 edges in both directions");
}

TEST_F(EdgeListFile, WeightsBelongToTheReceiver) {
  // Every edge has its reverse, but with another weight.
  read("directed\nweighted\n0 1 0.5\n1 2 0.5\n2,0,0.5\n1 0 0.125\n2 1 0.125\n0 2 1.25e-1\n", 3);
  const Topology directed = make_topology("file:" + path_, 3);
  EXPECT_EQ(directed.mixing(0).rows[1].worker, (std::vector{0, 1, 2}));
  EXPECT_EQ(directed.mixing(0).rows[1].weight, (std::vector{0.5, 0.375, 0.125}));
  EXPECT_FALSE(spectrum(directed).is_symmetric);
  EXPECT_REJECTED(make_topology("file:" + path_, 3, "lazy"), "has its own mixing weights, so it cannot take 'lazy'");

  read("weighted\n0 1 0.25\n2;1;0,75\n", 3);
  const Topology chain = make_topology("file:" + path_, 3);
  EXPECT_EQ(chain.mixing(0).rows[1].weight, (std::vector{0.25, 0.0, 0.75}));
  EXPECT_EQ(chain.mixing(0).rows[2].weight, (std::vector{0.75, 0.25}));
}

TEST_F(EdgeListFile, WeightsMustBeDoublyStochastic) {
  EXPECT_REJECTED(read("0 1 0.5\n", 2), "a file with mixing weights begins with the line 'weighted'");
  for (const std::string line : {"0 1", "0 1 0.5 1", "0 1 1/2", "0 1 {}"})
    EXPECT_REJECTED(read("weighted\n" + line, 2), "line 2: expected two worker ids and a weight");
  for (const std::string weight : {"0", "-0.5", "1.5", "nan", "inf"})
    EXPECT_REJECTED(read("weighted\n0 1 " + weight, 2),
                    "line 2: a weight must be above 0 and at most 1, not " + weight);
  EXPECT_REJECTED(read("weighted\n0 1 0.5\n1 2 0.75\n", 3), "edges to worker 1 sum to 1.25, which is more than 1");
  EXPECT_REJECTED(read("weighted\ndirected\n0 1 0.5\n1 0 0.50000001\n", 2),
                  "to worker 0 sum to 0.50000001, and of those from it to 0.5");
}

TEST_F(EdgeListFile, AllWorkersMustBeConnected) {
  EXPECT_REJECTED(read("0 1\n", 3), "does not connect all of 3 workers (the highest id in it is 1)");
  EXPECT_REJECTED(read("directed\n0 1\n1 2\n", 3), "does not connect all of 3 workers");
  EXPECT_REJECTED(read("", 2), "does not connect all of 2 workers");
  EXPECT_TRUE(read("", 1).edges().empty());
}

TEST_F(EdgeListFile, MissingAndUnreadable) {
  EXPECT_REJECTED(make_topology("file:" + path_, 3), "cannot open the edge list '" + path_ + "': No such file");
  EXPECT_REJECTED(make_topology("file:" + ::testing::TempDir(), 3), "cannot read the edge list");
}

TEST(Graph, ACompleteGraphIsDescribedWithoutListingItsEdges) {
  const Topology topology = make_topology("complete", kMaxWorkers, "lazy");
  const Graph& graph = topology.graph(0);
  EXPECT_TRUE(graph.is_complete() && graph.is_symmetric() && topology.has_weights());
  EXPECT_EQ(graph.diameter(), 1);
  EXPECT_EQ(graph.max_degree(), kMaxWorkers - 1);
  EXPECT_NEAR(spectrum(topology).gap(), 0.5, 1e-9);
  EXPECT_FALSE(graph.is_listed());
  EXPECT_REJECTED(make_topology("complete", 5, "edge:0.3"), "at most 0.25");
}

}  // namespace skewbench::topology::topology_test
