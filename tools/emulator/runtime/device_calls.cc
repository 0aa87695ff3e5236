// Devices, versions and errors.
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <optional>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/findings.h"
#include "tools/emulator/machine/settings.h"
#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/capture.h"
#include "tools/emulator/runtime/device_memory.h"
#include "tools/emulator/runtime/streams.h"

namespace skewbench::cuda_on_cpu {
namespace {

std::recursive_mutex& calls() {
  static std::recursive_mutex mutex;
  return mutex;
}

thread_local cudaError_t last_error = cudaSuccess;

cudaError_t persistent_error() {
  if (settings().driver != 0 && settings().driver < CUDART_VERSION) return cudaErrorInsufficientDriver;
  if (settings().devices == 0) return cudaErrorNoDevice;
  return sticky_error();
}

}  // namespace

Call::Call() : lock_(calls()), status_(persistent_error()) {}

cudaError_t finish(cudaError_t error) {
  if (error != cudaSuccess) last_error = error;
  return error;
}

}  // namespace skewbench::cuda_on_cpu

using namespace skewbench::cuda_on_cpu;

namespace {

constexpr int kDriver = CUDART_VERSION;

/// The properties that the suite reads. They are those of an A100, unless the settings choose a V100 or a T4.
cudaDeviceProp all_properties() {
  cudaDeviceProp p;
  std::memset(&p, 0, sizeof p);
  std::snprintf(p.name, sizeof p.name, "CUDA on the CPU (translated PTX, no GPU)");
  const pid_t owner = settings().shared_device ? 0 : getpid();
  std::memcpy(p.uuid.bytes, &owner, sizeof owner);
  p.pciDomainID = settings().mig ? 0 : owner;
  p.totalGlobalMem = device_bytes_total();
  p.multiProcessorCount = 108;
  p.l2CacheSize = 40 << 20;
  const int capability = settings().capability;
  p.major = capability / 1000;
  p.minor = capability % 1000 / 10;
  p.sharedMemPerBlockOptin = kMaxSharedBytes;
  if (capability < 8000) p.sharedMemPerBlockOptin = capability == 7000 ? 96 << 10 : 64 << 10;
  return p;
}

std::optional<int> find_attribute(cudaDeviceAttr attribute) {
  const cudaDeviceProp p = all_properties();
  if (attribute == cudaDevAttrComputeCapabilityMajor) return p.major;
  if (attribute == cudaDevAttrComputeCapabilityMinor) return p.minor;
  if (attribute == cudaDevAttrMaxSharedMemoryPerBlockOptin) return static_cast<int>(p.sharedMemPerBlockOptin);
  return std::nullopt;
}

struct ErrorText {
  cudaError_t error;
  const char *name, *text;
};
#define TEXT(error, text) {error, #error, text}
constexpr ErrorText kErrors[] = {
    TEXT(cudaSuccess, "no error"),
    TEXT(cudaErrorInvalidValue, "invalid argument"),
    TEXT(cudaErrorMemoryAllocation, "out of memory"),
    TEXT(cudaErrorInvalidConfiguration, "invalid configuration argument"),
    TEXT(cudaErrorInvalidMemcpyDirection, "invalid copy direction for memcpy"),
    TEXT(cudaErrorInsufficientDriver, "CUDA driver version is insufficient for CUDA runtime version"),
    TEXT(cudaErrorMissingConfiguration, "a launch without its configuration"),
    TEXT(cudaErrorInvalidDeviceFunction, "invalid device function"),
    TEXT(cudaErrorNoDevice, "no CUDA-capable device is detected"),
    TEXT(cudaErrorInvalidDevice, "invalid device ordinal"),
    TEXT(cudaErrorInvalidResourceHandle, "invalid resource handle"),
    TEXT(cudaErrorNotReady, "device not ready"),
    TEXT(cudaErrorIllegalAddress, "an illegal memory access was encountered"),
    TEXT(cudaErrorLaunchOutOfResources, "too many resources requested for launch"),
    TEXT(cudaErrorLaunchTimeout, "the launch timed out and was terminated"),
    TEXT(cudaErrorAssert, "device-side assert triggered"),
    TEXT(cudaErrorIllegalInstruction, "an illegal instruction was encountered"),
    TEXT(cudaErrorMisalignedAddress, "misaligned address"),
    TEXT(cudaErrorLaunchFailure, "unspecified launch failure"),
    TEXT(cudaErrorNotSupported, "operation not supported"),
    TEXT(cudaErrorIllegalState, "the operation cannot be performed in the present state"),
    TEXT(cudaErrorStreamCaptureUnsupported, "operation not permitted when stream is capturing"),
    TEXT(cudaErrorStreamCaptureInvalidated, "operation failed due to a previous error during capture"),
    TEXT(cudaErrorStreamCaptureIsolation, "dependency created on uncaptured work in another stream"),
    TEXT(cudaErrorStreamCaptureImplicit,
         "operation would make the legacy stream depend on a capturing blocking stream"),
    TEXT(cudaErrorStreamCaptureWrongThread, "attempt to terminate a thread-local capture sequence from another thread"),
    TEXT(cudaErrorGraphExecUpdateFailure, "the graph update was not performed"),
};
#undef TEXT

const ErrorText* find_error(cudaError_t error) {
  for (const ErrorText& known : kErrors)
    if (known.error == error) return &known;
  return nullptr;
}

}  // namespace

