// Allocation of device and page-locked memory.
#include <cstring>

#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/capture.h"
#include "tools/emulator/runtime/device_memory.h"
#include "tools/emulator/runtime/streams.h"

using namespace skewbench::cuda_on_cpu;

extern "C" {

cudaError_t cudaMalloc(void** pointer, std::size_t bytes) {
  ENTER_CALL();
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (pointer == nullptr) return finish(cudaErrorInvalidValue);
  *pointer = nullptr;
  if (bytes == 0) return finish(cudaSuccess);
  const uint64_t address = allocate_device(bytes);
  if (address == 0) return finish(cudaErrorMemoryAllocation);
  *pointer = reinterpret_cast<void*>(address);
  return finish(cudaSuccess);
}

// Waits for the device, as on a GPU.
cudaError_t cudaFree(void* pointer) {
  ENTER_CALL();
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (pointer == nullptr) return finish(cudaSuccess);
  synchronise_all();
  return finish(release_device(reinterpret_cast<uint64_t>(pointer)) ? cudaSuccess : cudaErrorInvalidValue);
}

// The handle identifies the memory, but no other process can open it.
cudaError_t cudaIpcGetMemHandle(cudaIpcMemHandle_t* handle, void* pointer) {
  ENTER_CALL();
  if (handle == nullptr || pointer == nullptr) return finish(cudaErrorInvalidValue);
  *handle = {};
  std::memcpy(handle->reserved, &pointer, sizeof pointer);
  return finish(cudaSuccess);
}

cudaError_t cudaMemGetInfo(std::size_t* free_bytes, std::size_t* total) {
  ENTER_CALL();
  if (free_bytes == nullptr || total == nullptr) return finish(cudaErrorInvalidValue);
  *total = device_bytes_total();
  *free_bytes = device_bytes_total() - device_bytes_used();
  return finish(cudaSuccess);
}

cudaError_t cudaMallocHost(void** pointer, std::size_t bytes) {
  ENTER_CALL();
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (pointer == nullptr) return finish(cudaErrorInvalidValue);
  *pointer = nullptr;
  if (bytes == 0) return finish(cudaSuccess);
  *pointer = allocate_pinned(bytes);
  return finish(*pointer == nullptr ? cudaErrorMemoryAllocation : cudaSuccess);
}

cudaError_t cudaFreeHost(void* pointer) {
  ENTER_CALL();
  RETURN_IF_FAILED(prohibit_unsafe_call());
  if (pointer == nullptr) return finish(cudaSuccess);
  synchronise_all();
  return finish(release_pinned(pointer) ? cudaSuccess : cudaErrorInvalidValue);
}

}  // extern "C"
