// Decides after which steps all ranks write a checkpoint: when one is due, or when any rank has received SIGUSR1,
// SIGTERM or SIGINT. The watchdog receives the last two.
//
// The ranks vote in the background, and read each vote when they start the next. A vote gets one second, or up to five
// if it needs them, and at least a step. So a request takes effect within ten seconds or two steps.
// On a single host, votes are four times as frequent.
#pragma once

#include <cstdint>

#include "comm/exchange/background_maximum.h"

namespace skewbench::train {

constexpr int kStoppedOnRequest = 42;  ///< exit code after a signal: the run is unfinished and can be resumed

/// Makes SIGUSR1 request a checkpoint and a clean exit. Call it before MPI starts.
void listen_for_requests();

enum class CheckpointAction { none, write, write_and_stop };

class CheckpointPoll {
 public:
  /// `seconds` is the checkpoint interval; 0 means only on request. The communicator must outlive this object.
  CheckpointPoll(double seconds, const exchange::Communicator& communicator);

  /// Collective; call it after each step. Returns the same action on all ranks.
  CheckpointAction after_step();

 private:
  void vote();
  CheckpointAction local_action() const;
  int64_t steps_for_next_vote() const;

  const double seconds_, usual_seconds_between_votes_;
  exchange::BackgroundMaximum votes_;
  double written_at_, voted_at_;  // MPI_Wtime
  double vote_seconds_ = 0;       // how long the last one was seen to be under way
  int64_t steps_since_vote_ = 0;
  int64_t steps_between_votes_ = 1;  // the same on all ranks
  bool action_was_due_ = false;      // after the last step
};

}  // namespace skewbench::train
