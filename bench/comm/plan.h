// Turns the options into a list of cases, and chooses the ranks of each. Nothing here communicates.
#pragma once

#include <string>
#include <vector>

#include "bench/comm/case.h"

namespace skewbench::bench_comm {

/// The user's choices. An empty list leaves that axis as in the default run.
struct Selection {
  std::vector<std::string> operations{}, topologies{}, transports{}, memory = {"host"};
  std::vector<int> workers{}, ranks{};
  std::vector<int64_t> sizes{};
  bool is_quick = false;  ///< a small part of the default run
  TimingRules timing = TimingRules::standard;
  std::vector<Case> cases{};  ///< if there are any, they replace all of the above

  bool uses_device() const;
};

/// Returns the selected cases for a job, with sizes innermost. `hosts` has the host name of each of its ranks.
/// Throws for an unknown name. Impossible combinations are left to validate_case().
std::vector<Case> plan_cases(const Selection& selection, const std::vector<std::string>& hosts);

/// Returns the ranks that run a planned case, in ascending order from 0. Its hosts give their first ranks in turn.
std::vector<int> choose_ranks(const Case& config, const std::vector<std::string>& hosts);

}  // namespace skewbench::bench_comm
