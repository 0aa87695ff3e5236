// The individual checks of inspect() (thread.h), for operations that make several accesses.
#pragma once

#include "tools/emulator/machine/block.h"

namespace skewbench::cuda_on_cpu {

/// One access: at a device address, or at an offset in shared memory.
struct MemoryAccess {
  Block& block;
  MachineThread& me;
  uint64_t address;
  uint32_t bytes;
  Access access;
  const SourceLine* location;
  const void* stored = nullptr;  ///< the value written, if known
};

/// Checks bounds and races. The caller checks alignment.
/// The size is 1, 2, or a multiple of 4 at a word-aligned address.
void inspect_global(const MemoryAccess& what);

/// Checks bounds, pending copies, uninitialised bytes and races.
void inspect_shared(const MemoryAccess& what);

/// Checks only that the access is within the block's shared memory.
void check_shared_bounds(const MemoryAccess& what);

/// Checks that no pending cp.async writes to these bytes.
void check_pending_copies(const MemoryAccess& what);

[[noreturn]] void fail_access(const MemoryAccess& what, cudaError_t error, const std::string& text);

/// "a read of 4 bytes of shared memory at offset 16"
std::string describe_shared(const MemoryAccess& what);
std::string describe_global(const MemoryAccess& what);

}  // namespace skewbench::cuda_on_cpu
