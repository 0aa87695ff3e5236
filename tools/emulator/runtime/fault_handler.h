// Handles memory faults. Host code that touches device memory gets a message before it crashes.
// An invalid unchecked access in a kernel becomes a finding.
#pragma once

namespace skewbench::cuda_on_cpu {

/// Installs the handler once per process.
void install_fault_handler();

/// Gives the calling OS thread an alternate signal stack, since the fault may be a fibre's stack overflow.
void prepare_thread_for_faults();

}  // namespace skewbench::cuda_on_cpu
