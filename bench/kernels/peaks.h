// Measures peak bandwidth and FLOP rate at the start of a run, for the roofline.
#pragma once

#include <cstdint>

#include "bench/kernels/row.h"
#include "kernels/device/device.h"

namespace skewbench::bench_kernels {

/// Probes one core: in-place scaling of an array twice the size of the last-level cache, and fused multiply-adds on registers.
Peaks host_peaks();

/// Probes the selected GPU: triad and read bandwidth, fused multiply-adds and tensor cores. Not for translated kernels.
Peaks device_peaks();

/// Size of the last-level cache, or 32 MiB if the system does not report it.
int64_t host_cache_bytes();

// The device probes, defined in peaks_cuda.cu.

/// out[i] = a[i] + 3 * b[i]. count must be a multiple of 4 and the pointers 16-byte aligned.
void launch_triad(const float* a, const float* b, float* out, int64_t count, device::Stream);
/// `rounds` rounds of 8 independent fused multiply-adds in each of `blocks` x 256 threads; returns the FLOPs.
double launch_fma(float* out, int blocks, int rounds, device::Stream);
/// Like launch_fma(), with 4 independent tf32 m16n8k8 products per warp.
double launch_tensor(float* out, int blocks, int rounds, device::Stream);

/// Delays the stream by a few nanoseconds per round. Writes the state of a generator after `rounds` steps.
void launch_hold(uint32_t* out, int64_t rounds, device::Stream);

}  // namespace skewbench::bench_kernels
