// Tests that every operation matches its reference on every transport, and that the benchmark detects wrong results.
// ranks: 1 2 3 5 8 16
#include "bench/comm/measure.h"

#include <gtest/gtest.h>

#include <cmath>

#include "bench/comm/limits.h"
#include "comm/exchange/mpi_test_main.h"

namespace skewbench::bench_comm {
namespace {

const exchange::Communicator& all() { return *exchange::test_communicator(); }

Row row_of(const std::string& topology, const std::string& transport, const std::string& operation, int64_t bytes,
           const MakeOperation& make = make_operation) {
  Case each{.topology = topology, .ranks = all().size(), .transport = transport, .operation = operation, .bytes = bytes};
  require_possible(each, all().size());
  return measure(each, all(), std::vector<std::string>(static_cast<std::size_t>(all().size()), "here"), Memory(), 1e-6, make);
}

void expect_passed(const Row& row) {
  EXPECT_EQ(row.verdict, "PASSED") << row.config.name() << ": " << row.reason;
  EXPECT_GT(row.seconds.minimum, 0);
  EXPECT_GT(row.payload_bytes, 0) << row.config.name();
  EXPECT_EQ(row.wire_bytes > 0, all().size() > 1) << row.config.name();
}

constexpr int64_t kBytes = 4 * 2500;  // more than two periods of the inputs

TEST(Baseline, MatchesGossipOnStaticGraphs) {
  for (const char* topology : {"ring@lazy", "star", "exponential"}) expect_passed(row_of(topology, kBaseline, "gossip", kBytes));
  if (all().size() > 1) expect_passed(row_of("ring", kBaseline, "exchange", kBytes));
  EXPECT_THROW(row_of("exponential_one_peer", kBaseline, "gossip", kBytes), Error);
}

TEST(NeighbourAlltoallv, CarriesOnlyEdgesBetweenRanksByDefault) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const auto topology = topology::make_topology("ring", 16);
  const exchange::Placement placement(16, communicator.size(), communicator.rank());
  NeighbourAlltoallv messages(communicator, placement, topology.graphs[0], 1);
  EXPECT_EQ(messages.outgoing().size(), communicator.size() == 1 ? 0u : 2u);
  for (std::size_t k = 0; k < messages.outgoing().size(); ++k) *messages.message(k) = static_cast<float>(messages.outgoing()[k].from);
  messages.round();
  const int first = placement.first(), before = (first + 15) % 16;
  if (communicator.size() == 1) EXPECT_THROW(messages.received(before, first), Error);
  else EXPECT_EQ(*messages.received(before, first), static_cast<float>(before));
}

TEST(Operations, MatchTheirReferences) {
  for (const std::string& transport : exchange::transport_names(/*on_device=*/false)) {
    expect_passed(row_of("ring", transport, "gossip", kBytes));
    for (const char* operation : {"exchange", "push_sum", "gossip:qsgd:levels=3"})
      expect_passed(row_of("ring", transport, operation, kBytes));
    expect_passed(row_of("complete", transport, "all_reduce", kBytes));
    expect_passed(row_of("chain", transport, "relay_sum", kBytes));
  }
  for (const char* codec : {"ternary", "sign", "top_k", "random_k"})
    expect_passed(row_of("ring", "auto", std::string("gossip:") + codec, kBytes));
}

TEST(Operations, SupportPhasesAndLanes) {
  expect_passed(row_of("exponential_one_peer", "auto", "gossip", kBytes));
  expect_passed(row_of("base:3", "auto", "gossip", kBytes));
  expect_passed(row_of("double_binary_trees", "auto", "gossip", kBytes));
  expect_passed(row_of("double_binary_trees", "auto", "relay_sum", kBytes));
  expect_passed(row_of("ring", "auto", "gossip", 4));
}

/// On a ring every worker sends its vector twice, and each rank the vectors of its first and last worker.
TEST(Measure, CountsBytes) {
  const Row row = row_of("ring", "auto", "gossip", kBytes);
  EXPECT_EQ(row.payload_bytes, 16 * 2 * kBytes);
  const int ranks = all().size();
  EXPECT_EQ(row.wire_bytes, ranks == 1 ? 0 : 2 * ranks * kBytes);
  EXPECT_NEAR(row.bandwidth * row.seconds.p50, 2 * kBytes, 1e-6);
}

/// Applies `corrupt` to the last worker's result in round 5.
class Corrupted : public Operation {
 public:
  Corrupted(CaseFixture& fixture, std::function<void(float*)> corrupt)
      : fixture_(fixture), inner_(make_operation(fixture)), corrupt_(std::move(corrupt)) {}
  void prepare(int64_t round, int slot) override { inner_->prepare(round, slot); }
  void run(int64_t round, int slot) override {
    const int last = fixture_.config.workers - 1;
    inner_->run(round, slot);
    if (round == 5 && fixture_.placement.hosts(last)) corrupt_(fixture_.results(slot)(last));
  }
  std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }

 private:
  CaseFixture& fixture_;
  std::unique_ptr<Operation> inner_;
  std::function<void(float*)> corrupt_;
};

TEST(Measure, AWrongResultHasNoTimeOnAnyRank) {
  const std::pair<const char*, std::function<void(float*)>> corruptions[] = {
      {"element 2499 is", [](float* x) { x[2499] = std::nextafter(x[2499], 1e9f); }},
      {"element 7 is nan", [](float* x) { x[7] = NAN; }},
      {"element 0 is", [](float* x) { std::copy(x + 1, x + 2500, x); }}};  // shifted by one element
  for (const auto& [sentence, corrupt] : corruptions) {
    const Row row = row_of("ring", "auto", "gossip", kBytes,
                           [&how = corrupt](CaseFixture& fixture) { return std::make_unique<Corrupted>(fixture, how); });
    EXPECT_EQ(row.verdict, "INCORRECT");
    EXPECT_NE(row.reason.find("round 5, worker 15: " + std::string(sentence)), std::string::npos) << row.reason;
    for (const auto& [name, value] : row.columns()) {
      const double* const number = std::get_if<double>(&value);
      EXPECT_TRUE(!number || std::isnan(*number)) << name;
    }
  }
}

/// A skipped round leaves the previous result in place. The changing inputs must expose this.
TEST(Measure, StaleDataAreFound) {
  class Stale : public Operation {
   public:
    explicit Stale(CaseFixture& fixture) : inner_(make_operation(fixture)) {}
    void run(int64_t round, int slot) override {
      if (round != 6) inner_->run(round, slot);  // on all ranks
    }
    std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }

   private:
    std::unique_ptr<Operation> inner_;
  };
  const Row row = row_of("ring", "auto", "gossip", 4 * 100'000, [](CaseFixture& fixture) { return std::make_unique<Stale>(fixture); });
  EXPECT_EQ(row.verdict, "INCORRECT");
  EXPECT_NE(row.reason.find("round 6"), std::string::npos) << row.reason;
}

}  // namespace
}  // namespace skewbench::bench_comm
