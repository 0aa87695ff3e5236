// --time-on: the simulated times of a case on several networks, from one run.
#pragma once

#include <string>
#include <vector>

#include "bench/train/settings/settings.h"

namespace skewbench::train {

/// Throws unless a run's communication trace is valid on any network. `option` is named in the error.
void check_can_be_replayed(const Settings& settings, const exchange::Communicator& communicator, const char* option);

/// Runs the algorithm once, and replays its trace on each network. Returns CSV with a row for each network and
/// evaluation. A built-in algorithm gets gradients of zero, so this throws unless its messages have fixed sizes.
/// The settings must enable comm_trace.
std::string time_on_networks(const Settings& settings, const std::vector<std::string>& names,
                             const exchange::Communicator& communicator);

}  // namespace skewbench::train
