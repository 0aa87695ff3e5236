// Converts options to Settings. This is where most invalid runs are rejected.
#pragma once

#include <optional>
#include <string>

#include "bench/train/settings/settings.h"

namespace skewbench::train {

/// Throws for unknown names, impossible combinations and out-of-range values. Checks that need the data happen when it
/// is loaded. Files in options are looked up in the folder `data` and hashed; only an edge list is also parsed. With
/// `allow_missing_files`, a file whose hash is already given may be missing. Such settings only identify a case.
Settings check_options(Options options, const std::string& data = "", bool allow_missing_files = false);

/// Returns whether the algorithm may average by all-reduce throughout the run.
bool uses_all_reduce(const Settings& settings);

/// Returns how the algorithm sends, if neighbours should share a host. One that all-reduces while it trains keeps
/// consecutive workers on a host, because the all-reduce needs them. One in Python may, and most on a star do.
std::optional<topology::Copies> copies_for_placement(const Settings& settings);

/// Returns the network `name` with the workers where a real job of this case would have them.
topology::Network placed_network(const std::string& name, const Settings& settings);

}  // namespace skewbench::train
