// A finding is an error detected in a kernel. It aborts the launch, is printed to stderr and becomes a sticky error of
// the CUDA runtime, as on a GPU.
#pragma once

#include <cuda_runtime_api.h>

#include <string>
#include <vector>

namespace skewbench::cuda_on_cpu {

struct Finding {
  cudaError_t error;   ///< returned by the runtime
  std::string kernel;  ///< demangled name
  std::string text;    ///< the whole report, as printed
};

// --- for tests -------------------------------------------------------------------------------------------------------

/// Returns the findings since the last call and clears the sticky error.
std::vector<Finding> take_findings();

/// Enables or disables the printing of findings. It is on by default.
void print_findings(bool on);

/// Overrides SKEWBENCH_CUDA_CHECKS for subsequent launches.
void set_checks(bool on);

/// Overrides SKEWBENCH_CUDA_WATCHDOG for subsequent launches.
void set_watchdog(double seconds);

/// Overrides SKEWBENCH_CUDA_ORDER for subsequent launches. Returns false for an invalid value.
bool set_order(const std::string& order);

// --- internal ------------------------------------------------------------------------------------------------------

/// Records and prints a finding. Thread-safe.
void record(Finding finding);

/// Returns the error of the findings not yet taken, or cudaSuccess.
cudaError_t sticky_error();
void clear_sticky_error();

}  // namespace skewbench::cuda_on_cpu
