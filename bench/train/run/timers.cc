#include "bench/train/run/timers.h"

#include <cmath>

#include "comm/exchange/reordering.h"

namespace skewbench::train {
namespace {

/// Pairs each phase timer with its column in a row.
constexpr std::pair<double exchange::PhaseSeconds::*, std::vector<double> EvaluationRow::*> kPhases[] = {
    {&exchange::PhaseSeconds::compute, &EvaluationRow::seconds_compute},
    {&exchange::PhaseSeconds::exchange, &EvaluationRow::seconds_exchange},
    {&exchange::PhaseSeconds::wait, &EvaluationRow::seconds_wait},
    {&exchange::PhaseSeconds::mix, &EvaluationRow::seconds_mix},
    {&exchange::PhaseSeconds::evaluation, &EvaluationRow::seconds_evaluation}};

/// Returns this process's index in a column. A run has all ranks of the job, or one.
std::size_t own_column_entry(const exchange::Communicator& communicator) {
  return communicator.size() == 1 ? 0 : static_cast<std::size_t>(exchange::world_rank());
}

}  // namespace

void Timers::gather_into(EvaluationRow& row, std::vector<std::span<std::byte>> arrays) const {
  exchange::PhaseSeconds seconds = seconds_;
  seconds.mix += seconds.encode + seconds.decode;  // these have no columns
  for (const auto& [phase, column] : kPhases) {
    const bool is_measured = !on_device_ || phase == &exchange::PhaseSeconds::evaluation;
    (row.*column).assign(static_cast<std::size_t>(communicator_.size()), 0);
    (row.*column).at(own_column_entry(communicator_)) = is_measured ? seconds.*phase : std::nan("");
    arrays.push_back(exchange::writable_bytes(row.*column));
  }
  exchange::merge_ranks(communicator_, arrays);
  row.seconds_total = MPI_Wtime() - start_;
}

void Timers::restore(const EvaluationRow& row) {
  for (const auto& [phase, column] : kPhases) {
    const double seconds = (row.*column).at(own_column_entry(communicator_));
    if (!std::isnan(seconds)) seconds_.*phase = seconds;  // PhaseTimer would spread a NaN to the other phases
  }
  start_ = MPI_Wtime() - row.seconds_total;
}

}  // namespace skewbench::train
