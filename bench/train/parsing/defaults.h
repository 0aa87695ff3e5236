// The defaults that depend on other options. Case strings omit the option table's values, so those never
// change. A rule here replaces one for the cases in which it is unfit or unfair, and their strings spell that out.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "bench/train/settings/options.h"

namespace skewbench::train {

/// Expands an algorithm alias such as FedProx, and sets those defaults for the options that are not in `given`.
/// Returns a log message for each change. Invalid values are left for check_options() to report.
/// Throws if an option that is not given has no safe value.
std::vector<std::string> apply_defaults(Options& options, std::set<std::string> given, const std::string& data_folder,
                                        int ranks);

}  // namespace skewbench::train