extern "C" {

const char* cudaGetErrorName(cudaError_t error) {
  const ErrorText* const found = find_error(error);
  return found != nullptr ? found->name : "unrecognized error code";
}
const char* cudaGetErrorString(cudaError_t error) {
  const ErrorText* const found = find_error(error);
  return found != nullptr ? found->text : "unrecognized error code";
}

cudaError_t cudaGetLastError() {
  const cudaError_t error = cudaPeekAtLastError();
  last_error = cudaSuccess;
  return error;
}
cudaError_t cudaPeekAtLastError() { return sticky_error() != cudaSuccess ? sticky_error() : last_error; }

cudaError_t cudaDriverGetVersion(int* version) {
  if (version == nullptr) return finish(cudaErrorInvalidValue);
  *version = settings().driver != 0 ? settings().driver : kDriver;
  return cudaSuccess;
}
cudaError_t cudaRuntimeGetVersion(int* version) {
  if (version == nullptr) return finish(cudaErrorInvalidValue);
  *version = CUDART_VERSION;
  return cudaSuccess;
}

cudaError_t cudaGetDeviceCount(int* count) {
  if (count == nullptr) return finish(cudaErrorInvalidValue);
  *count = 0;
  ENTER_CALL();
  *count = 1;
  return finish(cudaSuccess);
}
cudaError_t cudaSetDevice(int device) {
  ENTER_CALL();
  return finish(device == 0 ? cudaSuccess : cudaErrorInvalidDevice);
}
cudaError_t cudaGetDevice(int* device) {
  ENTER_CALL();
  if (device == nullptr) return finish(cudaErrorInvalidValue);
  *device = 0;
  return finish(cudaSuccess);
}
cudaError_t cudaGetDeviceProperties(cudaDeviceProp* properties, int device) {
  ENTER_CALL();
  if (properties == nullptr) return finish(cudaErrorInvalidValue);
  if (device != 0) return finish(cudaErrorInvalidDevice);
  *properties = all_properties();
  return finish(cudaSuccess);
}
cudaError_t cudaDeviceGetAttribute(int* value, cudaDeviceAttr attribute, int device) {
  ENTER_CALL();
  const std::optional<int> found = find_attribute(attribute);
  if (value == nullptr || !found) return finish(cudaErrorInvalidValue);
  if (device != 0) return finish(cudaErrorInvalidDevice);
  *value = *found;
  return finish(cudaSuccess);
}

cudaError_t cudaDeviceSynchronize() {
  ENTER_CALL();
  RETURN_IF_FAILED(prohibit_in_all());
  synchronise_all();
  return finish(sticky_error());
}

}  // extern "C"
