// Describes the machine and software of a run for the `environment` group of a result file (docs/schema.md).
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "comm/exchange/mpi_support.h"

namespace skewbench::harness {

/// The number of ranks and of physical cores available to them, over all hosts.
struct Cores {
  int ranks = 1;
  int cores = 1;
  bool is_oversubscribed = false;       ///< some host has more threads than cores, so times are unreliable
  std::vector<std::string> hosts = {};  ///< [rank]
  std::string model = {};               ///< CPU model, from format_by_rank(); empty for this host's model
};

/// Collective. `threads` is the number per rank. A host's cores are the union of its ranks' affinity masks,
/// so two ranks bound to one core count as oversubscribed. The hardware threads of a core count once.
/// A CPU quota and a Slurm allocation cap the count.
Cores count_cores(MPI_Comm communicator, int threads = 1);

/// The two halves of count_cores(), for a caller that gathers further properties in the same collective.
/// The first is collective on `host`.
exchange::Properties core_properties(const exchange::Communicator& host, int threads);
Cores cores_from(const exchange::PropertiesByRank& properties);

/// The host of each rank as "n1: 0-3 8-11, n2: 4-7 12-15"; every second rank from 0 to 6 is 0-6:2.
std::string placement_text(const std::vector<std::string>& hosts);

/// Returns the text if all ranks have the same, and otherwise each text with its ranks: "AVX-512: 0 2, AVX2: 1".
std::string format_by_rank(const std::vector<std::string>& texts);

/// The name and version of the compiler that built this program.
std::string compiler();

/// Returns the environment variables that configure MPI, UCX and NCCL, as sorted NAME=VALUE pairs separated by spaces.
/// Omits per-rank launcher variables and sensitive values: keys, addresses and socket paths.
std::string communication_settings();

/// Removes the environment variables by which oneDNN and PyTorch would change their arithmetic or its speed, also for
/// child processes. Only SKEWBENCH_MAX_CPU_ISA limits oneDNN's instruction set. Call it first in main().
void ignore_onednn_variables();

/// Removes the environment variables whose names match a regular expression. Returns whether there were any.
bool unset_variables(const std::string& pattern);

/// Returns the entries of the `environment` group in schema order, then `host`. Not collective; intended for rank 0.
/// Values are "unknown" if they cannot be determined and "none" if absent. `argv` is the command line.
///
/// The git revision is queried at run time from the tree that contains the executable,
/// so it may be newer than the build. It is "unknown" without git or outside a skewbench tree.
std::vector<std::pair<std::string, std::string>> describe_environment(const Cores& cores, const std::string& argv);

}  // namespace skewbench::harness
