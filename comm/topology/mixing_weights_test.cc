// Mixing matrices against their definition; spectra against published figures, closed forms,
// each other and the power method.
#include <gtest/gtest.h>

#include <cmath>
#include <fstream>
#include <numbers>
#include <numeric>

#include "base/random.h"
#include "comm/topology/topology.h"
#include "comm/topology/topology_cases.h"

namespace skewbench::topology::mixing_weights_test {

constexpr double kPi = std::numbers::pi;

std::vector<std::vector<double>> dense(const MixingMatrix& matrix) {
  const size_t n = matrix.rows.size();
  std::vector<std::vector<double>> w(n, std::vector<double>(n, 0.0));
  for (size_t i = 0; i < n; ++i) {
    EXPECT_EQ(matrix.rows[i].worker.size(), matrix.rows[i].weight.size());
    for (size_t k = 0; k < matrix.rows[i].worker.size(); ++k) w[i][matrix.rows[i].worker[k]] = matrix.rows[i].weight[k];
  }
  return w;
}

TEST(Mixing, HandMade) {
  // 0 - 1 - 2, 1 - 3: degrees 1, 3, 1, 1.
  const MixingMatrix matrix = mixing_matrix(graph_of("binary_tree", 4));
  EXPECT_EQ(matrix.rows[1].worker, (std::vector{0, 1, 2, 3}));
  EXPECT_EQ(matrix.rows[1].weight, (std::vector{.25, .25, .25, .25}));
  EXPECT_EQ(matrix.rows[2].worker, (std::vector{1, 2}));
  EXPECT_EQ(matrix.rows[2].weight, (std::vector{.25, .75}));
}

TEST(BaseGraph, OnePeriodIsTheExactMeanOfAnyNumberOfWorkers) {
  for (int k = 1; k <= 4; ++k)
    for (int n = 1; n <= 99; ++n) {
      const Topology topology = make_topology("base:" + std::to_string(k + 1), n);
      SCOPED_TRACE(topology.name + " " + std::to_string(n));
      ASSERT_LE(topology.period, 2 * std::log(n) / std::log(k + 1) + 2);
      auto product = dense(mixing_matrix(Graph(n, {})));
      for (int phase = 0; phase < topology.period; ++phase) {
        ASSERT_LE(topology.graph(phase).max_degree(), k);
        const auto w = dense(topology.mixing(phase)), before = product;
        for (int i = 0; i < n; ++i) {
          ASSERT_NEAR(std::accumulate(w[i].begin(), w[i].end(), 0.0), 1, 1e-15);
          const std::vector<int>& senders = topology.mixing(phase).rows[i].worker;
          ASSERT_TRUE(std::ranges::is_sorted(senders));
          product[i].assign(n, 0);
          for (const int j : senders) {
            ASSERT_TRUE(w[i][j] > 0 && w[i][j] == w[j][i]);  // so columns sum to 1 as well
            ASSERT_TRUE(i == j || topology.graph(phase).edge_index(j, i) >= 0);
            for (int column = 0; column < n; ++column) product[i][column] += w[i][j] * before[j][column];
          }
        }
      }
      for (const auto& row : product)
        for (const double entry : row) ASSERT_NEAR(entry, 1.0 / n, 1e-15);
      ASSERT_NEAR(spectrum(topology).gap(), 1, 1e-12);
    }
}

TEST(BaseGraph, SmallCasesAndRejections) {
  const Topology five = make_topology("base", 5);
  EXPECT_EQ(five.period, 5);
  EXPECT_EQ(five.graph(2).edges(), (std::vector<Edge>{{0, 1}, {1, 0}, {3, 4}, {4, 3}}));
  EXPECT_EQ(dense(five.mixing(2))[3][4], 0.8);
  EXPECT_EQ(make_topology("base", 6).period, 4);  // the simple graph needs 5
  EXPECT_EQ(make_topology("base", 16).period, 4);
  EXPECT_EQ(graph_of("base:99999999999", 7).edges(), graph_of("complete", 7).edges());
  EXPECT_REJECTED(make_topology("base:1", 5), "at least 2, not 1");
  EXPECT_REJECTED(make_topology("base:5000", 5000), "edges per step");
  EXPECT_REJECTED(make_topology("base", 5, "lazy"), "its own mixing weights");
}

TEST(Mixing, DoublyStochasticOnEveryTopology) {
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      for (const std::string rule : {"metropolis", "lazy", "max_degree", "edge:0.025"}) {
        const Topology topology = make_topology(name, n, rule);
        topology.mixing(0);
        ASSERT_EQ(topology.weights.size(), topology.graphs.size());
        for (size_t k = 0; k < topology.graphs.size(); ++k) {
          const Graph& graph = topology.graphs[k];
          const auto w = dense(topology.weights[k]);
          const std::string what = name + " " + std::to_string(n) + " " + rule;
          for (int i = 0; i < n; ++i) {
            double row = 0, column = 0;
            for (int j = 0; j < n; ++j) {
              row += w[i][j];
              column += w[j][i];
              if (i == j)
                EXPECT_GE(w[i][j], 0) << what;
              else
                EXPECT_EQ(w[i][j] > 0, graph.edge_index(j, i) >= 0) << what;
              EXPECT_TRUE(!graph.is_symmetric() || w[i][j] == w[j][i]) << what;
            }
            EXPECT_NEAR(row, 1, 1e-15 * n) << what;
            EXPECT_NEAR(column, 1, 1e-15 * n) << what;
          }
        }
      }
    }
  }
}

