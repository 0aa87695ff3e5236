// Marks host waits for the device. CUDA busy-waits, so the watchdog cannot distinguish them from computation
// by CPU time.
#pragma once

#include <atomic>
#include <cstdint>

namespace skewbench::device {

/// Scope guard for one wait.
struct HostWait {
  static inline std::atomic<uint64_t> count{0};  ///< incremented on entry and exit, so odd during a wait
  HostWait() { ++count; }
  ~HostWait() { ++count; }
};

}  // namespace skewbench::device
