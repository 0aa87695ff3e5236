// Errors raised on all ranks. They allow a clean shutdown, whereas an error on one rank aborts the others.
#pragma once

#include "base/error.h"

namespace skewbench::train {

/// An error that all ranks throw with the same message, so one prints it and all exit.
/// Any other error is local to one rank, and the other ranks may be waiting for that one.
class CollectiveError : public Error {
 public:
  using Error::Error;
};

/// Calls an action that fails on all ranks or on none, and rethrows its error as a CollectiveError.
template <class Action>
auto agreed(Action action) {
  try {
    return action();
  } catch (const Error& error) {
    throw CollectiveError(error.what());
  }
}

}  // namespace skewbench::train
