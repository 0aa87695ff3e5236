// Tests which cases the options select.
#include "bench/comm/plan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>

#include "bench/comm/testing/host_names.h"

namespace skewbench::bench_comm::plan_test {

TEST(Plan, TheDefaultRunCoversEverySchemeOverSizes) {
  for (const int ranks : {1, 2, 12, 128}) {
    std::map<std::string, int> sizes;  // [series on the most ranks]
    const std::vector<Case> cases = plan_cases({}, host_names(ranks, 16));
    for (Case each : cases) {
      EXPECT_NO_THROW(validate_case(each, ranks)) << each.name();
      EXPECT_EQ(std::ranges::count(cases, each), 1) << each.name();
      EXPECT_EQ(each.hosts, (ranks + 15) / 16) << each.name();
      if (each.ranks >= std::min(ranks, 32)) ++sizes[each.topology + "/" + each.transport + "/" + each.operation];
      each.operation = split_argument(each.operation).name;
      EXPECT_EQ(std::ranges::count(cases, each), 1) << "no float32 row beside a codec: " << each.name();
    }
    for (const char* series : {"ring/auto/gossip", "ring/neighbours/gossip", "social_network/neighbours/gossip",
                               "binary_tree/auto/relay_sum", "complete/auto/all_reduce",
                               "complete/auto/all_reduce_library", "ring/auto/gossip:sign"})
      EXPECT_GE(sizes[series], 3) << series << " on " << ranks;
    // Codecs run on 32 ranks, which are then spread over 8 hosts.
    EXPECT_EQ(sizes.contains("complete/auto/all_reduce:int8:group=4"), ranks == 128);
  }
}

TEST(Plan, HasOneWorkerPerRankUnlessTheGraphNeedsOthers) {
  const auto planned = [](const char* operation, const char* topology, int ranks) {
    const Selection selection{.operations = {operation}, .topologies = {topology}};
    const Case first = plan_cases(selection, host_names(ranks, ranks)).at(0);
    return fmt::format("{}/n{}/r{}", first.topology, first.workers, first.ranks);
  };
  EXPECT_EQ(planned("exchange", "ring", 2), "ring/n2/r2");
  EXPECT_EQ(planned("all_reduce", "social_network", 3), "complete/n3/r3");
  EXPECT_EQ(planned("gossip", "ring", 2), "ring/n4/r2");
  EXPECT_EQ(planned("gossip", "ring", 17), "ring/n17/r17");
  EXPECT_EQ(planned("gossip", "torus", 2), "torus/n9/r2");
  EXPECT_EQ(planned("gossip", "social_network", 2), "social_network/n32/r2");
  EXPECT_EQ(planned("gossip", "social_network", 64), "social_network/n32/r32");
  EXPECT_EQ(planned("relay_sum", "chain", 2), "chain/n4/r2");
  EXPECT_EQ(planned("relay_sum", "ring@lazy", 8), "spanning_tree:ring/n8/r8");
}

TEST(Plan, AllOperationsHaveTheSameWorkersAndAnAllReduceThoseOfEachGraph) {
  using Counts = std::map<std::string, std::set<int>>;
  const auto counts = [](const Selection& selection, int ranks) {
    Counts found;
    for (const Case& each : plan_cases(selection, host_names(ranks, ranks))) found[each.operation].insert(each.workers);
    return found;
  };
  for (const auto& [operation, workers] : counts({.is_quick = true}, 2)) EXPECT_EQ(workers, std::set{4}) << operation;
  for (const char* operation : {"gossip", "all_reduce", "all_reduce_library"}) {
    EXPECT_EQ(counts({}, 2)[operation], (std::set{4, 32})) << operation;
    EXPECT_EQ(counts({}, 64)[operation], (std::set{32, 64})) << operation;
  }
  EXPECT_EQ(counts({.operations = {"all_reduce", "gossip"}, .topologies = {"torus"}}, 2),
            (Counts{{"all_reduce", {9}}, {"gossip", {9}}}));
}

TEST(Plan, TimesMpiAndNcclOnAllGpus) {
  std::map<std::string, std::set<std::string>> rows;  // [transport]
  for (const Case& each : plan_cases({.memory = {"device"}}, host_names(8, 4))) {
    EXPECT_TRUE(each.on_device());
    if (each.ranks == 8) rows[each.transport].insert(each.operation + " " + size_text(each.bytes));
  }
  EXPECT_TRUE(rows["nccl"].contains("all_reduce_library 16 MiB"));
  EXPECT_EQ(rows["nccl"], rows["mpi"]);
}

TEST(Plan, FewerRanksFillTheFirstHostsHoweverTheLauncherHasDealtThem) {
  const std::vector<std::string> hosts = {"a", "b", "c", "a", "b", "c"};
  std::vector<std::vector<int>> chosen;
  for (const Case& each : plan_cases({.operations = {"all_reduce"}, .ranks = {2, 4}, .sizes = {4}}, hosts))
    chosen.push_back(choose_ranks(each, hosts));
  EXPECT_EQ(chosen, (std::vector<std::vector<int>>{{0, 3}, {0, 1, 3, 4}}));
  EXPECT_EQ(choose_ranks({.ranks = 4, .hosts = 3}, host_names(12, 4)), (std::vector{0, 1, 4, 8}));
}

TEST(Sizes, AreTakenAsOsuAndNcclTestsTakeThem) {
  using Sizes = std::vector<int64_t>;
  EXPECT_EQ(parse_sizes("4:32"), (Sizes{4, 8, 16, 32}));
  EXPECT_EQ(parse_sizes("1K:1MB:32"), (Sizes{1024, 32768}));
  EXPECT_EQ(parse_sizes("4 kB:8k"), (Sizes{4000, 8000}));
  EXPECT_EQ(parse_sizes("1MiB:1G:1024"), (Sizes{1 << 20, 1 << 30}));
  for (const char* text : {"", "6", "8:4", "4:8:1", "4:", "4:8:2:2", "1Mb"})
    EXPECT_THROW(parse_sizes(text), Error) << text;
  EXPECT_EQ(parse_case("ring/n16/r1/host/auto/gossip/1M").name(), "ring/n16/r1/host/auto/gossip/1MiB");
  EXPECT_EQ(size_text(1500) + ", " + size_text(256'000), "1500 B, 256 KB");
}

}  // namespace skewbench::bench_comm::plan_test
