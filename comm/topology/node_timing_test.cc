// Tests networks of nodes against values by hand: their files, the placement of workers, bytes and times.
#include "comm/topology/node_timing.h"

#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

#include "comm/topology/all_reduce_traffic.h"
#include "comm/topology/comm_trace.h"
#include "comm/topology/topology_cases.h"

namespace skewbench::topology::node_timing_test {

using Kind = Route::Kind;
using Numbers = std::vector<int>;

const char* const kHeader = "from,to,latency,bandwidth,ranks\n";

std::string file_with(const std::string& text) {
  std::string path = ::testing::TempDir() + "node_timing_test.csv";
  std::ofstream(path) << text;
  return path;
}

/// Links have 1 s and 100 B/s within a node, and 5 s and 10 B/s between nodes.
Network nodes(int count, int ranks, int workers, const std::string& more_rows = "") {
  std::string text = fmt::format("{}*,*,,,{}\n{}", kHeader, ranks, more_rows);
  for (int a = 0; a < count; ++a)
    for (int b = a; b < count; ++b) text += fmt::format("n{},n{},{}\n", a, b, a == b ? "1s,100B/s" : "5s,10B/s");
  return make_network(file_with(text), workers);
}

double one_round(const Network& network, const std::string& sends) {
  std::istringstream text(
      fmt::format("timetable {} 4\nstep\n{}round\ncycle 0\n", network.node_of_workers().size(), sends));
  return CommTrace(text).replay(network, {}, {1})[0];
}

TEST(Nodes, WorkersFillTheFewestNodesInBlocks) {
  EXPECT_EQ(nodes(3, 4, 8).node_of_workers(), (Numbers{0, 0, 0, 0, 1, 1, 1, 1}));
  EXPECT_EQ(nodes(3, 4, 6).node_of_workers(), (Numbers{0, 0, 0, 1, 1, 1}));
  EXPECT_EQ(nodes(2, 2, 7).node_of_workers(), (Numbers{0, 0, 0, 0, 1, 1, 1}));
  EXPECT_EQ(nodes(3, 2, 5, "n0,*,,,1\n").node_of_workers(), (Numbers{0, 1, 1, 2, 2}));
  EXPECT_EQ(ranks_on_nodes({4, 4, 4}, 10), (Numbers{4, 4, 2}));
  EXPECT_EQ(make_network("gpu_nodes", 4096).nodes(), 1024);
}

TEST(Nodes, NeighboursShareANodeAndSendTheVectorsOfARealJob) {
  const Network network = nodes(4, 8, 32);
  for (const auto& [name, vectors] :
       {std::pair{"ring", 2}, {"social_network", 13}, {"exponential", 15}, {"torus", 9}, {"complete", 24}}) {
    const Topology topology = make_topology(name, 32);
    const Network placed = network.placed_for(topology, Copies::per_host);
    NodeRound round(placed);
    for (int from = 0; from < 32; ++from) {
      std::vector<Outgoing> messages;
      for (const int to : topology.graph(0).out(from)) messages.push_back({to, 1, !messages.empty()});
      round.count(from, messages);
    }
    EXPECT_EQ(round.loads().busiest_node_bytes(), vectors) << name;
  }
  const Network tree = nodes(2, 4, 8).placed_for(make_topology("binary_tree", 8), Copies::per_edge);
  EXPECT_EQ(tree.node_of_workers(), (Numbers{0, 0, 1, 0, 1, 1, 0, 1}));
}

TEST(Nodes, WorkersShareTheUplinkAndTheDownlink) {
  const Network network = nodes(3, 2, 6);
  EXPECT_EQ(one_round(network, "send 0 2 100\n"), 5 + 10);
  EXPECT_EQ(one_round(network, "send 0 2 100\nsend 1 4 100\n"), 5 + 20);
  EXPECT_EQ(one_round(network, "send 0 4 100\nsend 2 5 100\n"), 5 + 20);
  EXPECT_EQ(one_round(network, "send 0 2 100\nsend 3 1 100\n"), 5 + 10);
}

TEST(Nodes, TrafficWithinANodeUsesNoUplink) {
  const Network network = nodes(2, 4, 8, "n0,*,,1B/s\n*,n0,,1B/s\n");
  EXPECT_EQ(one_round(network, "send 0 1 100\nsend 2 3 100\n"), 1 + 1);
  EXPECT_EQ(one_round(network, "send 0 1 100 2 100 3 100\n"), 1 + 3);
  EXPECT_DOUBLE_EQ(step_seconds(nodes(1, 4, 4, "n0,*,,1B/s\n"), make_topology("ring", 4), 100, 0), 1 + 2);
}

TEST(Nodes, AVectorCrossesOnceAndIsForwarded) {
  const Network network = nodes(2, 3, 6);
  EXPECT_EQ(one_round(network, "send 0 3 100 4 100 5 100\n"), (5 + 10) + (1 + 2));
  EXPECT_EQ(one_round(network, "send 0 3 100 | 4 100 | 5 100\n"), 5 + 30);
}

TEST(Nodes, GroupsTakeThreeRounds) {
  const Topology topology = make_grouped_topology("ring", 16, 4);
  EXPECT_DOUBLE_EQ(step_seconds(nodes(4, 4, 16), topology, 100, 7), 7 + (1 + 3) + (5 + 20) + (1 + 3));
}

TEST(Nodes, RoutesOfAMeanByHand) {
  const Network network = nodes(2, 2, 4);
  const auto seconds = [&](const Route& route, Collective collective = Collective::mean) {
    return time_collective(network, 4, collective, 400, route).seconds;
  };
  EXPECT_DOUBLE_EQ(seconds({Kind::ring}), 5 + 6 * 10);
  EXPECT_DOUBLE_EQ(seconds({Kind::tree}), 2 * (5 + 10) + 2 * (5 + 40));
  EXPECT_DOUBLE_EQ(seconds({Kind::hub, 0}), 2 * (5 + 80));
  EXPECT_DOUBLE_EQ(seconds({Kind::direct}), 2 * (5 + 40));
  // Each slice of the result crosses once. Every worker then forwards one, and sends its own, within its node.
  EXPECT_DOUBLE_EQ(seconds({}, Collective::encoded_mean), (5 + 40) + (5 + 20) + (1 + 2));
}

TEST(Nodes, TheDirectRouteIsHierarchicalWhereTheDriversIs) {
  constexpr double kBytes = 4 << 20, kChunk = kBytes / 4 / 10;
  const Network network = nodes(4, 4, 16);
  const NodeCost cost = cost_on_nodes(network, Collective::mean, kBytes, {Kind::direct});
  // Chunk 2 waits for two others, crosses three links, returns to node 2, and goes to the three other nodes.
  const double within = 1 + 3 * kBytes / 4 / 100, between = 2 * kChunk + 4 * (5 + kChunk) + (5 + 3 * kChunk);
  EXPECT_NEAR(cost.seconds, 2 * within + between, 1e-6);
  for (const int ranks : {1, 2, 4})
    for (const int64_t floats : {256, 1 << 20}) {
      const Network shared = nodes(4, ranks, 16);
      EXPECT_EQ(
          cost_on_nodes(shared, Collective::mean, 4. * static_cast<double>(floats), {Kind::direct}).busiest_node_bytes,
          plain_host_bytes(shared.rank_placement(), shared.node_of_ranks(), floats, 4, /*on_device=*/false));
    }
}

TEST(Nodes, WrittenLinksReadBack) {
  const std::string text = links_text(nodes(3, 4, 10, "n1,*,,7B/s\n"), 10);
  const Network copy = make_network(file_with(text), 10);
  EXPECT_EQ(copy.node_of_workers(), (Numbers{0, 0, 0, 0, 1, 1, 1, 1, 2, 2}));
  EXPECT_EQ(copy.uplink(5), 7);
  EXPECT_EQ(copy.link(8, 9).bandwidth, 100);
  EXPECT_EQ(copy.link(7, 8).latency, 5);
}

TEST(Nodes, TheWorkersOfOneRankNeedNoLink) {
  const Network network = make_network(file_with(std::string(kHeader) + "a,b,5s,10B/s\n*,*,,,1\n"), 4);
  EXPECT_EQ(one_round(network, "send 0 1 100\n"), 0);
  EXPECT_EQ(one_round(make_network(file_with(links_text(network, 4)), 4), "send 0 1 100\nsend 1 2 100\n"), 5 + 10);
}

TEST(Nodes, AFileNamesItsNodesWithoutWorkers) {
  const std::string path = file_with(std::string(kHeader) + "a,a,1s,1B/s\na,b,5s,10B/s\n*,*,,,4\n");
  EXPECT_EQ(size_of_file(path).workers, 8);
  EXPECT_EQ(unused_sites_warning(path, 5), "");
  EXPECT_EQ(unused_sites_warning(path, 4), "only 1 of the 2 sites of node_timing_test.csv have a worker (unused: b)");
}

TEST(Nodes, RejectsInvalidMarks) {
  for (const auto& [rows, expected] : std::vector<std::pair<std::string, std::string>>{
           {"a,b,1ms,1Gbit/s,4", "line 2: the ranks of a node belong in the row 'a,*'"},
           {"a,*,,,0", "a whole number from 1 to 65536, not 0"},
           {"a,*,,,2.5", "not 2.5"},
           {"*,*,,1Gbit/s,2", "gives only the ranks"},
           {"a,*,,,2\na,*,,,2", "line 3: a,* has a row already"},
           {"a,b,1ms,1Gbit/s\na,*,,,2", "gives no ranks for b"},
           {"a,b,1ms,1Gbit/s\n*,*,,,2", "has no row for a,a, which joins the ranks of that node"},
           {"a,b,1ms,1Gbit/s\nb,c,1ms,1Gbit/s\n*,*,,,1", "has no row for a,c, which joins these two nodes"},
           {"*,*,,,2", "lists no link"}}) {
    const std::string path = file_with(kHeader + rows);
    EXPECT_REJECTED(make_network(path, 4), expected);
  }
}

TEST(Nodes, OtherNetworksHaveTheTimesOfVersion3) {
  for (const auto& [name, seconds] : std::vector<std::pair<std::string, double>>{{"data_centre", 0.03781},
                                                                                 {"ethernet", 1.3051},
                                                                                 {"gaia", 0.5065503637795291},
                                                                                 {"regions", 0.504903117203919},
                                                                                 {"edge", 256.21624999999773}})
    EXPECT_NEAR(step_seconds(make_network(name, 24), make_topology("torus", 24), 40e6, 0.025), seconds, 1e-12 * seconds)
        << name;
}

}  // namespace skewbench::topology::node_timing_test
