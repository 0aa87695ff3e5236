// Everything around the steps of a case: set-up, evaluations, checkpoints and the result file.
// The loop is in train_main.cc.
#pragma once

#include <memory>
#include <string>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/io/checkpoint.h"
#include "bench/train/io/checkpoint_poll.h"
#include "bench/train/io/progress.h"
#include "bench/train/settings/settings.h"
#include "bench/train/step/collective_error.h"
#include "comm/exchange/mpi_support.h"

namespace skewbench::train {

class CaseRunner {
 public:
  virtual ~CaseRunner() = default;
  /// Collective. Prepares the next step, or returns false if the run is over.
  virtual bool begin_step() = 0;
  virtual Algorithm& algorithm() = 0;
  /// Collective. Checks for divergence, evaluates and writes a checkpoint, each when due.
  virtual void end_step() = 0;
  /// PASSED, DIVERGED, or STOPPED (on request). Empty until the run is over.
  virtual const std::string& verdict() const = 0;
};

/// Collective. Starts a case that writes `out` (NAME.h5), or resumes it from its checkpoint.
/// The arguments must outlive it.
std::unique_ptr<CaseRunner> start_case(const Settings& settings, const std::string& out,
                                       const std::string& command_line, const exchange::Communicator& communicator,
                                       Progress& progress, const CheckpointRules& rules = {});

}  // namespace skewbench::train
