// Formats findings.
#pragma once

#include <span>
#include <string>

#include "tools/emulator/machine/block.h"

namespace skewbench::cuda_on_cpu {

/// Returns a kernel's demangled name.
std::string demangled(const char* name);

/// "(3,0,0)"
std::string format_index(std::span<const uint32_t> index);

/// "thread (5,0,0)"
std::string thread_name(const Block& block, uint32_t thread);

/// "file:line: PTX text"
std::string at(const SourceLine* location);

/// Returns the full report of a finding in one thread.
std::string report(const Launch& launch, std::span<const uint32_t> block, const MachineThread& thread,
                   const SourceLine* location, const std::string& what);

}  // namespace skewbench::cuda_on_cpu
