// cuDNN support for vendor versions: a per-thread handle, checked calls and RAII descriptors.
//
// Only *_cudnn.cc files include this, so that operation headers do not need cuDNN. They define version 0,
// named "cudnn". cuDNN cannot be emulated on the CPU, so their why_not() starts with why_no_cudnn().
#pragma once

#include <cudnn.h>

#include <cstdint>
#include <utility>

#include "kernels/device/device.h"

namespace skewbench::device {

/// Throws Error("<call> failed: <cuDNN's text> (status n: <cuDNN's last message>) at <file>:<line>, <context>").
[[noreturn]] void cudnn_failed(const char* call, cudnnStatus_t status, const char* file, int line);

/// CUDNN_CALL(cudnnCreate(...)): the expression is evaluated once.
#define CUDNN_CALL(...)                                                                        \
  do {                                                                                         \
    const cudnnStatus_t cudnn_call_status_ = (__VA_ARGS__);                                    \
    if (cudnn_call_status_ != CUDNN_STATUS_SUCCESS)                                            \
      ::skewbench::device::cudnn_failed(#__VA_ARGS__, cudnn_call_status_, __FILE__, __LINE__); \
  } while (0)

/// Returns the calling thread's handle for its device and `stream`.
/// The handle is created on first use and never destroyed, because a thread may outlive the driver.
cudnnHandle_t cudnn_on(Stream stream);

/// Owns a cuDNN descriptor.
template <class Handle, cudnnStatus_t (*create)(Handle*), cudnnStatus_t (*destroy)(Handle)>
class Descriptor {
 public:
  Descriptor() { CUDNN_CALL(create(&handle_)); }
  ~Descriptor() {
    if (handle_) (void)destroy(handle_);
  }
  Descriptor(Descriptor&& other) noexcept : handle_(std::exchange(other.handle_, nullptr)) {}
  Descriptor& operator=(Descriptor&& other) noexcept {
    std::swap(handle_, other.handle_);
    return *this;
  }
  Handle get() const { return handle_; }

 private:
  Handle handle_ = nullptr;
};

using TensorDescriptor = Descriptor<cudnnTensorDescriptor_t, cudnnCreateTensorDescriptor, cudnnDestroyTensorDescriptor>;

/// Describes a dense float32 tensor [n,h,w,c]. Throws if a size does not fit into an int.
TensorDescriptor nhwc_descriptor(int64_t n, int64_t h, int64_t w, int64_t c);

}  // namespace skewbench::device
