// The checksums of the user's modules and task. python/skewbench/user_sources.py computes them.
#pragma once

#include <string>
#include <vector>

#include "comm/exchange/mpi_support.h"

namespace skewbench::train {

class PythonProcess;

/// Collective. Returns words for the task and the modules that any rank has imported, sorted, each after a blank.
/// The modules of an `earlier` such text count as imported, with their present content.
/// `processes` are this rank's; null pointers are skipped, and must be null on all ranks.
/// Python also completes its replica check, so call this before writing a checkpoint or a result.
std::string gather_user_sources(const exchange::Communicator& communicator,
                                const std::vector<PythonProcess*>& processes, const std::string& earlier);

/// Throws if a text of gather_user_sources() has two versions of a module.
void require_same_sources(const std::string& sources);

/// Returns the path of the first source of `earlier` that `present` lacks or has with another content, or "".
/// Files may have moved.
std::string first_changed_source(const std::string& earlier, const std::string& present);

}  // namespace skewbench::train
