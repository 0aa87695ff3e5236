#include "bench/comm/sampler.h"

namespace skewbench::bench_comm {

void Sampler::fill() {
  MPI_CALL(MPI_Barrier(communicator_.handle()));  // checks may read the vectors of other ranks in place
  for (int slot = 0; slot < fixture_.slots; ++slot) fill_slot(slot, rounds_ + slot);
  fixture_.memory().wait();
}

void Sampler::fill_slot(int slot, int64_t round) {
  for (int i = fixture_.placement.first(); i < fixture_.placement.last(); ++i)
    fixture_.write_input(i, round, fixture_.memory(), fixture_.sources(slot)(i));
  operation_.prepare(round, slot);
}

void Sampler::check_slot(int slot, int64_t round) {
  const std::string found = operation_.check(round, slot);
  if (mismatch_.empty()) mismatch_ = found;
}

double Sampler::sample() {
  std::vector<double> seconds(static_cast<std::size_t>(rounds_per_sample() / fixture_.slots));  // [batch]
  for (double& batch : seconds) batch = time_batch();
  reduce(seconds, MPI_DOUBLE, MPI_MAX, communicator_);
  return std::accumulate(seconds.begin(), seconds.end(), 0.0) / rounds_per_sample();
}

std::vector<double> Sampler::repeat(int warm_up, int samples, int calls) {
  std::vector<double> seconds(static_cast<std::size_t>(warm_up) + samples);
  const int64_t last = rounds_ + std::ssize(seconds) * calls - 1;
  MPI_CALL(MPI_Barrier(communicator_.handle()));  // as in fill()
  fill_slot(0, last);
  const Memory memory = fixture_.memory();
  memory.wait();
  for (double& sample : seconds) {
    exchange::activity.step = rounds_;
    MPI_CALL(MPI_Barrier(communicator_.handle()));
    const double start = MPI_Wtime();
    for (int call = 0; call < calls; ++call) operation_.run(rounds_++, 0);
    memory.wait();
    sample = MPI_Wtime() - start;
  }
  if (!operation_.overwrites_inputs()) check_slot(0, last);
  seconds.erase(seconds.begin(), seconds.begin() + warm_up);
  reduce(seconds, MPI_DOUBLE, MPI_SUM, communicator_);
  for (double& sample : seconds) sample /= static_cast<double>(calls) * communicator_.size();
  return seconds;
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
  for (int slot = 0; slot < fixture_.slots; ++slot) check_slot(slot, rounds_ + slot);
  rounds_ += fixture_.slots;
  return seconds;
}

}  // namespace skewbench::bench_comm
