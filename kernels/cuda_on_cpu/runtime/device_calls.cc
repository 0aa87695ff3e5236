// Devices, versions and errors.
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <optional>

#include "kernels/cuda_on_cpu/machine/block.h"
#include "kernels/cuda_on_cpu/machine/findings.h"
#include "kernels/cuda_on_cpu/machine/settings.h"
#include "kernels/cuda_on_cpu/runtime/calls.h"
#include "kernels/cuda_on_cpu/runtime/capture.h"
#include "kernels/cuda_on_cpu/runtime/device_memory.h"
#include "kernels/cuda_on_cpu/runtime/streams.h"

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

// Values match an A100 wherever a program could depend on them.
struct DeviceAttribute {
  constexpr DeviceAttribute(cudaDeviceAttr a, int v) : attribute(a), value(v) {}
  constexpr DeviceAttribute(cudaDeviceAttr a, int v, int cudaDeviceProp::* member)
      : attribute(a), value(v), number(member) {}
  constexpr DeviceAttribute(cudaDeviceAttr a, int v, std::size_t cudaDeviceProp::* member)
      : attribute(a), value(v), bytes(member) {}
  cudaDeviceAttr attribute;
  int value;
  int cudaDeviceProp::* number = nullptr;  // the corresponding property, if any
  std::size_t cudaDeviceProp::* bytes = nullptr;
};
constexpr DeviceAttribute kAttributes[] = {
    {cudaDevAttrComputeCapabilityMajor, 8, &cudaDeviceProp::major},
    {cudaDevAttrComputeCapabilityMinor, 0, &cudaDeviceProp::minor},
    {cudaDevAttrMultiProcessorCount, 108, &cudaDeviceProp::multiProcessorCount},
    {cudaDevAttrWarpSize, 32, &cudaDeviceProp::warpSize},
    {cudaDevAttrMaxThreadsPerBlock, kMaxThreads, &cudaDeviceProp::maxThreadsPerBlock},
    {cudaDevAttrMaxThreadsPerMultiProcessor, 2048, &cudaDeviceProp::maxThreadsPerMultiProcessor},
    {cudaDevAttrMaxBlocksPerMultiprocessor, 32, &cudaDeviceProp::maxBlocksPerMultiProcessor},
    {cudaDevAttrMaxBlockDimX, 1024},
    {cudaDevAttrMaxBlockDimY, 1024},
    {cudaDevAttrMaxBlockDimZ, 64},
    {cudaDevAttrMaxGridDimX, 0x7FFFFFFF},
    {cudaDevAttrMaxGridDimY, 65535},
    {cudaDevAttrMaxGridDimZ, 65535},
    {cudaDevAttrMaxSharedMemoryPerBlock, 48 << 10, &cudaDeviceProp::sharedMemPerBlock},
    {cudaDevAttrMaxSharedMemoryPerBlockOptin, kMaxSharedBytes, &cudaDeviceProp::sharedMemPerBlockOptin},
    {cudaDevAttrMaxSharedMemoryPerMultiprocessor, 228 << 10, &cudaDeviceProp::sharedMemPerMultiprocessor},
    {cudaDevAttrReservedSharedMemoryPerBlock, 1 << 10, &cudaDeviceProp::reservedSharedMemPerBlock},
    {cudaDevAttrMaxRegistersPerBlock, 65536, &cudaDeviceProp::regsPerBlock},
    {cudaDevAttrMaxRegistersPerMultiprocessor, 65536, &cudaDeviceProp::regsPerMultiprocessor},
    {cudaDevAttrTotalConstantMemory, 64 << 10, &cudaDeviceProp::totalConstMem},
    {cudaDevAttrL2CacheSize, 40 << 20, &cudaDeviceProp::l2CacheSize},
    {cudaDevAttrClockRate, 1410000},
    {cudaDevAttrMemoryClockRate, 1215000},
    {cudaDevAttrGlobalMemoryBusWidth, 5120, &cudaDeviceProp::memoryBusWidth},
    {cudaDevAttrAsyncEngineCount, 3, &cudaDeviceProp::asyncEngineCount},
    {cudaDevAttrConcurrentKernels, 1, &cudaDeviceProp::concurrentKernels},
    {cudaDevAttrEccEnabled, 0},
    {cudaDevAttrUnifiedAddressing, 1, &cudaDeviceProp::unifiedAddressing},
    {cudaDevAttrManagedMemory, 0},
    {cudaDevAttrCooperativeLaunch, 0},
    {cudaDevAttrPciBusId, 0},
    {cudaDevAttrPciDeviceId, 0},
    {cudaDevAttrPciDomainId, 0},
    {cudaDevAttrComputeMode, cudaComputeModeDefault},
    {cudaDevAttrMemoryPoolsSupported, 0},
    {cudaDevAttrGPUDirectRDMASupported, 0},
};

