// Marks the host's waits for the device. CUDA spins in them, so a watchdog cannot tell them from computing by processor time.
#pragma once

#include <atomic>
#include <cstdint>

namespace skewbench::device {

/// Lives for the length of one wait.
struct HostWait {
  static inline std::atomic<uint64_t> count{0};  ///< beginnings and ends so far: odd during a wait
  HostWait() { ++count; }
  ~HostWait() { ++count; }
};

}  // namespace skewbench::device
