// Resumes a run from its checkpoint, and saves it for the next attempt. io/checkpoint.h has the files.
#pragma once

#include "bench/train/io/checkpoint.h"
#include "bench/train/io/checkpoint_poll.h"
#include "bench/train/io/progress.h"
#include "bench/train/run/timers.h"

namespace skewbench::train {

class Restarts {
 public:
  /// Collective. Loads the latest checkpoint of `out` into `state`, if `has_checkpoints`. All of the state must be
  /// declared by now. The state and the communicator must outlive this object.
  Restarts(const std::string& out, bool has_checkpoints, Checkpoints::Identity identity, const CheckpointRules& rules,
           const StateTable& state, const exchange::Communicator& communicator);

  /// Returns where this attempt began, and the rows of all attempts up to now.
  const RunHistory& past() const { return past_; }
  void add_row(EvaluationRow row) { past_.rows.push_back(std::move(row)); }
  /// Returns the row of a step, or null. An attempt that was killed may have left rows from after its checkpoint.
  const EvaluationRow* find_row(int64_t step) const;

  /// On rank 0, returns a warning if an earlier attempt used a different instruction set, otherwise "".
  std::string instruction_set_warning() const;
  /// Logs which checkpoint was loaded, and which were not.
  void announce(Progress& progress) const;

  CheckpointAction action_after_step() { return poll_.after_step(); }  ///< collective
  /// Collective. Writes a checkpoint. A failure is an error if the run ends here, and otherwise a warning.
  void save(int64_t step, bool is_end, const Timers& timers, Progress& progress);
  void remove_checkpoints();  ///< collective
  /// Collective. Keeps only the latest checkpoint.
  void make_room_for_result();

 private:
  const StateTable& state_;
  const exchange::Communicator& communicator_;
  Checkpoints checkpoints_;
  RunHistory past_;
  CheckpointPoll poll_;
};

}  // namespace skewbench::train
