// Converts options to Settings. This is where most invalid runs are rejected.
#pragma once

#include <string>

#include "bench/train/settings/settings.h"

namespace skewbench::train {

/// Throws for unknown names, impossible combinations and out-of-range values. Checks that need the data happen when it
/// is loaded. Files in options are looked up in the folder `data` and hashed; only an edge list is also parsed. With
/// `is_only_named`, a file whose hash is already given may be missing. Such settings identify a case but cannot be run.
Settings check_options(Options options, const std::string& data = "", bool is_only_named = false);

/// Returns whether the algorithm may average by all-reduce throughout the run.
bool uses_all_reduce(const Settings& settings);

}  // namespace skewbench::train