TEST(Mixing, RulesByHand) {
  const auto weights = [](const std::string& rule) {
    return make_topology("binary_tree", 4, rule).mixing(0).rows[2].weight;
  };  // 1 - 2
  EXPECT_EQ(weights("lazy"), (std::vector{.125, .875}));
  EXPECT_EQ(weights("max_degree"), (std::vector{1. / 3, 1 - 1. / 3}));
  EXPECT_EQ(weights("edge:0.2"), (std::vector{.2, .8}));
  EXPECT_EQ(make_topology("ring", 5, "max_degree").mixing(0).rows[0].weight, (std::vector{0., .5, .5}));
  EXPECT_EQ(make_topology("complete", 50, "max_degree").mixing(0).rows[0].weight[0], 0);  // 49 times 1/49 is not 1
}

TEST(Mixing, RejectsInvalidRules) {
  EXPECT_REJECTED(make_topology("ring", 4, "metropols"),
                  "unknown mixing weights 'metropols'; did you mean 'metropolis'?");
  EXPECT_REJECTED(make_topology("ring", 4, "lazy:2"), "'lazy:2' are written lazy");
  EXPECT_REJECTED(make_topology("ring", 4, "edge"), "'edge' are written edge:W");
  EXPECT_REJECTED(make_topology("ring", 4, "edge:0"), "positive, not 0");
  EXPECT_REJECTED(make_topology("ring", 4, "edge:x"), "weight of an edge");
  EXPECT_REJECTED(make_topology("star", 5, "edge:0.3"),
                  "worker 0 would keep -0.2 of its own vector: it has 4 neighbours, so at most 0.25");
}

TEST(Mixing, RejectsDirectedGraphsOfUnequalDegree) {
  const Graph unbalanced(3, {{0, 1}, {1, 2}, {2, 0}, {0, 2}});
  EXPECT_REJECTED(mixing_matrix(unbalanced), "worker 0 has 1 senders and 2 receivers");
  const Graph balanced(4, {{0, 1}, {1, 2}, {2, 0}, {0, 3}, {3, 0}});
  EXPECT_REJECTED(mixing_matrix(balanced), "worker 1 has 1 senders and 1 receivers");

  // The topology is valid because push-sum can use it. Only a request for its weights throws.
  const std::string path = ::testing::TempDir() + "mixing_test_unbalanced.txt";
  std::ofstream(path) << "directed\n0 1\n1 2\n2 0\n0 2\n";
  const Topology topology = make_topology("file:" + path, 3);
  EXPECT_FALSE(topology.has_weights());
  EXPECT_REJECTED(topology.mixing(0), "worker 0 has 1 senders and 2 receivers");
  EXPECT_REJECTED(spectrum(topology), "worker 0 has 1 senders and 2 receivers");
}

/// Relabels the workers at random, so that no closed form applies.
Topology renamed(Topology topology) {
  const auto names = permutation(topology.workers, Random(1, 0, 0, Purpose::probe));
  topology.name = "renamed";
  topology.weights.clear();
  for (Graph& graph : topology.graphs) {
    std::vector<Edge> edges;
    for (const auto [from, to] : graph.edges())
      edges.push_back({static_cast<int>(names[from]), static_cast<int>(names[to])});
    graph = Graph(topology.workers, edges);
    topology.weights.push_back(mixing_matrix(graph));
  }
  return topology;
}

