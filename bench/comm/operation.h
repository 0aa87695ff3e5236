// The timed operations. Each wraps a production class of comm/ and its reference.
// To add one, add a class and a table entry to operation.cc (docs/comm_cpp.md).
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "bench/comm/case_fixture.h"
#include "bench/comm/limits.h"
#include "comm/gossip/gossip.h"

namespace skewbench::bench_comm {

class Operation {
 public:
  virtual ~Operation() = default;
  /// Does any set-up that a round needs besides its inputs. Not timed.
  virtual void prepare(int64_t /*round*/, int /*slot*/) {}
  /// Collective. Runs one round on the vectors of a slot.
  virtual void run(int64_t round, int slot) = 0;
  /// Describes the first bitwise difference from the reference, or returns an empty string.
  /// Collective, and called for every round in order, unless the case repeats calls.
  virtual std::string check(int64_t round, int slot) = 0;
  /// The bytes that a round must read plus those that it must write on this rank, each counted once.
  /// 0 if it only passes pointers.
  virtual int64_t touched_bytes() const = 0;
  /// If it does, only the first round after new inputs can be checked.
  virtual bool overwrites_inputs() const { return false; }
};

using Vectors = std::vector<std::vector<float>>;

/// Base class for elementwise operations. The inputs are periodic, so the reference needs to compute only one period.
class PeriodicOperation : public Operation {
 public:
  explicit PeriodicOperation(CaseFixture& fixture) : fixture_(fixture) {}
  std::string check(int64_t round, int slot) override {
    const Vectors want = reference(round, fixture_.inputs(round, fixture_.period()));
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i) {
      const std::string mismatch =
          fixture_.compare(result(i, slot), want[static_cast<std::size_t>(i)].data(), fixture_.period());
      if (!mismatch.empty()) return fmt::format("round {}, worker {}: {}", round, i, mismatch);
    }
    return "";
  }
  int64_t touched_bytes() const override { return 2 * fixture_.local_bytes(); }  // a source and a result per worker

 protected:
  virtual Vectors reference(int64_t round, const Vectors& x) = 0;  ///< all workers' results
  virtual const float* result(int worker, int slot) { return fixture_.results(slot)(worker); }
  CaseFixture& fixture_;
};

/// Base class for weighted sums over neighbours.
class WeightedOperation : public PeriodicOperation {
 public:
  WeightedOperation(CaseFixture& fixture, topology::Topology weighted)
      : PeriodicOperation(fixture), weighted_(std::move(weighted)) {}

 protected:
  Vectors reference(int64_t round, const Vectors& x) override {
    return gossip::group_gossip_ref<float>(weighted_.group_size, x, [&](const Vectors& means) {
      Vectors mixed;
      gossip::gossip_ref<float>(weighted_.named(), round, means, mixed);
      return mixed;
    });
  }
  const topology::Topology weighted_;
};

/// Collective.
using MakeOperation = std::unique_ptr<Operation> (*)(CaseFixture&);

template <class T>
std::unique_ptr<Operation> make(CaseFixture& fixture) {
  return std::make_unique<T>(fixture);
}

/// An implementation with one MPI_Neighbor_alltoallv, for the transport kBaseline.
struct Baseline {
  MakeOperation make = nullptr;
  NeighbourAlltoallv::Edges edges{};  ///< whose vectors it packs
};
Baseline exchange_baseline();
Baseline gossip_baseline();

/// The topologies that an operation accepts.
enum class Graphs {
  any,
  weighted,  ///< those with mixing weights
  trees,     ///< of any other that is selected, it takes a spanning tree
  complete,  ///< an all-reduce, which ignores the selected topologies
};

/// Everything that the benchmark knows about an operation.
struct OperationEntry {
  std::string name, description;

  // The implementations. Only the first is required.
  MakeOperation make;
  MakeOperation make_low_precision = nullptr;  ///< for NAME:bf16, NAME:int8 and NAME:int4
  MakeOperation make_compressed = nullptr;     ///< for NAME:CODEC with any other codec; it needs a single lane
  Baseline baseline{};

  Graphs graphs = Graphs::any;
  bool supports_lanes = false;   ///< whether a topology may split the vector over several graphs
  bool supports_groups = false;  ///< whether it takes :group=G, so that the topology links groups of workers
  bool overlaps = false;         ///< whether a round computes for CaseFixture::compute_seconds
  bool is_repeatable = false;    ///< whether, without a codec, a round depends only on the vectors of its slot
  /// Its memory in vectors, so that a row that cannot fit is skipped.
  int vectors_per_worker = 2, vectors_per_edge = 0;

  // Defaults. If the user names the operation, it runs on the first topology only.
  int min_workers = 1;
  std::vector<std::string> topologies = {"ring"}, transports = {"auto"};
  bool is_in_default_run = false;

  /// Returns null if the operation does not take the codec.
  MakeOperation with_codec(const codec::Choice& choice) const {
    const bool is_all_reduce = graphs == Graphs::complete;
    if (choice.needs_differences() && is_all_reduce) return nullptr;
    if (choice.group_size() > 1 && !is_all_reduce) return nullptr;
    return choice.is_low_precision() ? make_low_precision : make_compressed;
  }
};

const std::vector<OperationEntry>& operation_table();

/// Returns the entry of NAME or NAME:CODEC. Throws if there is none.
const OperationEntry& find_operation(const std::string& operation);

/// Throws if the case's operation cannot run with its codec, its transport and this topology.
void require_compatible(const Case& each, const topology::Topology& topology);

/// Collective. The case must have passed validate_case().
std::unique_ptr<Operation> make_operation(CaseFixture& fixture);

}  // namespace skewbench::bench_comm
