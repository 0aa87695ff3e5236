// Checkpoints hold the full state of a run, so that it can resume on any number of ranks with bit-identical results.
//
// NAME.step-N.checkpoint, next to NAME.h5, is the state after N steps. It is written atomically. The last two are kept
// in case one is damaged. checkpoint_file.h has their layout, and how the ranks share the work.
#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "bench/train/io/result_file.h"
#include "comm/exchange/mpi_support.h"
#include "kernels/device/state.h"

namespace skewbench::train {

/// Policy for a checkpoint that was written by a different program or with different data.
enum class IfChanged { error, resume, restart };

struct CheckpointRules {
  double seconds = 600;  ///< interval between checkpoints; 0 means only on request
  IfChanged if_changed = IfChanged::error;
};

/// The progress of a run, saved in addition to its declared state.
struct RunHistory {
  std::vector<EvaluationRow> rows;  ///< sorted by step
  EvaluationRow costs;              ///< the current step and timers; other fields are unused
  std::string history;              ///< rank count, host and last step of each earlier attempt
};

/// Returns the checkpoints that earlier attempts have left beside the result `out`, complete or not.
std::vector<std::filesystem::directory_entry> checkpoint_files(const std::string& out);

class Checkpoints {
 public:
  /// The inputs that must match for a resumed run to equal an uninterrupted one.
  struct Identity {
    std::string case_string, program;
    std::function<std::string()> data;  ///< returns a hash; called once, on rank 0, at the first read or write
    /// Collective. Returns gather_user_sources() for the text of an earlier attempt.
    std::function<std::string(const std::string& earlier)> sources = [](const std::string&) { return std::string(); };
    /// Returns whether the first `steps` steps of another case are also those of this one. May throw to say why not.
    std::function<bool(const std::string& other_case, int64_t steps)> continues = nullptr;
  };
  /// The communicator must outlive this object.
  Checkpoints(const std::string& out, Identity identity, const CheckpointRules& rules,
              const exchange::Communicator& communicator);

  /// Collective. Loads the latest intact checkpoint into `state`.
  /// Returns its progress, including rows written after it, or step 0 if there is none.
  /// Throws on all ranks if this case cannot continue it, or if the rules reject a changed program or changed data.
  /// It also throws if there are checkpoints, but none can be read, unless the rule is to restart.
  RunHistory read(const StateTable& state);

  /// Collective. Writes a checkpoint and keeps the last two. On failure, returns the reason and keeps the earlier ones.
  /// On a full disk or quota, it calls remove_older() and tries again.
  /// Throws on all ranks if growing state cannot be serialised.
  std::string write(const StateTable& state, RunHistory past);

  /// Call on rank 0. Frees the space of all checkpoints but the latest, unless read() has found a damaged one.
  /// Returns whether it has removed any.
  bool remove_older();

  /// Call on rank 0 when the result is complete or the run starts from scratch.
  void remove_all();

  const std::vector<std::string>& warnings() const { return warnings_; }  ///< from read(), on rank 0
  /// On rank 0: how many other ranks could not write their workers themselves in the last write().
  int ranks_through_rank_0() const { return ranks_through_rank_0_; }

 private:
  struct Found {
    int64_t step;
    std::string path;
  };
  std::vector<Found> find() const;
  std::optional<RunHistory> read_unless_damaged(const std::string& path, const StateTable& state);
  bool is_damaged(const std::string& path, std::string damage);
  std::string what_changed(const std::string& program, const std::string& data_and_sources) const;
  void add_later_rows(std::vector<EvaluationRow>& rows) const;
  bool make_room_after(const std::string& error);
  const std::string& data_hash();

  const std::string out_;
  const Identity identity_;
  const CheckpointRules rules_;
  const exchange::Communicator& communicator_;
  std::string data_;  // cached hash
  std::vector<std::string> warnings_;
  int ranks_through_rank_0_ = 0;
};

}  // namespace skewbench::train