std::optional<int> find_attribute(cudaDeviceAttr attribute) {
  if (const int capability = settings().capability; capability < 8000) {
    if (attribute == cudaDevAttrComputeCapabilityMajor) return capability / 1000;
    if (attribute == cudaDevAttrComputeCapabilityMinor) return capability % 1000 / 10;
    if (attribute == cudaDevAttrMaxSharedMemoryPerBlockOptin) return (capability == 7000 ? 96 : 64) << 10;  // V100, T4
  }
  for (const DeviceAttribute& known : kAttributes)
    if (known.attribute == attribute) return known.value;
  return std::nullopt;
}

cudaDeviceProp all_properties() {
  cudaDeviceProp p;
  std::memset(&p, 0, sizeof p);
  std::snprintf(p.name, sizeof p.name, "CUDA on the CPU (translated PTX, no GPU)");
  const pid_t owner = settings().shared_device ? 0 : getpid();  // NCCL and others identify devices by UUID
  std::memcpy(p.uuid.bytes, &owner, sizeof owner);
  p.totalGlobalMem = device_bytes_total();
  for (const DeviceAttribute& known : kAttributes) {
    const int value = *find_attribute(known.attribute);
    if (known.number != nullptr) p.*known.number = value;
    if (known.bytes != nullptr) p.*known.bytes = static_cast<std::size_t>(value);
  }
  for (int i = 0; i < 3; ++i) {
    p.maxThreadsDim[i] = *find_attribute(cudaDeviceAttr(cudaDevAttrMaxBlockDimX + i));  // Y and Z follow
    p.maxGridSize[i] = *find_attribute(cudaDeviceAttr(cudaDevAttrMaxGridDimX + i));
  }
  return p;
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
    TEXT(cudaErrorInitializationError, "initialization error"),
    TEXT(cudaErrorInvalidConfiguration, "invalid configuration argument"),
    TEXT(cudaErrorInvalidSymbol, "invalid device symbol"),
    TEXT(cudaErrorInvalidDevicePointer, "invalid device pointer"),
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
    TEXT(cudaErrorNotPermitted, "operation not permitted"),
    TEXT(cudaErrorNotSupported, "operation not supported"),
    TEXT(cudaErrorIllegalState, "the operation cannot be performed in the present state"),
    TEXT(cudaErrorStreamCaptureUnsupported, "operation not permitted when stream is capturing"),
    TEXT(cudaErrorStreamCaptureInvalidated, "operation failed due to a previous error during capture"),
    TEXT(cudaErrorStreamCaptureIsolation, "dependency created on uncaptured work in another stream"),
    TEXT(cudaErrorStreamCaptureImplicit,
         "operation would make the legacy stream depend on a capturing blocking stream"),
    TEXT(cudaErrorStreamCaptureWrongThread, "attempt to terminate a thread-local capture sequence from another thread"),
    TEXT(cudaErrorGraphExecUpdateFailure, "the graph update was not performed"),
    TEXT(cudaErrorUnknown, "unknown error"),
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
