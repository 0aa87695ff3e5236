// Tests the search for an order of the ranks. The loads are counted again here, from the order alone.
#include "comm/topology/rank_order.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <numeric>
#include <set>

namespace skewbench::topology::rank_order_test {

/// Returns `count` numbers that fill `parts` in turn: 0 0 1 1.
std::vector<int> in_blocks(int count, int parts) {
  std::vector<int> part_of;
  for (int i = 0; i < count; ++i) part_of.push_back(i * parts / count);
  return part_of;
}

std::vector<int> round_robin(int count, int parts) {
  std::vector<int> part_of;
  for (int i = 0; i < count; ++i) part_of.push_back(i % parts);
  return part_of;
}

/// Counts the vectors that the busiest host sends on a fixed graph.
int busiest(const Topology& topology, const Traffic& traffic, const std::vector<int>& hosts,
            const std::vector<int>& ranks) {
  std::map<int, std::set<Edge>> sent;  // by host: the sender, and the receiving worker, rank or host
  for (const auto& [from, to] : topology.graph(0).edges()) {
    const int sender = ranks[traffic.position_of[from]], receiver = ranks[traffic.position_of[to]];
    const std::map<Copies, int> destination = {
        {Copies::per_edge, to}, {Copies::per_rank, receiver}, {Copies::per_host, hosts[receiver]}};
    if (hosts[sender] != hosts[receiver]) sent[hosts[sender]].insert({from, destination.at(traffic.copies)});
  }
  int most = 0;
  for (const auto& [host, messages] : sent) most = std::max(most, static_cast<int>(messages.size()));
  return most;
}

/// Expects a valid order with the loads that it states, and returns it.
RankOrder checked_order(const std::string& name, int workers, const std::vector<int>& hosts,
                        Copies copies = Copies::per_rank) {
  const Topology topology = make_topology(name, workers);
  const Traffic traffic{in_blocks(workers, static_cast<int>(hosts.size())), copies};
  const RankOrder order = choose_rank_order(topology, traffic, hosts);
  std::vector<int> unchanged(hosts.size());
  std::iota(unchanged.begin(), unchanged.end(), 0);
  if (!std::ranges::is_permutation(order.ranks, unchanged)) {
    ADD_FAILURE() << name << " has no new order";
    return order;
  }
  EXPECT_EQ(order.ranks[0], 0) << name;
  std::map<int, std::vector<int>> ranks_on;
  for (const int rank : order.ranks) ranks_on[hosts[rank]].push_back(rank);
  for (const auto& [host, ranks] : ranks_on) EXPECT_TRUE(std::ranges::is_sorted(ranks)) << "a rank changes its GPU";
  EXPECT_EQ(order.vectors_before, busiest(topology, traffic, hosts, unchanged)) << name;
  EXPECT_EQ(order.vectors_after, busiest(topology, traffic, hosts, order.ranks)) << name;
  EXPECT_LT(order.vectors_after, order.vectors_before) << name;
  return order;
}

void expect_gain(const RankOrder& order, double before, double after) {
  EXPECT_EQ(order.vectors_before, before);
  EXPECT_LE(order.vectors_after, after);
}

bool keeps_order(const std::string& name, int workers, const std::vector<int>& hosts) {
  const Topology topology = make_topology(name, workers);
  return choose_rank_order(topology, {in_blocks(workers, static_cast<int>(hosts.size())), Copies::per_rank}, hosts)
      .ranks.empty();
}

TEST(RankOrder, RelievesTheBusiestHost) {
  const std::vector<int> four_hosts = in_blocks(32, 4);
  expect_gain(checked_order("social_network", 32, four_hosts), 57, 26);
  expect_gain(checked_order("binary_tree", 32, four_hosts, Copies::per_edge), 24, 4);
  expect_gain(checked_order("social_network_tree", 32, four_hosts, Copies::per_edge), 17, 6);
  expect_gain(checked_order("social_network", 32, in_blocks(8, 2)), 36, 14);
}

TEST(RankOrder, MinimisesTheVectorsThatGoOnceToEachHost) {
  const std::vector<int> four_hosts = in_blocks(32, 4);
  EXPECT_LE(checked_order("social_network", 32, four_hosts, Copies::per_host).vectors_after, 13);
  for (const auto& [name, vectors] : {std::pair{"exponential", 15}, {"torus", 9}, {"complete", 24}, {"ring", 2}}) {
    const Topology topology = make_topology(name, 32);
    const Traffic traffic{in_blocks(32, 32), Copies::per_host};
    std::vector<int> ranks = choose_rank_order(topology, traffic, four_hosts).ranks;
    if (ranks.empty()) ranks = in_blocks(32, 32);
    EXPECT_LE(busiest(topology, traffic, four_hosts, ranks), vectors) << name;
  }
  checked_order("torus", 60, round_robin(11, 3), Copies::per_host);  // several workers on a rank
}

TEST(Traffic, TheRanksOfAHostShareTheForwarding) {
  const Graph graph = Graph::complete(32);
  std::vector<int> sent(32);  // [position]
  for (int worker = 0; worker < 32; ++worker)
    for (const Transfer& transfer : transfers_of(worker, graph, {in_blocks(32, 32)}, in_blocks(32, 4)))
      ++sent[transfer.from];
  EXPECT_EQ(sent, std::vector(32, 31));
  EXPECT_EQ(messages_leaving_hosts(graph, {in_blocks(32, 32)}, in_blocks(32, 4)), std::vector<int64_t>(4, 24));
}

TEST(RankOrder, StaysWhereNothingIsGained) {
  EXPECT_TRUE(keeps_order("ring", 32, in_blocks(32, 4)));
  EXPECT_TRUE(keeps_order("exponential", 32, in_blocks(32, 4)));
  EXPECT_TRUE(keeps_order("none", 32, round_robin(32, 4)));
  EXPECT_TRUE(keeps_order("complete", kMaxWorkers, round_robin(32, 4))) << "its edges cannot even be listed";
  EXPECT_TRUE(keeps_order("social_network", 32, in_blocks(32, 1)));
  EXPECT_TRUE(keeps_order("social_network", 32, in_blocks(32, 32)));
}

TEST(RankOrder, UndoesARoundRobinMapping) {
  expect_gain(checked_order("ring", 32, round_robin(32, 4)), 16, 2);
  EXPECT_LE(checked_order("social_network", 32, round_robin(32, 4)).vectors_after, 26);
}

TEST(RankOrder, TakesHostsOfUnequalSizeAndWithAnyNumbers) {
  checked_order("binary_tree", 37, {70, 70, 70, 70, 70, -3, 9, 9, 9, 70, 9}, Copies::per_edge);
}

/// In the rounds of this graph, worker i sends to i + 1, i + 2 and i + 4.
TEST(RankOrder, AveragesOverTheRoundsOfAChangingGraph) {
  const Topology topology = make_topology("exponential_one_peer", 8);
  const RankOrder order = choose_rank_order(topology, {in_blocks(8, 8)}, in_blocks(8, 2));
  EXPECT_EQ(order.ranks, (std::vector{0, 4, 1, 5, 2, 6, 3, 7})) << "only the first round leaves a host";
  EXPECT_DOUBLE_EQ(order.vectors_before, (1 + 2 + 4) / 3.0);
  EXPECT_DOUBLE_EQ(order.vectors_after, 4 / 3.0);
}

TEST(RankOrder, Takes1024Ranks) { checked_order("binary_tree", 1024, in_blocks(1024, 32), Copies::per_edge); }

}  // namespace skewbench::topology::rank_order_test
