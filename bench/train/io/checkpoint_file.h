// The file of one checkpoint, and how the ranks write and read it together.
//
//   prefix    the offset and the checksum of the summary
//   records   one for each worker: its arrays, those of its outgoing edges, and its growing state
//   summary   what all ranks need, with the offset and the checksum of each record
//
// The bytes do not depend on the number of ranks. Each rank writes the records of its workers by MPI-IO, and reads only
// those. If that fails, as on a host that does not share rank 0's folder, its records pass through rank 0.
// The number of collectives depends on neither the workers nor the arrays.
#pragma once

#include <string>
#include <vector>

#include "bench/train/io/checkpoint_stream.h"
#include "comm/exchange/mpi_support.h"
#include "kernels/device/state.h"

namespace skewbench::train {

struct WorkerRecord {
  ByteRange range;
  int64_t checksum = 0;
};

struct WriteOutcome {
  std::string error;  ///< why the file is incomplete, or ""
  int ranks_through_rank_0 = 0;
};

/// Transfers the global arrays, which belong in the summary. Throws if the checkpoint has other arrays.
void transfer_global_state(CheckpointStream& stream, const StateTable& state);

/// Collective. Replaces the file `path`, and returns once it is on disk. Only rank 0 calls `summary`.
/// The outcome is known on rank 0. Throws on all ranks if growing state cannot be serialised.
WriteOutcome write_checkpoint_file(const std::string& path, const StateTable& state,
                                   const std::function<void(CheckpointStream&, std::vector<WorkerRecord>&)>& summary,
                                   const exchange::Communicator& communicator);

/// Returns the bytes of a file's summary. Throws a description of the damage.
std::string read_checkpoint_summary(const std::string& path);

/// Reads the records of a checkpoint twice, so that a damaged one leaves the state as it was.
class RecordReader {
 public:
  /// Collective. Verifies the checksums of `records`, which has an entry for each worker.
  RecordReader(std::string path, std::vector<WorkerRecord> records, const StateTable& state,
               const exchange::Communicator& communicator);

  const std::string& damage() const { return damage_; }  ///< on rank 0: a description, or ""

  /// Collective. Loads the records into the state. Throws on all ranks if they do not fit it.
  void load() const;

 private:
  struct RankPart {
    int first, last;  // workers
    bool needs_rank_0;
  };
  ByteRange byte_range(const RankPart& part) const;
  std::string why_damaged(const RankPart& part) const;
  void send_to_other_ranks() const;
  void load_own(CheckpointStream& stream) const;

  const std::string path_;
  const std::vector<WorkerRecord> records_;
  const StateTable& state_;
  const exchange::Communicator& communicator_;
  RankPart own_;
  std::vector<RankPart> parts_;  // on rank 0
  std::string damage_;
};

}  // namespace skewbench::train
