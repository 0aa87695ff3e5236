// Measures rows on all ranks of a test, with correct operations or altered ones.
#pragma once

#include <gtest/gtest.h>

#include "bench/comm/measure.h"
#include "bench/comm/testing/host_names.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::bench_comm {

inline const exchange::Communicator& all() { return *exchange::test_communicator(); }

inline Row row_of(const std::string& topology, const std::string& transport, const std::string& operation,
                  int64_t bytes, const Implementations& implementations = {}) {
  const Case each{topology, /*workers=*/16, all().size(), "host", transport, operation, bytes};
  validate_case(each, all().size());
  return measure(each, all(), host_names(all().size(), all().size()), Memory(), {.seconds = 1e-6}, implementations);
}

inline void expect_passed(const Row& row) {
  EXPECT_TRUE(row.status == Status::passed || row.status == Status::noisy) << row.config.name() << ": " << row.reason;
  EXPECT_GT(row.seconds.minimum, 0);
  EXPECT_GT(row.load.payload, 0) << row.config.name();
  EXPECT_EQ(row.load.wire > 0, all().size() > 1) << row.config.name();
}

inline constexpr int64_t kBytes = 10'000;  // more than two periods of the inputs

/// Replaces each round of the case's operation with `replacement`, which may call the original.
using Replacement = std::function<void(Operation& original, CaseFixture& fixture, int64_t round, int slot)>;
class Altered : public Operation {
 public:
  Altered(CaseFixture& fixture, Replacement replacement)
      : fixture_(fixture), inner_(make_operation(fixture)), replacement_(std::move(replacement)) {}
  void prepare(int64_t round, int slot) override { inner_->prepare(round, slot); }
  void run(int64_t round, int slot) override { replacement_(*inner_, fixture_, round, slot); }
  std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }
  bool overwrites_inputs() const override { return inner_->overwrites_inputs(); }
  int64_t touched_bytes() const override { return inner_->touched_bytes(); }

 private:
  CaseFixture& fixture_;
  std::unique_ptr<Operation> inner_;
  Replacement replacement_;
};

}  // namespace skewbench::bench_comm
