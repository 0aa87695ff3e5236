// Tests the cost model against explicit graphs and hand-computed values.
#include "comm/topology/plan.h"

#include <gtest/gtest.h>

#include <cmath>
#include <cstdio>
#include <functional>
#include <numbers>
#include <numeric>

#include "comm/topology/plan_table.h"
#include "comm/topology/timing.h"
#include "comm/topology/topology_cases.h"

namespace skewbench::topology::plan_test {

constexpr Link kLink{25e-6, 10e9};
constexpr double kBytes = 40e6;

TEST(Plan, SpectraWithoutEdgesAreThoseOfTheGraphs) {
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      const CompactTopology compact = make_compact_topology(name, n);
      for (const std::string rule : {"metropolis", "lazy", "max_degree", "edge:0.025"}) {
        const Topology topology = make_topology(name, n, rule);
        if (topology.lanes > 1) continue;
        const Spectrum planned = spectrum(compact, rule), listed = spectrum(topology);
        const std::string what = name + " " + std::to_string(n) + " " + rule;
        EXPECT_EQ(planned.is_symmetric, listed.is_symmetric) << what;
        EXPECT_NEAR(planned.second, listed.second, 1e-12) << what;
        EXPECT_NEAR(listed.is_symmetric ? planned.smallest : 0, listed.is_symmetric ? listed.smallest : 0, 1e-12)
            << what;
      }
    }
  }
}

TEST(Plan, LoadsAndDiametersAreThoseOfTheGraphs) {
  for (int n = 1; n <= 40; ++n) {
    for (const std::string& name : names_for(n)) {
      const Topology topology = make_topology(name, n);
      double edges = 0;
      int diameter = 0;
      bool is_tree = true;
      for (const Graph& graph : topology.graphs) {
        edges += static_cast<double>(graph.edges().size()) / topology.period;
        is_tree &= graph.is_tree();
        diameter = std::max(diameter, graph.diameter().value());
      }
      const CompactTopology compact = make_compact_topology(name, n);
      const std::vector<double> sent = bytes_sent(compact, kBytes);
      EXPECT_NEAR(std::reduce(sent.begin(), sent.end()) / std::ssize(sent), edges / topology.lanes / n * kBytes, 1e-3)
          << name << " " << n;
      const double simulated = step_seconds(Network(kLink), topology, kBytes, 0),
                   planned = exchange_seconds(compact, kBytes, kLink);
      if (name.starts_with("base"))
        EXPECT_GE(planned, simulated - 1e-12) << name << " " << n;
      else
        EXPECT_NEAR(planned, simulated, 1e-12) << name << " " << n;
      const bool is_compact_tree = n > 2 ? is_tree : std::holds_alternative<Graph>(compact.graphs[0]);
      EXPECT_EQ(tree_diameter(compact), is_compact_tree ? std::optional(diameter) : std::nullopt) << name << " " << n;
    }
  }
}

TEST(Plan, LinesByHand) {
  // Two messages of 4 ms share the uplink, and their latencies of 25 us overlap.
  // lambda_2 = (1 + 2 cos(2 pi / 16)) / 3 = 0.949253, ln 0.01 / ln lambda_2 = 88.4.
  const CompactTopology ring = make_compact_topology("ring", 16);
  EXPECT_NEAR(exchange_seconds(ring, kBytes, kLink), 8.025e-3, 1e-12);
  EXPECT_EQ(gossip_steps(spectrum(ring, "metropolis"), 1, 0.01), 89);
  // 0 - 1 - {2, 3}
  EXPECT_EQ(bytes_sent(make_compact_topology("binary_tree", 4), kBytes), (std::vector{40e6, 120e6, 40e6, 40e6}));
}

TEST(Plan, ConsensusInWholePeriodsOrNever) {
  // Exact after one period.
  EXPECT_EQ(gossip_steps(spectrum(make_compact_topology("exponential_one_peer", 16), "metropolis"), 4, 0.01), 4);
  EXPECT_EQ(gossip_steps(spectrum(make_compact_topology("complete", 50), "metropolis"), 1, 1e-6), 1);
  // Even and odd workers swap.
  EXPECT_TRUE(std::isinf(gossip_steps(spectrum(make_compact_topology("ring", 16), "max_degree"), 1, 0.01)));
  EXPECT_TRUE(std::isnan(gossip_steps({true, 0.5, std::nan("")}, 1, 0.01)));
  EXPECT_TRUE(std::isnan(gossip_steps({true, std::nan(""), 0}, 1, 0.01)));
}

TEST(Plan, AveragesOverThePhasesOfABaseGraph) {
  const CompactTopology base = make_compact_topology("base", 3);  // the pairs 0 1, then 1 2, then 0 1
  EXPECT_DOUBLE_EQ(bytes_sent(base, kBytes).at(0), kBytes * 2 / 3);
  EXPECT_DOUBLE_EQ(bytes_sent(base, kBytes).at(2), kBytes / 3.);
  EXPECT_EQ(gossip_steps(spectrum(base, "metropolis"), 3, 1e-9), 3);
}

TEST(Plan, AMillionWorkersWithoutTheirEdges) {
  constexpr int n = 1'000'000;
  EXPECT_EQ(bytes_sent(make_compact_topology("complete", n), kBytes).at(0), (n - 1) * kBytes);
  EXPECT_NEAR(spectrum(make_compact_topology("complete", n), "metropolis").gap(), 1, 1e-9);
  EXPECT_NEAR(spectrum(make_compact_topology("exponential", n), "metropolis").gap(), 2.0 / 21, 1e-9);  // 20 hops
  const double ring = spectrum(make_compact_topology("ring", n), "metropolis").gap();
  EXPECT_NEAR(ring, 4.0 / 3 * std::pow(std::sin(std::numbers::pi / n), 2), 1e-4 * ring);
  EXPECT_EQ(tree_diameter(make_compact_topology("binary_tree", n)), 38);
}

std::string printed(const std::function<void()>& print) {
  ::testing::internal::CaptureStdout();
  print();
  std::fflush(stdout);
  return ::testing::internal::GetCapturedStdout();
}

TEST(Plan, TheTableNeedsItsLinks) {
  PlanOptions options{.workers = 16, .latency = "25us", .bandwidth = "10GB/s", .model = "40MB"};
  const std::string table = printed([&] { print_plans("", options); });
  EXPECT_NE(table.find("\nring                  80.0 MB  80.0 MB   8.03 ms        89     714 ms    0.05075\n"),
            std::string::npos)
      << table;
  EXPECT_NE(table.find("\nstar                  75.0 MB   600 MB   60.0 ms         2     120 ms          2\n"),
            std::string::npos)
      << table;
  options.bandwidth = "";
  options.latency = "";
  EXPECT_REJECTED(print_plans("", options), "missing options; add, for example, --latency 25us --bandwidth 10GB/s");
  EXPECT_REJECTED(print_plans("", {}), "--workers 16 --latency 25us --bandwidth 10GB/s --model 40MB");
  options.latency = "1s";
  options.bandwidth = "1B/s";
  EXPECT_REJECTED(print_plans("rnig", options), "did you mean 'ring'");
}

}  // namespace skewbench::topology::plan_test
