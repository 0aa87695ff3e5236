// What a run ran on: the `environment` group of a result file (results/schema.md).
#pragma once

#include <mpi.h>

#include <string>
#include <utility>
#include <vector>

namespace skewbench::harness {

/// Ranks, the physical cores they may use, over all hosts, and where they are.
struct Cores {
  int ranks = 1;
  int cores = 1;
  bool is_oversubscribed = false;       ///< some host has more threads of ranks than cores for them: its times are no timings
  std::vector<std::string> hosts = {};  ///< of each rank
};

/// Collective over `communicator`. A host's cores are the union of what its ranks are allowed to run on, because a
/// launcher may bind each rank to a core of its own; so two ranks bound to one core count as oversubscribed. `threads`: of each rank.
/// The hardware threads of a core count once. A CPU quota and a Slurm allocation cap the count.
Cores count_cores(MPI_Comm communicator, int threads = 1);

/// The host of each rank as "n1: 0-3 8-11, n2: 4-7 12-15"; every second rank from 0 to 6 is 0-6:2.
std::string placement_text(const std::vector<std::string>& hosts);

/// Environment variables that decide how MPI, UCX and NCCL work, as NAME=VALUE, sorted, with blanks between. Not what a launcher tells each
/// rank about itself, which is another one in every run, and nothing that opens a door: keys, addresses, places of sockets.
std::string communication_settings();

/// The keys of schema.md's `environment` group in its order, then `host`. Local: meant for rank 0. What cannot be found
/// out is "unknown", and "none" what there is not. `argv`: the command line as one string.
///
/// The git revision is that of the tree which holds the running executable, asked of git now: the tree may have changed
/// since the build. "unknown" without git, or where the executable is not inside a tree of this suite.
std::vector<std::pair<std::string, std::string>> describe_environment(const Cores& cores, const std::string& argv);

}  // namespace skewbench::harness
