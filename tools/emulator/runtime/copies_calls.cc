// Copies and fills. These are deferred wherever CUDA's documentation ("API synchronization behavior") allows:
// fills, copies on the device and copies between the device and page-locked memory. A pageable source is read
// immediately and delivered later. Blocking copies and copies to pageable memory complete before the call returns.
#include <cstring>
#include <memory>
#include <vector>

#include "tools/emulator/machine/findings.h"
#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/capture.h"
#include "tools/emulator/runtime/device_memory.h"
#include "tools/emulator/runtime/streams.h"

using namespace skewbench::cuda_on_cpu;

namespace {

uint64_t address_of(const void* pointer) { return reinterpret_cast<uint64_t>(pointer); }
bool is_on_device(const void* pointer) { return is_device_address(address_of(pointer)); }

/// Returns a host-accessible address for `pointer`, which may point to device memory.
std::byte* host_pointer(const void* pointer) {
  return is_on_device(pointer) ? host_view(address_of(pointer)) : reinterpret_cast<std::byte*>(address_of(pointer));
}

bool is_within_allocation(const void* pointer, std::size_t bytes) {
  const Allocation* const found = find_allocation(address_of(pointer));
  return found != nullptr && bytes <= found->end() - address_of(pointer);
}

cudaError_t check_copy(const void* to, const void* from, std::size_t bytes, cudaMemcpyKind kind) {
  if (to == nullptr || from == nullptr) return cudaErrorInvalidValue;
  const bool to_device = is_on_device(to), from_device = is_on_device(from);
  if (kind < cudaMemcpyHostToHost || kind > cudaMemcpyDefault) return cudaErrorInvalidMemcpyDirection;
  const bool kind_to_device = kind == cudaMemcpyHostToDevice || kind == cudaMemcpyDeviceToDevice;
  const bool kind_from_device = kind == cudaMemcpyDeviceToHost || kind == cudaMemcpyDeviceToDevice;
  if (kind != cudaMemcpyDefault && (to_device != kind_to_device || from_device != kind_from_device))
    return cudaErrorInvalidValue;
  if (to_device && !is_within_allocation(to, bytes)) return cudaErrorInvalidValue;
  if (from_device && !is_within_allocation(from, bytes)) return cudaErrorInvalidValue;
  return cudaSuccess;
}

bool is_pageable(const void* pointer, std::size_t bytes) {
  return !is_on_device(pointer) && !is_pinned(pointer, bytes);
}

cudaError_t copy(void* to, const void* from, std::size_t bytes, cudaMemcpyKind kind, cudaStream_t stream,
                 bool is_blocking) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  if (bytes == 0) return finish(cudaSuccess);
  const cudaError_t status = check_copy(to, from, bytes, kind);
  if (status != cudaSuccess) return finish(status);
  if (is_pageable(to, bytes) || is_pageable(from, bytes)) {
    RETURN_IF_FAILED(prohibit_in(stream));
  }
  std::function<void()> work;
  if (is_on_device(to) && is_pageable(from, bytes)) {
    const auto staging = std::make_shared<std::vector<std::byte>>(host_pointer(from), host_pointer(from) + bytes);
    work = [=] { std::memcpy(host_pointer(to), staging->data(), bytes); };
  } else {
    work = [=] { std::memmove(host_pointer(to), host_pointer(from), bytes); };
    is_blocking |= is_pageable(to, bytes) || (!is_on_device(to) && !is_on_device(from));
  }
  if (is_on_device(to) && is_on_device(from)) is_blocking = false;
  RETURN_IF_FAILED(submit(stream, cudaGraphNodeTypeMemcpy, std::move(work)));
  if (is_blocking) synchronise(stream);
  return finish(sticky_error());
}

}  // namespace

extern "C" {

cudaError_t cudaMemcpy(void* to, const void* from, std::size_t bytes, cudaMemcpyKind kind) {
  return copy(to, from, bytes, kind, nullptr, true);
}
cudaError_t cudaMemcpyAsync(void* to, const void* from, std::size_t bytes, cudaMemcpyKind kind, cudaStream_t stream) {
  return copy(to, from, bytes, kind, stream, false);
}

cudaError_t cudaMemsetAsync(void* to, int value, std::size_t bytes, cudaStream_t stream) {
  ENTER_CALL();
  if (!is_stream(stream)) return finish(cudaErrorInvalidResourceHandle);
  if (bytes == 0) return finish(cudaSuccess);
  if (!is_within_allocation(to, bytes)) return finish(cudaErrorInvalidValue);
  RETURN_IF_FAILED(submit(stream, cudaGraphNodeTypeMemset, [=] { std::memset(host_pointer(to), value, bytes); }));
  return finish(sticky_error());
}

}  // extern "C"
