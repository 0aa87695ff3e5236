// Stops kernels that never finish, such as infinite loops or spins on a flag that is never set.
#pragma once

#include <pthread.h>

#include <cstdint>

namespace skewbench::cuda_on_cpu {

struct Block;

/// Watches the blocks that this OS thread runs in `block` for as long as this object exists.
/// A block over its CPU time limit is flagged (Block::timed_out) and stops at its next emulator call. If it makes none,
/// a signal interrupts it. If that fails, the process exits. Each path reports the kernel, block and thread.
class WatchdogGuard {
 public:
  explicit WatchdogGuard(Block& block);
  ~WatchdogGuard();
  WatchdogGuard(const WatchdogGuard&) = delete;
  WatchdogGuard& operator=(const WatchdogGuard&) = delete;

 private:
  Block& block_;
};

/// The signal that interrupts a block that makes no emulator calls.
int timeout_signal();

}  // namespace skewbench::cuda_on_cpu
