// Common code of the replacement CUDA runtime. Programs include CUDA's own headers and link this instead of libcudart.
//
// Only the functions that the suite uses are implemented. Any other causes a link error.
#pragma once

#include <cuda_runtime_api.h>

#include <mutex>

#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {

/// Guard at the start of each entry point. Serialises calls and checks for a persistent error.
class Call {
 public:
  Call();
  /// Returns cudaSuccess, or the error that fails every call: no device, an old driver or an earlier kernel failure.
  cudaError_t status() const { return status_; }

 private:
  std::lock_guard<std::recursive_mutex> lock_;
  cudaError_t status_;
};

/// Remembers an error for cudaGetLastError and returns it.
cudaError_t finish(cudaError_t error);

/// Entry points are written as
///   cudaError_t cudaX(...) { ENTER_CALL(); ... return finish(error); }
#define ENTER_CALL()                          \
  const ::skewbench::cuda_on_cpu::Call call_; \
  if (call_.status() != cudaSuccess) return ::skewbench::cuda_on_cpu::finish(call_.status())

#define RETURN_IF_FAILED(...) \
  if (const cudaError_t error_ = (__VA_ARGS__); error_ != cudaSuccess) return ::skewbench::cuda_on_cpu::finish(error_)

}  // namespace skewbench::cuda_on_cpu
