// The sentences before and after the table of the log. results/progress.h prints them, and the table.
#pragma once

#include <string>

#include "bench/train/io/progress.h"
#include "bench/train/run/loaded_case.h"

namespace skewbench::train {

/// Says what is trained and where, with all warnings and notes. `own_samples` is the sentence of --eval-own, or empty.
template <class T>
void log_opening(Progress& progress, const LoadedCase<T>& run, const std::string& own_samples);

/// Lists the operations for which `--kernels vendor` fell back to hand-written kernels, if there are any.
void log_fallbacks(Progress& progress, const device::Queue& queue);

/// Says where the result of a diverged run is, and what to try next.
void log_advice_after_divergence(Progress& progress, const Settings& settings, const std::string& out);

}  // namespace skewbench::train
