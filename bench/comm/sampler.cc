#include "bench/comm/sampler.h"

namespace skewbench::bench_comm {

void Sampler::fill() {
  MPI_CALL(MPI_Barrier(communicator_.handle()));  // checks may read the vectors of other ranks in place
  for (int slot = 0; slot < fixture_.slots; ++slot) {
    for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
      fixture_.write_input(i, rounds_ + slot, fixture_.memory(), fixture_.sources(slot)(i));
    operation_.prepare(rounds_ + slot, slot);
  }
  fixture_.memory().wait();
}

double Sampler::sample() {
  std::vector<double> seconds(static_cast<std::size_t>(rounds_per_sample() / fixture_.slots));  // [batch]
  for (double& batch : seconds) batch = time_batch();
  reduce(seconds, MPI_DOUBLE, MPI_MAX, communicator_);
  return std::accumulate(seconds.begin(), seconds.end(), 0.0) / rounds_per_sample();
}

/// Fills the inputs, synchronises the ranks, runs one round per slot and verifies the results.
/// Returns the seconds of those rounds on this rank.
double Sampler::time_batch() {
  fill();
  MPI_CALL(MPI_Barrier(communicator_.handle()));
  const double start = MPI_Wtime();
  exchange::activity.step = rounds_;
  for (int slot = 0; slot < fixture_.slots; ++slot) operation_.run(rounds_ + slot, slot);
  fixture_.memory().wait();
  const double seconds = MPI_Wtime() - start;
  for (int slot = 0; slot < fixture_.slots; ++slot) {
    const std::string found = operation_.check(rounds_ + slot, slot);
    if (mismatch_.empty()) mismatch_ = found;
  }
  rounds_ += fixture_.slots;
  return seconds;
}

}  // namespace skewbench::bench_comm
