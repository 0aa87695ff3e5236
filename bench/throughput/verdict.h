// Correctness checks for measurements: gradients must match the reference, and losses must be finite.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/compare.h"
#include "bench/train/settings/settings.h"
#include "bench/train/step/context.h"

namespace skewbench::train {

/// Passes if the gradient (to `tolerance` of its norm) and the loss (to a tenth of that) are finite and match
/// the reference. It tries up to three batches, because rounding can flip a ReLU or a maximum on one batch,
/// whereas a bug shows on all. `parameters` are in the task's memory, and the reference runs on the host.
/// A deep model with batch norm amplifies rounding beyond the tolerance. So a gradient also passes if its error is at
/// most twice the change that rounding the parameters makes in the reference.
Verdict check_gradient(Task<float>& task, Task<float>& reference, const float* parameters,
                       const std::function<Batch()>& draw, double tolerance = 1e-3);
Verdict check_gradient(Context<float>& ctx, Settings settings);  ///< the same for the rank's first worker

/// Whether every loss so far and every parameter of this rank's workers is finite. Host only.
bool is_finite(Context<float>& ctx);

/// ">= 60 %" -> ">= 60 %: reached" or ">= 60 %: MISSED".
std::string requirement(const std::string& what, bool is_reached);

/// Returns a line that reports the CPU utilisation and flags a busy machine.
std::string format_cpu_utilisation(double cpu_utilisation);

/// Returns a line with the 95 % interval of the median of these steps, or "" if they are too few for one.
std::string format_interval(const std::vector<double>& seconds);

}  // namespace skewbench::train
