// Runs the rounds of an operation, times them and verifies their results.
#pragma once

#include <numeric>
#include <string>
#include <vector>

#include "bench/comm/operation.h"

namespace skewbench::bench_comm {

/// Collective. Replaces `values` by their elementwise reduction over the ranks.
template <class T>
void reduce(std::vector<T>& values, MPI_Datatype type, MPI_Op operation, const exchange::Communicator& communicator) {
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, values.data(), static_cast<int>(values.size()), type, operation,
                         communicator.handle()));
}

/// Takes timing samples. The graphs of a topology carry different loads, so a sample covers whole periods.
class Sampler {
 public:
  Sampler(CaseFixture& fixture, Operation& operation)
      : fixture_(fixture), operation_(operation), communicator_(fixture.communicator) {}

  /// Collective. Fills every slot with the inputs of its next round.
  void fill();

  /// Collective. Takes a sample, and returns the mean seconds per round on the slowest rank.
  double sample();

  /// Collective. Runs `samples` samples of `calls` rounds each on untouched buffers, with a barrier before each sample
  /// and a wait for the device after it. Returns the seconds per round of each, as the mean over the ranks.
  /// The first `warm_up` samples come in addition. Needs a single slot. Verifies the last round, if that is possible.
  std::vector<double> repeat(int warm_up, int samples, int calls);

  int rounds_per_sample() const { return std::lcm(fixture_.slots, fixture_.topology.named().period); }
  int64_t rounds() const { return rounds_; }
  const std::string& mismatch() const { return mismatch_; }

 private:
  void fill_slot(int slot, int64_t round);
  void check_slot(int slot, int64_t round);
  double time_batch();

  CaseFixture& fixture_;
  Operation& operation_;
  const exchange::Communicator& communicator_;
  int64_t rounds_ = 0;
  std::string mismatch_;
};

}  // namespace skewbench::bench_comm
