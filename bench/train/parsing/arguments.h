// The options that the driver has besides those of a case, and the syntax of its command line.
#pragma once

#include "bench/train/settings/options.h"

namespace skewbench::train {

extern const OptionGroup kExecution, kOutput, kQueries;

/// Returns the options of a case, with --task, followed by `groups`.
std::vector<OptionGroup> case_options_and(std::vector<OptionGroup> groups);

/// Reads `--name value`, `--name=value` and `--flag` into a map from names to values.
/// Throws for unknown, repeated and incomplete options.
std::map<std::string, std::string> read_arguments(const std::vector<std::string>& words);

}  // namespace skewbench::train
