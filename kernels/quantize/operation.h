// The interface of kernels/device/versions.h, declared once for all codec operations.
// Their implementations are bit-identical.
#pragma once

#include "kernels/device/versions.h"
#include "kernels/quantize/segments.h"

namespace skewbench::quantize {

/// The definition, in plain loops (codecs_ref.cc).
template <class Arguments>
void run_ref(const Arguments& arguments);

/// Vectorised for the CPU.
template <class Arguments>
void run_host(const Arguments& arguments);

/// The CUDA versions, for arrays in device memory. All in codecs_versions.cc.
template <class Arguments>
device::Versions<Arguments> versions();

template <class Arguments>
auto versions_of(const Arguments&) {
  return versions<Arguments>();
}

}  // namespace skewbench::quantize
