// The defaults that depend on other options: --device, --workers and --topology.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "bench/train/settings/options.h"

namespace skewbench::train {

/// Expands an algorithm alias such as FedProx, and sets those defaults for the options that are not in `given`.
/// Returns a log message for each change. Invalid values are left for check_options() to report.
std::vector<std::string> apply_defaults(Options& options, std::set<std::string> given, const std::string& data_folder,
                                        int ranks);

}  // namespace skewbench::train
