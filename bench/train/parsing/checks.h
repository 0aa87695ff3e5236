// The reasons to refuse a case before its data is read. These functions throw, and change nothing.
#pragma once

#include <string>

#include "bench/train/settings/settings.h"

namespace skewbench::train {

/// Checks each option's name or range, and the faults that the normal form would hide. `data` is the folder of --data.
void check_typed_options(const Options& options, const std::string& data);

/// Checks that the options suit each other. Returns what the run should warn of, which is usually nothing.
std::string check_combinations(const Settings& settings);

/// Returns a warning if --codec sends more than float32 would for the first `exchanged` elements, otherwise "".
std::string warning_of_large_messages(const Settings& settings, const Layout& layout, int64_t exchanged);

}  // namespace skewbench::train
