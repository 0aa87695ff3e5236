// --time-on: the virtual times of a case on several networks, without gradients.
#pragma once

#include <string>
#include <vector>

#include "bench/train/settings/settings.h"

namespace skewbench::train {

/// Runs the algorithm once with gradients of zero, and repeats its computations and messages
/// on a clock for each network. Returns CSV with a row for each network and evaluation.
/// Its times are the largest virtual_seconds of the case with that --network.
/// The progress and the chosen defaults go to the standard error, because programs read the table.
/// Throws on several ranks, and if the case's messages may depend on its data.
std::string time_on_networks(const Settings& settings, const std::vector<std::string>& networks,
                             const exchange::Communicator& communicator);

}  // namespace skewbench::train