TEST(Spectrum, OnePeerAveragesExactlyInOnePeriodOfAPowerOfTwo) {
  for (int n = 2; n <= 64; n *= 2) {
    const Topology topology = make_topology("exponential_one_peer", n);
    EXPECT_NEAR(spectrum(topology).second, 0, 1e-14) << n;
    EXPECT_NEAR(spectrum(renamed(topology)).second, 0, 1e-14) << n;
  }
  EXPECT_REJECTED(spectrum(std::vector{mixing_matrix(graph_of("ring", 4)), mixing_matrix(graph_of("ring", 5))}),
                  "steps of 4 and 5 workers");
}

TEST(Spectrum, PublishedGaps) {
  const auto gap = [](const std::string& name, int n) { return spectrum(mixing_matrix(graph_of(name, n))).gap(); };
  EXPECT_NEAR(gap("ring", 16), .0507, 5e-5);
  EXPECT_NEAR(gap("ring", 32), .0128, 5e-5);
  EXPECT_NEAR(gap("chain", 16), .0128, 5e-5);
  EXPECT_NEAR(gap("binary_tree", 16), .0242, 5e-5);
  EXPECT_NEAR(gap("binary_tree", 32), .0101, 5e-5);

  const Spectrum social = spectrum(mixing_matrix(graph_of("social_network", 32)));
  EXPECT_TRUE(social.is_symmetric);
  EXPECT_NEAR(social.second, .9179, 5e-5);
  EXPECT_NEAR(social.smallest, -.4343, 5e-5);
  EXPECT_NEAR(social.gap(), .0821, 5e-5);
  EXPECT_NEAR(spectrum(make_topology("social_network", 32, "max_degree")).gap(), .0903, 5e-5);  // ChocoSGD's
  EXPECT_NEAR(spectrum(make_topology("social_network", 32, "lazy")).smallest, (1 - .4343) / 2, 5e-5);

  const auto smallest = [](const std::string& name, int n) {
    return spectrum(mixing_matrix(graph_of(name, n))).smallest;
  };
  for (const int n : {4, 16, 32}) EXPECT_NEAR(smallest("ring", n), -1.0 / 3, 1e-12);
  EXPECT_NEAR(smallest("binary_tree", 32), -.348, 5e-4);
  EXPECT_NEAR(smallest("binary_tree", 16), -.298, 5e-4);
  EXPECT_NEAR(smallest("chain", 16), -.321, 5e-4);
  EXPECT_NEAR(smallest("star", 16), 0, 1e-12);
}

TEST(Spectrum, ClosedFormsOfSymmetricGraphs) {
  for (int n = 3; n <= 40; ++n) {
    const Spectrum ring = spectrum(mixing_matrix(graph_of("ring", n)));
    EXPECT_NEAR(ring.second, (1 + 2 * std::cos(2 * kPi / n)) / 3, 1e-12) << n;
    EXPECT_NEAR(ring.smallest, (1 + 2 * std::cos(2 * kPi * (n / 2) / n)) / 3, 1e-12) << n;

    const Spectrum chain = spectrum(mixing_matrix(graph_of("chain", n)));
    EXPECT_NEAR(chain.second, (1 + 2 * std::cos(kPi / n)) / 3, 1e-12) << n;
    EXPECT_NEAR(chain.smallest, (1 + 2 * std::cos(kPi * (n - 1) / n)) / 3, 1e-12) << n;

    const Spectrum star = spectrum(mixing_matrix(graph_of("star", n)));
    EXPECT_NEAR(star.second, 1 - 1.0 / n, 1e-12) << n;

    const Spectrum complete = spectrum(mixing_matrix(graph_of("complete", n)));
    EXPECT_NEAR(complete.second, 0, 1e-12) << n;
    EXPECT_NEAR(complete.smallest, 0, 1e-12) << n;
  }
  const Spectrum torus = spectrum(mixing_matrix(graph_of("torus", 40)));  // 5 x 8
  EXPECT_NEAR(torus.second, (3 + 2 * std::cos(2 * kPi / 8)) / 5, 1e-12);
  EXPECT_NEAR(torus.smallest, (1 + 2 * std::cos(4 * kPi / 5) - 2) / 5, 1e-12);
}

