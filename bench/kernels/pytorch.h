// PyTorch as a baseline. It runs in a Python process, python/skewbench/bench/pytorch_kernels.py, while this one sleeps.
//
// That process gets the benchmark's inputs through shared memory, times its calls by the rules of timer.cc,
// and returns its outputs for the same check as every other variant.
#pragma once

#include <memory>
#include <string>

#include "bench/kernels/timer.h"

namespace skewbench::bench_kernels::pytorch {

/// Where the variants run, and on which layout. Converting our NHWC arrays is not timed.
inline constexpr int kHostNhwc = 1, kHostNchw = 2, kDeviceNhwc = 4, kDeviceNchw = 8, kEverywhere = 15;

/// Adds baselines to a benchmark whose images have their extents. `parameters` are words such as "eps=1e-05".
void add(Benchmark& bench, int variants, const std::string& parameters);

struct Status {
  std::string version, error;  ///< one of them is empty
};
/// Starts the process from the Python package in `folder`. Unless that succeeds, make_timer() throws Unavailable.
Status start(const std::string& folder);

std::unique_ptr<Timer> make_timer(const Benchmark& bench, const Variant& variant, bool is_cold);

}  // namespace skewbench::bench_kernels::pytorch
