// The wall-clock time of a run, in total and by phase. It accumulates across restarts.
//
// On a device, the phases of a step are NaN. The host only queues their work, and later waits for it in another phase.
#pragma once

#include "bench/train/io/result_file.h"
#include "bench/train/step/context.h"

namespace skewbench::train {

class Timers {
 public:
  /// The references must outlive this object.
  Timers(exchange::PhaseSeconds& seconds, const exchange::Communicator& communicator, bool on_device)
      : seconds_(seconds), communicator_(communicator), on_device_(on_device) {}

  void start() { start_ = MPI_Wtime(); }
  /// Collective. Fills in the row's seconds. The same call of exchange::merge_ranks() also merges `arrays`.
  void gather_into(EvaluationRow& row, std::vector<std::span<std::byte>> arrays = {}) const;
  void restore(const EvaluationRow& row);  ///< Resumes from the row's seconds.

 private:
  exchange::PhaseSeconds& seconds_;
  const exchange::Communicator& communicator_;
  const bool on_device_;
  double start_ = 0;
};

}  // namespace skewbench::train
