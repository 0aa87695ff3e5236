// Reads the counters of tools/emulator. Programs linked with NVIDIA's runtime get no counts.
#pragma once

#include <functional>
#include <vector>

#include "bench/kernels/row.h"

namespace skewbench::bench_kernels {

/// Runs call() and returns the executed instructions and requested bytes of each launch.
std::vector<LaunchCount> count_launches(const std::function<void()>& call);

}  // namespace skewbench::bench_kernels
