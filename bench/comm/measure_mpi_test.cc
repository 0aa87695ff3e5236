// Tests the bytes that the benchmark counts, and that it detects wrong results.
// ranks: 1 3 8
// full ranks: 1 2 3 5 8 16
#include "bench/comm/measure.h"

#include <gtest/gtest.h>

#include <cmath>
#include <thread>

#include "bench/comm/testing/measured_rows.h"

namespace skewbench::bench_comm::measure_mpi_test {

/// On a ring every worker sends its vector twice, and each rank the vectors of its first and last worker.
TEST(Measure, CountsBytes) {
  const Row row = row_of("ring", "auto", "gossip", kBytes);
  EXPECT_EQ(row.load.payload, kBytes * 16 * 2);
  const int ranks = all().size();
  EXPECT_EQ(row.load.wire, ranks == 1 ? 0 : kBytes * 2 * ranks);
  EXPECT_EQ(row.load.busiest_host, 0);
  EXPECT_DOUBLE_EQ(row.algbw(), kBytes / row.seconds.mean);
  EXPECT_DOUBLE_EQ(row.busbw(), 2 * row.algbw());
}

TEST(Measure, AnAllReduceHasTheBusBandwidthOfNcclTestsAtAnySize) {
  const Row row = row_of("complete", "auto", "all_reduce", 4);
  EXPECT_DOUBLE_EQ(row.busbw(), row.algbw() * 2 * (16 - 1) / 16);
}

TEST(Measure, CountsTheBytesThatLeaveTheBusiestHost) {
  if (all().size() != 8) return;
  constexpr int64_t kSize = 8 << 10;
  const auto on_two_hosts = [](const char* topology, const char* operation) {
    const Case each{topology, /*workers=*/8, /*ranks=*/8, "host", "mpi", operation, kSize, /*hosts=*/2};
    return measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
  };
  EXPECT_EQ(on_two_hosts("ring", "gossip").load.busiest_host, 2 * kSize);
  EXPECT_EQ(on_two_hosts("star", "exchange").load.busiest_host, 4 * kSize);
  // Each of 4 ranks sends 4 remote ranks an eighth of its vector, and then an eighth of the sum.
  EXPECT_EQ(on_two_hosts("complete", "all_reduce").load.busiest_host, 4 * kSize);
  EXPECT_EQ(on_two_hosts("complete", "all_reduce:bf16").load.busiest_host, 2 * kSize);
  const Row library = on_two_hosts("complete", "all_reduce_library");
  EXPECT_FALSE(library.load.busiest_host);
  EXPECT_TRUE(std::isnan(library.limit_share));
}

TEST(Measure, ReordersTheRanksOnEveryTransport) {
  if (all().size() != 8) return;
  for (const std::string& transport : exchange::transport_names(/*on_device=*/false)) {
    Case each{"binary_tree", /*workers=*/8, /*ranks=*/8, "host", transport, "relay_sum", kBytes, /*hosts=*/2};
    const Row reordered = measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
    each.may_reorder_ranks = false;
    const Row kept = measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
    expect_passed(reordered);
    EXPECT_TRUE(reordered.is_reordered && !kept.is_reordered) << transport;
    EXPECT_EQ(reordered.load.wire, kept.load.wire) << transport;
    EXPECT_LE(2 * reordered.load.busiest_host.value_or(1), kept.load.busiest_host.value_or(0)) << transport;
  }
}

TEST(Measure, AllTransportsCountTheSameBytes) {
  std::vector<std::string> transports = exchange::transport_names(/*on_device=*/false);
  transports.push_back(kBaseline);
  for (const std::string& transport : transports) {
    const Load load = row_of("star", transport, "exchange", kBytes).load;
    EXPECT_EQ(load.payload, kBytes * 2 * 15) << transport;
    EXPECT_EQ(load.busiest_worker, 15 * kBytes) << transport;
  }
}

TEST(Measure, PassingPointersHasNoBandwidthAndNoLimit) {
  const Row in_place = row_of("ring", "shared", "exchange", kBytes);
  EXPECT_TRUE(std::isnan(in_place.algbw()) && std::isnan(in_place.busbw()) && std::isnan(in_place.limit_share));
  for (const char* transport : {"mpi", kBaseline}) {
    const Row copied = row_of("ring", transport, "exchange", kBytes);
    EXPECT_EQ(copied.load.touched, 2 * copied.load.wire) << transport;
    EXPECT_EQ(copied.busbw() > 0, all().size() > 1) << transport;
    EXPECT_EQ(copied.limit_share > 0, all().size() > 1) << transport;
  }
}

TEST(Measure, EachOperationTouchesItsOwnBytes) {
  EXPECT_EQ(row_of("ring", "auto", "gossip", kBytes).load.touched, kBytes * 2 * 16);
  EXPECT_EQ(row_of("complete", "auto", "all_reduce", kBytes).load.touched, (16 + all().size()) * kBytes);
  // 2 of a chain's 30 messages go to its ends.
  EXPECT_EQ(row_of("chain", "auto", "relay_sum", kBytes).load.touched, kBytes * 2 * (16 + 28));
  const Load sign = row_of("ring", "auto", "gossip:sign", kBytes).load;  // with error feedback
  EXPECT_EQ(sign.touched, 16 * (5 * kBytes + sign.busiest_worker));      // the busiest worker sends its message twice
}

/// Measures a row, and returns whether its limit has left the sum of the local inputs in the first of them.
bool limit_sums_locally(const std::string& operation) {
  struct Watched : Altered {
    Watched(CaseFixture& watched, bool& answer)
        : Altered(watched,
                  [](Operation& original, CaseFixture&, int64_t round, int slot) { original.run(round, slot); }),
          fixture(watched), has_sum(answer) {}
    void prepare(int64_t round, int slot) override {
      Altered::prepare(round, slot);
      const exchange::Placement& placement = fixture.placement;
      sum.assign(static_cast<std::size_t>(fixture.count), 0);
      for (int i = placement.first(); i < placement.last(); ++i)
        std::transform(sum.begin(), sum.end(), fixture.input(i, round), sum.begin(), std::plus());
    }
    ~Watched() override {
      has_sum = std::equal(sum.begin(), sum.end(), fixture.sources(fixture.slots - 1)(fixture.placement.first()));
    }
    CaseFixture& fixture;
    bool& has_sum;
    std::vector<float> sum;
  };
  bool has_sum = false;
  expect_passed(row_of("complete", "auto", operation, kBytes / 2,
                       {[&](CaseFixture& fixture) { return std::make_unique<Watched>(fixture, has_sum); }}));
  return has_sum;
}

TEST(Measure, TheLimitOfAnAllReduceNeedsToWriteOnlyOneVector) {
  if (all().size() == 16) return;  // each rank has one worker, and so nothing to add
  for (const char* operation : {"all_reduce", "all_reduce_library", "all_reduce:bf16"})
    EXPECT_TRUE(limit_sums_locally(operation)) << operation;
  EXPECT_FALSE(limit_sums_locally("gossip"));
}

TEST(Measure, OverlapComputesDuringTheExchange) {
  const Row row = row_of("ring", "mpi", "overlap", kBytes);
  expect_passed(row);
  EXPECT_GE(row.seconds.minimum, row.compute);
  EXPECT_TRUE(row.hidden_share >= 0 && row.hidden_share <= 1) << row.hidden_share;
  EXPECT_TRUE(std::isnan(row.busbw()));
}

Row altered_gossip(const std::string& topology, int64_t bytes, const Replacement& replacement) {
  return row_of(topology, "auto", "gossip", bytes,
                {[&](CaseFixture& fixture) { return std::make_unique<Altered>(fixture, replacement); }});
}

TEST(Measure, ASampleCoversWholePeriods) {
  static constexpr double kDelay = 0.01;  // in one round of four, so the median round has none
  const Row row = altered_gossip("base", kBytes, [](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
    gossip.run(round, slot);
    if (round % 4 == 0) std::this_thread::sleep_for(std::chrono::duration<double>(kDelay));
    fixture.meter.seconds.decode += round % 4 == 0 ? 4 : 0;
  });
  EXPECT_EQ(row.rounds_per_sample, 4);
  EXPECT_GE(row.seconds.minimum, kDelay / 4);
  EXPECT_DOUBLE_EQ(row.decode, 1);
}

TEST(Measure, AnOperationThatCountsNoBytesHasNoBandwidth) {
  const Row row = altered_gossip("ring", kBytes, [](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
    gossip.run(round, slot);
    for (const auto& [edge, bytes] : fixture.meter.ledger.edges()) {
      exchange::EdgeBytes& entry = fixture.meter.ledger.on(edge.from, edge.to);
      entry = {entry.payload - bytes.payload, entry.wire - bytes.wire};
    }
  });
  EXPECT_TRUE(row.has_times() && std::isnan(row.algbw()) && std::isnan(row.busbw()));
}

TEST(Measure, AnExceptionOnAllRanksCostsOnlyItsRow) {
  const Row failed = altered_gossip("ring", kBytes, [](Operation&, CaseFixture&, int64_t, int) { fail("broken"); });
  EXPECT_EQ(failed.status, Status::failed);
  EXPECT_EQ(failed.reason, "broken");
  const Row large =
      altered_gossip("ring", kBytes, [](Operation&, CaseFixture&, int64_t, int) { throw std::bad_alloc(); });
  EXPECT_EQ(large.status, Status::skipped);
  EXPECT_EQ(large.reason, "out of memory");
}

TEST(Measure, AWrongResultHasNoTimeOnAnyRank) {
  const std::pair<const char*, std::function<void(float*)>> corruptions[] = {
      {"element 2499 is", [](float* x) { x[2499] = std::nextafter(x[2499], 1e9f); }},
      {"element 7 is nan", [](float* x) { x[7] = NAN; }},
      {"element 0 is", [](float* x) { std::copy(x + 1, x + 2500, x); }}};  // shifted by one element
  for (const auto& [description, corrupt] : corruptions) {
    const Row row = altered_gossip("ring", kBytes,
                                   [&how = corrupt](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
                                     gossip.run(round, slot);
                                     if (round == 5 && fixture.placement.hosts(15)) how(fixture.results(slot)(15));
                                   });
    EXPECT_EQ(row.status, Status::incorrect);
    EXPECT_NE(row.reason.find("round 5, worker 15: " + std::string(description)), std::string::npos) << row.reason;
    for (const auto& [name, value] : row.columns()) {
      const double* const number = std::get_if<double>(&value);
      EXPECT_TRUE(!number || std::isnan(*number) || name.ends_with("_bytes")) << name;
    }
  }
}

/// A skipped round leaves the previous result in place. The changing inputs must expose this.
TEST(Measure, StaleDataAreFound) {
  const Row row = altered_gossip("ring", 400'000, [](Operation& gossip, CaseFixture&, int64_t round, int slot) {
    if (round != 6) gossip.run(round, slot);  // on all ranks
  });
  EXPECT_EQ(row.status, Status::incorrect);
  EXPECT_NE(row.reason.find("round 6"), std::string::npos) << row.reason;
}

}  // namespace skewbench::bench_comm::measure_mpi_test