TEST(Spectrum, DirectedGraphsBySingularValues) {
  for (int n = 4; n <= 40; ++n) {
    const Spectrum hop = spectrum(mixing_matrix(make_topology("exponential_one_peer", n).graph(0)));
    EXPECT_FALSE(hop.is_symmetric);
    EXPECT_TRUE(std::isnan(hop.smallest));
    EXPECT_NEAR(hop.second, std::cos(kPi / n), 1e-12) << n;
  }
  // Exact for even n: 1 - 2 / (1 + ceil(log2 n)) (Ying et al., "Exponential Graph is Provably Efficient for
  // Decentralized Deep Training", 2021).
  for (const int n : {6, 10, 12, 16, 22, 32, 40}) {
    const double d = std::ceil(std::log2(n));
    EXPECT_NEAR(spectrum(mixing_matrix(graph_of("exponential", n))).second, (d - 1) / (d + 1), 1e-12) << n;
  }
}

TEST(Spectrum, EigenvaluesCountWithTheirMultiplicity) {
  const Graph two_parts(4, {{0, 1}, {1, 0}, {2, 3}, {3, 2}});
  EXPECT_NEAR(spectrum(mixing_matrix(two_parts)).second, 1, 1e-14);
  EXPECT_NEAR(spectrum(mixing_matrix(Graph(3, {}))).second, 1, 1e-14);
  EXPECT_EQ(spectrum(mixing_matrix(Graph(1, {}))).gap(), 1);
}

TEST(Spectrum, ClosedFormsAgreeWithTheSparseMethod) {
  for (const std::string name : {"ring", "chain", "torus", "exponential", "exponential_one_peer"}) {
    for (const int n : {9, 16, 40, 1000, 2000}) {
      if (name == "torus" && n == 2000) continue;
      const Topology topology = make_topology(name, n);
      const Spectrum closed = spectrum(topology), sparse = spectrum(renamed(topology));
      EXPECT_EQ(closed.multiplications, 0) << name << " " << n;
      EXPECT_GT(sparse.multiplications, 0) << name << " " << n;
      EXPECT_NEAR(sparse.gap(), closed.gap(), 1e-7 * closed.gap()) << name << " " << n;
      if (closed.is_symmetric) {
        EXPECT_NEAR(sparse.smallest, closed.smallest, 1e-7) << name << " " << n;
      }
    }
  }
}

/// Repeated mixing shrinks a zero-mean vector by lambda_2 per step. This checks the eigenvalue solver independently.
TEST(Spectrum, IsTheRateAtWhichDifferencesVanish) {
  for (const std::string name : {"binary_tree", "social_network", "torus", "double_binary_trees"}) {
    const auto w = dense(mixing_matrix(graph_of(name, 32)));
    std::vector<double> x(32);
    for (int i = 0; i < 32; ++i) x[i] = std::sin(i * i + 1.0);
    double rate = 0;
    for (int step = 0; step < 6000; ++step) {
      const double mean = std::accumulate(x.begin(), x.end(), 0.0) / 32;
      std::vector<double> mixed(32, 0.0);
      for (int i = 0; i < 32; ++i) {
        for (int j = 0; j < 32; ++j) mixed[i] += w[i][j] * (x[j] - mean);
      }
      const double before = std::sqrt(std::inner_product(x.begin(), x.end(), x.begin(), 0.0));
      const double after = std::sqrt(std::inner_product(mixed.begin(), mixed.end(), mixed.begin(), 0.0));
      rate = after / before;
      for (int i = 0; i < 32; ++i) x[i] = mixed[i] / after;
    }
    EXPECT_NEAR(rate, spectrum(mixing_matrix(graph_of(name, 32))).second, 1e-9) << name;
  }
}

/// Every run computes the spectrum at start-up. A dense method would need 10^12 multiplications here.
TEST(Spectrum, ScalesToLargeGraphs) {
  const double ring = spectrum(mixing_matrix(graph_of("ring", 65536))).gap();
  EXPECT_NEAR(ring, 4.0 / 3 * std::pow(std::sin(kPi / 65536), 2), 1e-6 * ring);
  const Spectrum tree = spectrum(mixing_matrix(graph_of("binary_tree", 10000)));
  EXPECT_NEAR(tree.gap(), 2.4625e-5, 5e-10);
  EXPECT_LT(tree.multiplications, 20'000'000);

  const Spectrum unresolved = spectrum(mixing_matrix(renamed(make_topology("ring", 65536)).graph(0)));
  EXPECT_TRUE(std::isnan(unresolved.gap()));
  EXPECT_LE(unresolved.multiplications, 200'000'000);
}

}  // namespace skewbench::topology::mixing_weights_test
