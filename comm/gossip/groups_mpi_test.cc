// Tests gossip between groups against its reference, bit for bit, and counts its bytes.
// ranks: 1 2 3 5
#include <gtest/gtest.h>

#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"
#include "comm/gossip/gossip.h"
#include "comm/topology/rank_order.h"

namespace skewbench::gossip::groups_mpi_test {

using Vectors = std::vector<std::vector<float>>;

struct Example {
  const char* name;
  int groups, group_size;
  topology::Topology topology() const { return topology::make_grouped_topology(name, groups * group_size, group_size); }
};

// The first leaves most ranks without a leader.
const Example kExamples[] = {
    {"ring", 1, 6}, {"ring", 4, 3}, {"star", 3, 2}, {"double_binary_trees", 5, 2}, {"exponential_one_peer", 4, 4}};
constexpr int64_t kCount = 1037;  // more than shared memory copies

/// The rounds alternate between separate destinations and the sources themselves. Three elements are not sent.
TEST(Groups, MatchTheReferenceBitwise) {
  for (const Example& example : kExamples)
    for (const double loss : {0.0, 0.3}) {
      exchange::TestWorld world(example.topology(), loss > 0 ? "mpi" : "auto");
      world.exchange.lose_messages(loss, 3);
      const topology::Topology linked = topology::make_topology(example.name, example.groups);
      const int size = example.group_size;
      Gossip<float> gossip(world.exchange, kCount, {}, kCount + 3);
      for (int64_t step = 0; step < 4; ++step) {
        const Vectors given = random_vectors<float>(world.topology.workers, step, kCount + 3);
        Vectors x(given.size(), std::vector<float>(kCount + 3)), other = x, &got = step % 2 == 0 ? other : x;
        gossip.average([&](int i) { std::ranges::copy(given[i], x[i].begin()); }, {{by_worker(x), by_worker(got)}});
        Vectors want = group_gossip_ref<float>(size, given, [&](Vectors means) {
          gossip_ref<float>(linked, step, means, means, [&](int from, int to, int lane) {
            return world.exchange.loses(from * size, to * size, lane, 3 * step + 1);
          });
          return means;
        });
        for (std::size_t i = 0; i < want.size(); ++i) std::copy_n(&given[i][kCount], 3, &want[i][kCount]);
        expect_local_bits(world.placement, got, want, example.name);
      }
    }
}

TEST(Groups, RoundOnlyWhatTheySendToEachOther) {
  const low_precision::Encoding int8(low_precision::NumberType::int8, kCount, kCount);
  for (const Example& example : kExamples) {
    exchange::TestWorld world(example.topology());
    const topology::Topology linked = topology::make_topology(example.name, example.groups);
    Gossip<float> gossip(world.exchange, kCount);
    if (linked.period == 1)
      gossip.encode_differences_as(int8, nullptr);
    else
      gossip.encode_as(int8);
    DifferenceGossipReference differences(linked, int8);
    for (int64_t step = 0; step < 3; ++step) {
      Vectors x = random_vectors<float>(world.topology.workers, step, kCount), got = x;
      gossip.run(step, {{by_worker(x), by_worker(got)}});
      const Vectors want = group_gossip_ref<float>(example.group_size, x, [&](const Vectors& means) {
        return linked.period == 1 ? differences.step(means) : encoded_gossip_ref<float>(linked, step, int8, means);
      });
      expect_local_bits(world.placement, got, want, example.name);
    }
  }
}

TEST(Groups, SendTwoVectorsToOtherGroupsOnARing) {
  exchange::TestWorld world(Example{"ring", 4, 3}.topology());
  Vectors x = random_vectors<float>(12, 0, kCount);
  Gossip<float>(world.exchange, kCount).run(0, {{by_worker(x), by_worker(x)}});
  std::vector<int64_t> within(12), between(12);  // [sender]: vectors
  for (const auto& [edge, bytes] : world.meter.ledger.edges())
    (edge.from / 3 == edge.to / 3 ? within : between)[edge.from] += bytes.payload / (4 * kCount);
  for (int i = world.placement.first(); i < world.placement.last(); ++i) {
    EXPECT_EQ(within[i], i % 3 == 0 ? 2 : 1);
    EXPECT_EQ(between[i], i % 3 == 0 ? 2 : 0);
  }
}

TEST(Groups, TheRankOrderGivesEachAHost) {
  std::vector<int> round_robin(32);
  for (int rank = 0; rank < 32; ++rank) round_robin[rank] = rank % 4;
  const topology::Traffic traffic{exchange::Placement(32, 32, 0).ranks_of_workers()};
  EXPECT_EQ(topology::choose_rank_order(Example{"ring", 4, 8}.topology(), traffic, round_robin).vectors_after, 2);
}

TEST(Groups, MustDivideTheWorkersAndFitTheTopology) {
  const auto error_of = [](const char* name, int workers, int group_size) -> std::string {
    try {
      topology::make_grouped_topology(name, workers, group_size);
    } catch (const Error& error) {
      return error.what();
    }
    return "";
  };
  EXPECT_EQ(error_of("ring", 10, 4), "group=4 does not divide the 10 workers");
  EXPECT_EQ(error_of("ring", 4, 8), "group=8 does not divide the 4 workers");
  EXPECT_TRUE(error_of("social_network", 32, 4).starts_with("with group=4, the topology links the 8 groups of the 32"));
}

}  // namespace skewbench::gossip::groups_mpi_test
