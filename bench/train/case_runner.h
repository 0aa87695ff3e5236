// Everything around the steps of a case: set-up, evaluations, checkpoints and the result file. The loop is in train_main.cc.
#pragma once

#include <memory>
#include <string>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/results/checkpoint.h"
#include "bench/train/settings/settings.h"
#include "comm/exchange/mpi_support.h"

namespace skewbench::train {

/// An error that all ranks throw with the same message, so one prints it and all exit. Any other error is local to one rank, and the other
/// ranks may be waiting for that one.
class AgreedError : public Error {
 public:
  using Error::Error;
};

/// Calls an action that fails on all ranks or on none, and rethrows its error as an AgreedError.
template <class Action>
auto agreed(Action action) {
  try {
    return action();
  } catch (const Error& error) {
    throw AgreedError(error.what());
  }
}

class CaseRunner {
 public:
  virtual ~CaseRunner() = default;
  virtual bool begin_step() = 0;  ///< Collective. Prepares the next step, or returns false if the run is over.
  virtual Algorithm& algorithm() = 0;
  virtual void end_step() = 0;                     ///< Collective. Checks for divergence, evaluates and writes a checkpoint, each when due.
  virtual const std::string& verdict() const = 0;  ///< PASSED, DIVERGED, or STOPPED (on request). Empty until the run is over.
};

/// Collective. Starts a case that writes `out` (NAME.h5), or resumes it from its checkpoint. Settings and communicator must outlive it.
std::unique_ptr<CaseRunner> start_case(const Settings& settings, const std::string& out, const std::string& command_line,
                                       const exchange::Communicator& communicator, const CheckpointRules& rules = {});

}  // namespace skewbench::train
