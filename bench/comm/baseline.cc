// Straightforward MPI implementations that the transports are compared with.
// They use the same compiler flags as everything else.
#include <algorithm>
#include <cmath>

#include "bench/comm/limits.h"
#include "bench/comm/operation.h"

namespace skewbench::bench_comm {
namespace {

/// Counts the payload of every edge, as the transports do. Unlike them, the baseline sends a vector once per edge,
/// not once per rank.
void count_baseline_round(CaseFixture& fixture) {
  for (const auto& [from, to] : fixture.topology.graph(0).edges())
    if (fixture.placement.hosts(from)) fixture.count_message(from, to);
}

/// Packs one vector per directed edge, sends all with one MPI_Neighbor_alltoallv, and sums in a loop per worker.
class BaselineGossip : public WeightedOperation {
 public:
  explicit BaselineGossip(CaseFixture& fixture)
      : WeightedOperation(fixture, fixture.topology), weights_(fixture.topology.mixing(0)),
        messages_(fixture.communicator, fixture.placement, fixture.topology.graph(0), fixture.count,
                  NeighbourAlltoallv::Edges::all) {}
  void run(int64_t, int slot) override {
    const exchange::VectorOf<float> source = fixture_.sources(slot), destination = fixture_.results(slot);
    const int64_t count = fixture_.count;
    for (std::size_t k = 0; k < messages_.outgoing().size(); ++k)
      std::copy_n(source(messages_.outgoing()[k].from), count, messages_.message(k));
    messages_.round();
    for (int worker = fixture_.placement.first(); worker < fixture_.placement.last(); ++worker) {
      const topology::MixingRow& row = weights_.rows[static_cast<std::size_t>(worker)];
      float* __restrict sum = destination(worker);
      for (std::size_t k = 0; k < row.worker.size(); ++k) {
        const float* __restrict x =
            row.worker[k] == worker ? source(worker) : messages_.received(row.worker[k], worker);
        const float weight = static_cast<float>(row.weight[k]);
        if (k == 0)
          for (int64_t i = 0; i < count; ++i) sum[i] = weight * x[i];
        else
          for (int64_t i = 0; i < count; ++i) sum[i] = std::fma(weight, x[i], sum[i]);
      }
    }
  }
  std::string check(int64_t round, int slot) override {
    count_baseline_round(fixture_);
    return WeightedOperation::check(round, slot);
  }

 private:
  const topology::MixingMatrix& weights_;
  NeighbourAlltoallv messages_;
};

/// A bare MPI_Neighbor_alltoallv between ranks, without packing: the baseline for the latency of an exchange.
class AlltoallvOperation : public Operation {
 public:
  explicit AlltoallvOperation(CaseFixture& fixture) : fixture_(fixture) {
    for (int slot = 0; slot < fixture.slots; ++slot)
      calls_.push_back(std::make_unique<NeighbourAlltoallv>(fixture.communicator, fixture.placement,
                                                            fixture.topology.graph(0), fixture.count));
  }
  void prepare(int64_t round, int slot) override {
    NeighbourAlltoallv& call = *calls_[static_cast<std::size_t>(slot)];
    for (std::size_t k = 0; k < call.outgoing().size(); ++k)
      fixture_.write_input(call.outgoing()[k].from, round, Memory(), call.message(k));
  }
  void run(int64_t, int slot) override { calls_[static_cast<std::size_t>(slot)]->round(); }
  std::string check(int64_t round, int slot) override {
    const NeighbourAlltoallv& call = *calls_[static_cast<std::size_t>(slot)];
    count_baseline_round(fixture_);
    for (const auto& [from, to] : fixture_.topology.graph(0).edges()) {
      if (fixture_.placement.hosts(from) || !fixture_.placement.hosts(to)) continue;
      const std::string mismatch =
          fixture_.compare(call.received(from, to), fixture_.input(from, round), fixture_.period());
      if (!mismatch.empty()) return fmt::format("round {}, from worker {} to worker {}: {}", round, from, to, mismatch);
    }
    return "";
  }
  int64_t touched_bytes() const override { return 2 * fixture_.copied_bytes(); }

 private:
  CaseFixture& fixture_;
  std::vector<std::unique_ptr<NeighbourAlltoallv>> calls_;  // [slot]
};

}  // namespace

Baseline exchange_baseline() { return {make<AlltoallvOperation>, NeighbourAlltoallv::Edges::between_ranks}; }
Baseline gossip_baseline() { return {make<BaselineGossip>, NeighbourAlltoallv::Edges::all}; }

}  // namespace skewbench::bench_comm
