// Every operation and way gives what its one-process reference gives, to the bit, in every round; and what does not is found.
// ranks: 1 2 3 5 8 16
#include "bench/comm/measure.h"

#include <gtest/gtest.h>

#include <cmath>

#include "comm/exchange/mpi_test_main.h"

namespace skewbench::bench_comm {
namespace {

const exchange::Communicator& all() { return *exchange::test_communicator(); }

Row row_of(const std::string& topology, const std::string& way, const std::string& operation, int64_t bytes,
           const MakeOperation& make = make_operation) {
  Case each{.topology = topology, .ranks = all().size(), .way = way, .operation = operation, .bytes = bytes};
  require_possible(each, all().size());
  return measure(each, all(), std::vector<std::string>(static_cast<std::size_t>(all().size()), "here"), Memory(), 1e-6, make);
}

void expect_passed(const Row& row) {
  EXPECT_EQ(row.verdict, "PASSED") << row.what.name() << ": " << row.reason;
  EXPECT_GT(row.seconds.minimum, 0);
  EXPECT_GT(row.payload_bytes, 0) << row.what.name();
  EXPECT_EQ(row.wire_bytes > 0, all().size() > 1) << row.what.name();
}

constexpr int64_t kBytes = 4 * 2500;  // more than two periods of the inputs

TEST(Operations, HaveTheBitsOfTheirReference) {
  expect_passed(row_of("ring@lazy", "baseline", "gossip", kBytes));
  if (all().size() > 1) expect_passed(row_of("ring", "baseline", "exchange", kBytes));
  for (const char* way : {"shared", "mpi", "neighbours"}) {
    expect_passed(row_of("ring", way, "gossip", kBytes));
    for (const char* operation : {"exchange", "push_sum", "gossip:qsgd:levels=3"}) expect_passed(row_of("ring", way, operation, kBytes));
    expect_passed(row_of("complete", way, "all_reduce", kBytes));
    expect_passed(row_of("chain", way, "relay_sum", kBytes));
  }
  for (const char* codec : {"ternary", "sign", "top_k", "random_k"})
    expect_passed(row_of("ring", "auto", std::string("gossip:") + codec, kBytes));
}

TEST(Operations, AlsoOnSequencesOfGraphsAndOnSeveralOfThem) {
  expect_passed(row_of("exponential_one_peer", "auto", "gossip", kBytes));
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

/// What `spoil` does to a worker's result in round 5, on the rank that hosts it.
class Spoilt : public Operation {
 public:
  Spoilt(Workplace& place, std::function<void(float*)> spoil) : place_(place), inner_(make_operation(place)), spoil_(std::move(spoil)) {}
  void prepare(int64_t round, int slot) override { inner_->prepare(round, slot); }
  void run(int64_t round, int slot) override {
    const int last = place_.what.workers - 1;
    inner_->run(round, slot);
    if (round == 5 && place_.placement.hosts(last)) spoil_(place_.results(slot)(last));
  }
  std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }

 private:
  Workplace& place_;
  std::unique_ptr<Operation> inner_;
  std::function<void(float*)> spoil_;
};

TEST(Measure, AWrongResultHasNoTimeOnAnyRank) {
  const std::pair<const char*, std::function<void(float*)>> spoils[] = {
      {"element 2499 is", [](float* x) { x[2499] = std::nextafter(x[2499], 1e9f); }},
      {"element 7 is nan", [](float* x) { x[7] = NAN; }},
      {"element 0 is", [](float* x) { std::copy(x + 1, x + 2500, x); }}};  // a piece at the wrong place
  for (const auto& [sentence, spoil] : spoils) {
    const Row row =
        row_of("ring", "auto", "gossip", kBytes, [&how = spoil](Workplace& place) { return std::make_unique<Spoilt>(place, how); });
    EXPECT_EQ(row.verdict, "INCORRECT");
    EXPECT_NE(row.reason.find("round 5, worker 15: " + std::string(sentence)), std::string::npos) << row.reason;
    for (const auto& [name, value] : row.columns()) {
      const double* const number = std::get_if<double>(&value);
      EXPECT_TRUE(!number || std::isnan(*number)) << name;
    }
  }
}

/// A message of the round before: inputs change, so it shows.
TEST(Measure, StaleDataAreFound) {
  class Stale : public Operation {
   public:
    explicit Stale(Workplace& place) : inner_(make_operation(place)) {}
    void run(int64_t round, int slot) override {
      if (round != 6) inner_->run(round, slot);  // on all ranks
    }
    std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }

   private:
    std::unique_ptr<Operation> inner_;
  };
  const Row row = row_of("ring", "auto", "gossip", 4 * 100'000, [](Workplace& place) { return std::make_unique<Stale>(place); });
  EXPECT_EQ(row.verdict, "INCORRECT");
  EXPECT_NE(row.reason.find("round 6"), std::string::npos) << row.reason;
}

}  // namespace
}  // namespace skewbench::bench_comm
