// Tests the benchmark's gossip between groups.
// ranks: 1 4
#include <gtest/gtest.h>

#include "bench/comm/measure.h"
#include "bench/comm/plan.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::bench_comm::gossip_groups_mpi_test {

constexpr int64_t kBytes = 10'000;

/// Measures 16 workers, as if each rank had a host.
Row row_of(const std::string& topology, const std::string& operation) {
  const exchange::Communicator& world = *exchange::test_communicator();
  const Case each{topology, /*workers=*/16, world.size(), "host", "auto", operation, kBytes, /*hosts=*/world.size()};
  validate_case(each, world.size());
  std::vector<std::string> hosts(world.size());
  for (int rank = 0; rank < world.size(); ++rank) hosts[rank] = std::to_string(rank);
  return measure(each, world, hosts, Memory(), {.iterations = 1});
}

TEST(GossipGroups, AreVerifiedWithAndWithoutCodecs) {
  const std::pair<const char*, const char*> cases[] = {{"ring", "gossip:group=2"},
                                                       {"ring", "gossip:int4:group=4"},
                                                       {"double_binary_trees", "gossip:bf16:group=2"},
                                                       {"exponential_one_peer", "gossip:group=4"},
                                                       {"exponential_one_peer", "gossip:int8:group=4"}};
  for (const auto& [topology, operation] : cases) {
    const Row row = row_of(topology, operation);
    EXPECT_TRUE(row.status == Status::passed || row.status == Status::noisy) << operation << ": " << row.reason;
  }
}

TEST(GossipGroups, AHostSendsTwoVectorsOnARing) {
  const Row row = row_of("ring", "gossip:group=4");
  EXPECT_EQ(row.load.payload, kBytes * 4 * (3 + 2 + 3));
  EXPECT_EQ(row.load.busiest_host, exchange::test_communicator()->size() == 4 ? 2 * kBytes : 0);
}

TEST(GossipGroups, ImpossibleCasesAreRejected) {
  for (const char* operation : {"gossip:group=3", "gossip:group=0", "gossip:group=", "gossip:sign:group=4",
                                "gossip:int8:group=2,group=2", "push_sum:group=4"})
    EXPECT_THROW(row_of("ring", operation), Error) << operation;
  EXPECT_THROW(validate_case({.workers = 8, .transport = kBaseline, .operation = "gossip:group=2"}, 1), Error);
}

TEST(GossipGroups, TheDefaultWorkersFillWholeGroups) {
  Selection selection;
  selection.operations = {"gossip:group=20"};
  selection.topologies = {"ring", "social_network"};
  const std::vector<Case> cases = plan_cases(selection, std::vector<std::string>(90, "host"));
  EXPECT_EQ(cases.front().workers, 100);
  EXPECT_EQ(cases.back().workers, 640);
}

}  // namespace skewbench::bench_comm::gossip_groups_mpi_test
