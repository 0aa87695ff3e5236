// Registry of translated kernels, keyed by the names in nvcc's host code.
#pragma once

#include <cstdint>
#include <string>

#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {

/// Returns null if no translated file defines the kernel.
const Kernel* find_kernel(const std::string& name);

/// Returns the offset of dynamic shared memory.
inline uint32_t shared_begin(const Kernel& kernel) { return (kernel.static_shared_bytes + 15) / 16 * 16; }

}  // namespace skewbench::cuda_on_cpu
