// Measures a core's peak bandwidth and FLOP rate at the start of a run, for the roofline.
#pragma once

#include <cstdint>

#include "bench/kernels/row.h"

namespace skewbench::bench_kernels {

/// Probes one core: in-place scaling of an array twice the size of the last-level cache,
/// and fused multiply-adds on registers.
Peaks host_peaks();

/// Size of the last-level cache, or 32 MiB if the system does not report it.
int64_t host_cache_bytes();

}  // namespace skewbench::bench_kernels
