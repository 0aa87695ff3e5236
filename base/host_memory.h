// The host memory that a process can still get, and errors that say so.
//
// Linux grants more memory than it has, and kills the process that then writes to it. Large allocations ask first.
#pragma once

#include <cmath>
#include <cstdint>
#include <new>
#include <stdexcept>
#include <string>

namespace skewbench {

/// A std::bad_alloc with a message for the user.
class OutOfMemory : public std::bad_alloc {
 public:
  explicit OutOfMemory(const std::string& message) : message_(message) {}
  const char* what() const noexcept override { return message_.what(); }

 private:
  std::runtime_error message_;  // unlike a string, it is copied without memory
};

/// The bytes that the strictest of some limits leaves.
struct FreeMemory {
  double bytes = INFINITY;
  const char* limit = "";

  std::string text() const;  ///< such as "ulimit -v leaves 1.2 GB"
};

enum class Swap { excluded, included };

/// For all processes of the job on this host: what the machine and the control groups (v1 or v2) leave.
/// Cached files count as free.
FreeMemory free_on_host(Swap swap = Swap::included);

/// For this process: what `ulimit -v` and `ulimit -d` leave.
FreeMemory free_within_ulimit();

/// Throws OutOfMemory if the host lacks `bytes` more. Call it before you allocate and fill them.
/// It asks the system only after a 64th of the free memory has been requested.
void require_host_memory(int64_t bytes);

/// Makes a failed `new` throw OutOfMemory.
void explain_failed_allocations();

}  // namespace skewbench
