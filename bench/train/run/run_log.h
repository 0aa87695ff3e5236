// The messages before and after the table of the log. io/progress.h prints them, and the table.
#pragma once

#include <string>

#include "bench/train/io/progress.h"
#include "bench/train/run/loaded_case.h"

namespace skewbench::train {

/// Logs the case and its resources, with all warnings and notes. `own_samples` is the message of --eval-own, or empty.
template <class T>
void log_header(Progress& progress, const LoadedCase<T>& run, const std::string& own_samples);

/// Lists the operations for which `--kernels vendor` fell back to hand-written kernels, if there are any.
void log_fallbacks(Progress& progress, const device::Queue& queue);

/// Logs the result path of a diverged run, and what to try next.
void log_advice_after_divergence(Progress& progress, const Settings& settings, const std::string& out);

}  // namespace skewbench::train
