// Measures a GPU's peak bandwidth and FLOP rates, for the rooflines of bench_train and bench_kernels.
#pragma once

#include <cstdint>

#include "kernels/device/device.h"

namespace skewbench::train {

/// Peak rates of one core or of the device, measured in the same run.
struct Peaks {
  double bytes_per_second = 0, flops_per_second = 0;
  double tensor_flops_per_second = 0;  ///< tf32; 0 without tensor cores
  Peaks (*measure)() = nullptr;        ///< repeats the measurement
};

/// Probes the selected GPU: triad and read bandwidth, fused multiply-adds and tensor cores. Not for emulated kernels.
Peaks device_peaks();

// The device probes, defined in peaks_cuda.cu.

/// out[i] = a[i] + 3 * b[i]. count must be a multiple of 4 and the pointers 16-byte aligned.
void launch_triad(const float* a, const float* b, float* out, int64_t count, device::Stream);
/// `rounds` rounds of 8 independent fused multiply-adds in each of `blocks` x 256 threads; returns the FLOPs.
double launch_fma(float* out, int blocks, int rounds, device::Stream);
/// Like launch_fma(), with 4 independent tf32 m16n8k8 products per warp.
double launch_tensor(float* out, int blocks, int rounds, device::Stream);

/// Delays the stream by a few nanoseconds per round. Writes the state of a generator after `rounds` steps.
void launch_hold(uint32_t* out, int64_t rounds, device::Stream);

}  // namespace skewbench::train
