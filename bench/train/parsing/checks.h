// Validates a case before its data is read. These functions throw on invalid input and have no side effects.
#pragma once

#include <string>

#include "bench/train/settings/settings.h"
#include "kernels/base/layout.h"

namespace skewbench::train {

/// Checks each option's name or range, and the errors that the normal form would hide. `data` is the folder of --data.
void check_raw_options(const Options& options, const std::string& data);

/// Checks that the options are compatible. Returns warnings, or "".
std::string check_combinations(const Settings& settings);

/// Returns a warning if --codec sends more than float32 would for the first `exchanged` elements, otherwise "".
std::string message_size_warning(const Settings& settings, const Layout& layout, int64_t exchanged);

}  // namespace skewbench::train
