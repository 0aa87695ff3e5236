#include "bench/train/io/checkpoint_poll.h"

#include <signal.h>

#include <algorithm>
#include <cmath>

namespace skewbench::train {
namespace {

constexpr double kUsualSecondsBetweenVotes = 1;
constexpr double kMaxSecondsBetweenVotes = 5;
// A stop takes up to two votes, and a terminated mpirun leaves its ranks only one second.
constexpr double kSecondsBetweenVotesOnOneHost = 0.25;

/// Collective.
double usual_seconds_between_votes(const exchange::Communicator& communicator) {
  return communicator.host().size() == communicator.size() ? kSecondsBetweenVotesOnOneHost : kUsualSecondsBetweenVotes;
}

bool is_requested() {
  if (exchange::activity.stop_requested) return true;
  sigset_t pending;
  return sigpending(&pending) == 0 && sigismember(&pending, SIGUSR1) == 1;
}

}  // namespace

void listen_for_requests() { exchange::block_signal(SIGUSR1); }

CheckpointPoll::CheckpointPoll(double seconds, const exchange::Communicator& communicator)
    : seconds_(seconds), usual_seconds_between_votes_(usual_seconds_between_votes(communicator)), votes_(communicator),
      written_at_(MPI_Wtime()), voted_at_(written_at_) {}

CheckpointAction CheckpointPoll::after_step() {
  if (action_was_due_) {
    action_was_due_ = false;
    written_at_ = MPI_Wtime();
    vote();
    return CheckpointAction::none;
  }
  const bool is_pending = !votes_.progress();
  if (is_pending) vote_seconds_ = MPI_Wtime() - voted_at_;
  ++steps_since_vote_;
  if (steps_since_vote_ < steps_between_votes_) return CheckpointAction::none;

  const std::vector<int64_t> highest = votes_.take();
  // Otherwise the wait would pass for a long step, and the next vote would get too few steps again.
  if (is_pending) vote_seconds_ = MPI_Wtime() - voted_at_;
  if (!highest.empty()) {
    steps_between_votes_ = highest[1];
    const auto action = static_cast<CheckpointAction>(highest[0]);
    action_was_due_ = action != CheckpointAction::none;
    if (action_was_due_) return action;
  }
  vote();
  return CheckpointAction::none;
}

/// A vote also proposes how many steps the next one gets, because all ranks must read that after the same step.
void CheckpointPoll::vote() {
  votes_.start({static_cast<int64_t>(local_action()), steps_for_next_vote()});
  voted_at_ = MPI_Wtime();
  vote_seconds_ = 0;
  steps_since_vote_ = 0;
}

CheckpointAction CheckpointPoll::local_action() const {
  if (is_requested()) return CheckpointAction::write_and_stop;
  if (seconds_ > 0 && MPI_Wtime() - written_at_ >= seconds_) return CheckpointAction::write;
  return CheckpointAction::none;
}

/// A vote gets twice the time that the last one has needed, if that is more than usual.
int64_t CheckpointPoll::steps_for_next_vote() const {
  double wanted = std::clamp(2 * vote_seconds_, usual_seconds_between_votes_, kMaxSecondsBetweenVotes);
  if (seconds_ > 0) wanted = std::min(wanted, seconds_);
  const double seconds_per_step = std::max(MPI_Wtime() - voted_at_, 1e-9) / static_cast<double>(steps_since_vote_);
  // The interval at most doubles, because the first steps may have been unusually short.
  return std::clamp<int64_t>(std::llround(wanted / seconds_per_step), 1, 2 * steps_between_votes_);
}

}  // namespace skewbench::train
