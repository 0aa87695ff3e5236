// Tests the timings of OSU and nccl-tests.
// ranks: 1 3
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "bench/comm/plan.h"
#include "bench/comm/testing/measured_rows.h"

namespace skewbench::bench_comm::sampler_mpi_test {

/// Takes 10 samples. Rounds 0 and 1 come before the warm-up, which is one sample.
Row altered_row(const std::string& operation, TimingRules timing, const Replacement& replacement) {
  const Case each{.topology = "complete",
                  .workers = all().size(),
                  .ranks = all().size(),
                  .operation = operation,
                  .bytes = kBytes,
                  .timing = timing};
  return measure(each, all(), host_names(all().size(), all().size()), Memory(), {.iterations = 10},
                 {[&](CaseFixture& fixture) { return std::make_unique<Altered>(fixture, replacement); }});
}

TEST(RepeatedCalls, TheDefaultRowsAreCorrectAndCountTheBytesOfTheDefaultTiming) {
  const std::vector<std::string> hosts = host_names(all().size(), all().size());
  for (const TimingRules timing : {TimingRules::osu, TimingRules::nccl_tests}) {
    const std::vector<Case> cases = plan_cases({.sizes = {kBytes}, .timing = timing}, hosts);
    EXPECT_EQ(cases.size(), 6);
    for (Case each : cases) {
      EXPECT_EQ(each.workers, all().size());
      EXPECT_EQ(parse_case(each.name()), each);
      const Row row = measure(each, all(), hosts, Memory(), {.iterations = 2});
      EXPECT_TRUE(row.has_times()) << each.name() << ": " << row.reason;
      each.timing = TimingRules::standard;
      EXPECT_NE(each.name(), row.config.name());
      const Load load = measure(each, all(), hosts, Memory(), {.iterations = 1}).load;
      EXPECT_EQ(row.load.payload, load.payload) << each.name();
      EXPECT_EQ(row.load.wire, load.wire) << each.name();
    }
  }
}

TEST(RepeatedCalls, CoverWholePeriodsOfAChangingGraph) {
  for (const auto& [timing, calls] : {std::pair{TimingRules::osu, 3}, std::pair{TimingRules::nccl_tests, 21}}) {
    const Case each{
        .topology = "exponential_one_peer", .workers = 8, .ranks = all().size(), .bytes = 4, .timing = timing};
    const Row row = measure(each, all(), host_names(all().size(), all().size()), Memory(), {.seconds = 1e-6});
    expect_passed(row);
    EXPECT_EQ(row.rounds_per_sample, calls);
  }
}

TEST(RepeatedCalls, LeaveTheBuffersUntouched) {
  for (const auto& [timing, calls] : {std::pair{TimingRules::osu, 1}, std::pair{TimingRules::nccl_tests, 20}}) {
    std::map<float, int> rounds;  // [first element of the input]
    const Row row =
        altered_row("gossip", timing, [&](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
          ++rounds[*fixture.sources(slot)(fixture.placement.first())];
          gossip.run(round, slot);
        });
    std::multiset<int> counts;
    for (const auto& [input, count] : rounds) counts.insert(count);
    EXPECT_EQ(counts, (std::multiset{1, 1, 11 * calls, 1}));
    EXPECT_EQ(row.rounds_per_sample, calls);
    EXPECT_EQ(row.seconds.samples, 10);
  }
}

TEST(RepeatedCalls, AreVerifiedBeforeAtTheEndAndAfter) {
  for (const std::string operation : {"gossip", "all_reduce_library"}) {
    for (const int64_t skipped : {1, 13}) {
      const Row row =
          altered_row(operation, TimingRules::osu, [&](Operation& inner, CaseFixture&, int64_t round, int slot) {
            if (round != skipped) inner.run(round, slot);
          });
      EXPECT_TRUE(row.reason.starts_with(fmt::format("round {}, ", skipped))) << operation << ": " << row.reason;
    }
  }
  const Row idle =
      altered_row("gossip", TimingRules::osu, [](Operation& gossip, CaseFixture&, int64_t round, int slot) {
        if (round < 2 || round > 12) gossip.run(round, slot);
      });
  EXPECT_EQ(idle.status, Status::incorrect);
}

TEST(RepeatedCalls, RefuseOperationsWithState) {
  for (const char* operation : {"relay_sum", "gossip:int8", "overlap"})
    EXPECT_THROW(
        validate_case({.topology = "chain", .workers = 4, .operation = operation, .timing = TimingRules::osu}, 1),
        Error);
}

}  // namespace skewbench::bench_comm::sampler_mpi_test
