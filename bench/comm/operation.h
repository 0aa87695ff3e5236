// The timed operations. Each wraps a production class of comm/ and its reference.
// To add one, add a class and a line to operation.cc.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "bench/comm/case_fixture.h"
#include "comm/gossip/gossip.h"
#include "kernels/base/names.h"

namespace skewbench::bench_comm {

class Operation {
 public:
  virtual ~Operation() = default;
  /// Does any set-up that a round needs besides its inputs. Not timed.
  virtual void prepare(int64_t /*round*/, int /*slot*/) {}
  /// Collective. Runs one round on the vectors of a slot.
  virtual void run(int64_t round, int slot) = 0;
  /// Describes the first bitwise difference from the reference, or returns an empty string.
  /// Called for every round, in order.
  virtual std::string check(int64_t round, int slot) = 0;
  /// The bytes that a round must read plus those that it must write on this rank, each counted once.
  /// 0 if it only passes pointers.
  virtual int64_t touched_bytes() const = 0;
};

using Vectors = std::vector<std::vector<float>>;

/// Base class for elementwise operations. The inputs are periodic, so the reference needs to compute only one period.
class PeriodicOperation : public Operation {
 public:
  explicit PeriodicOperation(CaseFixture& fixture) : fixture_(fixture) {}
  std::string check(int64_t round, int slot) override {
    const Vectors want = reference(round, fixture_.inputs(round, period()));
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i) {
      const std::string mismatch =
          fixture_.compare(result(i, slot), want[static_cast<std::size_t>(i)].data(), period());
      if (!mismatch.empty()) return fmt::format("round {}, worker {}: {}", round, i, mismatch);
    }
    return "";
  }
  int64_t touched_bytes() const override { return 2 * fixture_.local_bytes(); }  // a source and a result per worker

 protected:
  virtual Vectors reference(int64_t round, const Vectors& x) = 0;  ///< all workers' results
  virtual const float* result(int worker, int slot) { return fixture_.results(slot)(worker); }
  virtual int64_t period() const { return fixture_.period(); }
  CaseFixture& fixture_;
};

/// Base class for weighted sums over neighbours.
class WeightedOperation : public PeriodicOperation {
 public:
  WeightedOperation(CaseFixture& fixture, topology::Topology weighted)
      : PeriodicOperation(fixture), weighted_(std::move(weighted)) {}

 protected:
  Vectors reference(int64_t round, const Vectors& x) override {
    Vectors mixed;
    gossip::gossip_ref<float>(weighted_, round, x, mixed);
    return mixed;
  }
  const topology::Topology weighted_;
};

/// The operation that computes for CaseFixture::compute_seconds during an exchange.
inline constexpr const char* kOverlap = "overlap";

std::vector<Named> list_operations();

/// Returns `operation`, followed by OPERATION:CODEC for each codec that it takes.
std::vector<std::string> with_codecs(const std::string& operation);

/// Throws if the case's operation cannot run on this topology.
void require_compatible(const Case& each, const topology::Topology& topology);

/// Collective. The case must have passed validate_case().
std::unique_ptr<Operation> make_operation(CaseFixture& fixture);
std::unique_ptr<Operation> make_baseline(CaseFixture& fixture);

}  // namespace skewbench::bench_comm
