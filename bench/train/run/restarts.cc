#include "bench/train/run/restarts.h"

#include <algorithm>

#include "base/partial_file.h"
#include "bench/train/step/collective_error.h"
#include "kernels/products/dnnl_version.h"

namespace skewbench::train {
namespace {

/// Separates the instruction set and the last step of each attempt in a history.
constexpr std::string_view kToStep = " to step ";

}  // namespace

Restarts::Restarts(const std::string& out, bool has_checkpoints, Checkpoints::Identity identity,
                   const CheckpointRules& rules, const StateTable& state, const exchange::Communicator& communicator)
    : state_(state), communicator_(communicator), checkpoints_(out, std::move(identity), rules, communicator),
      past_(has_checkpoints ? checkpoints_.read(state) : RunHistory()), poll_(rules.seconds, communicator) {}

const EvaluationRow* Restarts::find_row(int64_t step) const {
  const auto row = std::ranges::find(past_.rows, step, &EvaluationRow::step);
  return row == past_.rows.end() ? nullptr : &*row;
}

std::string Restarts::instruction_set_warning() const {
  const std::string own = dnnl_support::instruction_set();
  const std::string_view history = past_.history;
  for (std::size_t end = history.find(kToStep); end != history.npos; end = history.find(kToStep, end + 1)) {
    if (history.substr(0, end).ends_with(" with " + own)) continue;
    return fmt::format("an earlier attempt had another instruction set than {}, so a rerun may not be bit-identical",
                       own);
  }
  return "";
}

void Restarts::announce(Progress& progress) const {
  for (const std::string& warning : checkpoints_.warnings()) progress.log("WARNING: " + warning);
  if (past_.costs.step > 0)
    progress.log(fmt::format("resuming after step {} (so far: {})", past_.costs.step, past_.history));
  if (const std::string warning = instruction_set_warning(); !warning.empty()) progress.log("WARNING: " + warning);
}

void Restarts::save(int64_t step, bool is_end, const Timers& timers, Progress& progress) {
  const exchange::ScopeCounter saving(exchange::activity.saves);
  RunHistory past = past_;
  past.costs.step = step;
  timers.gather_into(past.costs);
  if (!past.history.empty()) past.history += ", ";
  past.history += fmt::format("{} ranks on {} with {}{}{}", communicator_.size(), host_name(),
                              dnnl_support::instruction_set(), kToStep, step);
  const double start = MPI_Wtime();
  const int relayed_before = checkpoints_.ranks_through_rank_0();
  const std::string error = checkpoints_.write(state_, std::move(past));
  const int relayed = checkpoints_.ranks_through_rank_0();
  if (error.empty() && relayed > relayed_before)
    progress.log(fmt::format("{} of {} ranks cannot write to rank 0's folder, so rank 0 saves their workers", relayed,
                             communicator_.size()));
  if (!error.empty() && is_end)
    throw CollectiveError(fmt::format("no checkpoint could be written after step {}: {}", step, error));
  if (!error.empty())
    progress.log(fmt::format("WARNING: no checkpoint was written after step {}: {}", step, error));
  else if (is_end)
    progress.log(
        fmt::format("stopped on request after step {}, with a checkpoint within {:.2g} s; repeat the command to resume",
                    step, MPI_Wtime() - start));
}

void Restarts::make_room_for_result() {
  agreed([&] {
    exchange::agree(communicator_, [&] {
      if (communicator_.rank() == 0) checkpoints_.remove_older();
    });
  });
}

void Restarts::remove_checkpoints() {
  agreed([&] {
    exchange::agree(communicator_, [&] {
      if (communicator_.rank() == 0) checkpoints_.remove_all();
    });
  });
}

}  // namespace skewbench::train
