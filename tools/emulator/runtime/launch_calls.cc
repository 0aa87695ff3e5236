// Kernel launches: cudaLaunchKernel and the calls that nvcc generates for kernel<<<...>>>(...).
#include <algorithm>
#include <cstdio>
#include <cstring>
#include <map>
#include <string>
#include <vector>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/registry.h"
#include "tools/emulator/machine/report.h"
#include "tools/emulator/runtime/calls.h"
#include "tools/emulator/runtime/capture.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr uint32_t kSharedWithoutOptIn = 48 << 10;

struct Function {
  std::string name;
  uint32_t opted_in_shared = 0;  // cudaFuncAttributeMaxDynamicSharedMemorySize
};

// Kernels keyed by the address of their host stub. Filled by the static constructors in nvcc's objects.
std::map<const void*, Function>& functions() {
  static std::map<const void*, Function> all;
  return all;
}

struct Configuration {
  dim3 grid, block;
  std::size_t shared;
  cudaStream_t stream;
};
thread_local std::vector<Configuration> pushed;  // pushed by <<<>>> for the host stub that it calls next

/// Returns the translated kernel for a host stub or cudaKernel_t. Prints a message and returns null if there is none.
const Kernel* translated_kernel(const void* function) {
  const auto found = functions().find(function);
  if (found == functions().end()) return nullptr;
  const Kernel* const kernel = find_kernel(found->second.name);
  if (kernel == nullptr)
    std::fprintf(stderr, "CUDA on the CPU: the kernel %s was not translated\n",
                 demangled(found->second.name.c_str()).c_str());
  return kernel;
}

std::size_t max_dynamic_shared(const Kernel& kernel, const Function& function) {
  const uint32_t begin = shared_begin(kernel);
  return std::max(function.opted_in_shared, begin < kSharedWithoutOptIn ? kSharedWithoutOptIn - begin : 0);
}

cudaError_t check(const Kernel& kernel, const Function& function, dim3 grid, dim3 block, std::size_t shared) {
  const uint64_t threads = uint64_t{block.x} * block.y * block.z;
  const uint32_t max_threads = kernel.max_threads != 0 ? kernel.max_threads : kMaxThreads;
  if (threads == 0 || block.z > 64 || uint64_t{grid.x} * grid.y * grid.z == 0) return cudaErrorInvalidConfiguration;
  if (grid.x > 0x7FFFFFFFu || grid.y > 65535 || grid.z > 65535 || threads > kMaxThreads)
    return cudaErrorInvalidConfiguration;
  if (threads > max_threads) return cudaErrorLaunchOutOfResources;
  if (shared > max_dynamic_shared(kernel, function)) return cudaErrorInvalidValue;
  return cudaSuccess;
}

/// A launch with its own copy of the parameters.
struct QueuedLaunch {
  Launch launch;
  std::vector<std::byte> parameters;
};

cudaError_t start(const void* host_function, dim3 grid, dim3 block, void** arguments, std::size_t shared,
                  cudaStream_t stream) {
  ENTER_CALL();
  const Kernel* const kernel = translated_kernel(host_function);
  if (kernel == nullptr) return finish(cudaErrorInvalidDeviceFunction);
  const cudaError_t status = check(*kernel, functions()[host_function], grid, block, shared);
  if (status != cudaSuccess) return finish(status);
  const auto queued = std::make_shared<QueuedLaunch>();
  for (uint32_t i = 0; i < kernel->parameter_count; ++i) {
    const Parameter& parameter = kernel->parameters[i];
    if (queued->parameters.size() < parameter.offset + parameter.bytes)
      queued->parameters.resize(parameter.offset + parameter.bytes);
    std::memcpy(queued->parameters.data() + parameter.offset, arguments[i], parameter.bytes);
  }
  Launch& launch = queued->launch;
  launch.kernel = kernel;
  launch.parameters = queued->parameters.data();
  launch.shared_bytes =
      shared == 0 ? kernel->static_shared_bytes : shared_begin(*kernel) + static_cast<uint32_t>(shared);
  const dim3 sizes[] = {grid, block};
  for (int i = 0; i < 2; ++i) {
    uint32_t* const to = i == 0 ? launch.grid : launch.block;
    to[0] = sizes[i].x;
    to[1] = sizes[i].y;
    to[2] = sizes[i].z;
  }
  return finish(submit(stream, cudaGraphNodeTypeKernel, [queued] { run_grid(queued->launch); }));
}

}  // namespace

}  // namespace skewbench::cuda_on_cpu

using namespace skewbench::cuda_on_cpu;

extern "C" {

void** __cudaRegisterFatBinary(void*) {
  static void* module = nullptr;  // an opaque handle
  return &module;
}
void __cudaRegisterFatBinaryEnd(void**) {}
void __cudaUnregisterFatBinary(void**) {}
void __cudaRegisterVar(void**, char*, char*, const char*, int, std::size_t, int, int) {}
char __cudaInitModule(void**) { return 1; }

void __cudaRegisterFunction(void**, const char* host_function, char*, const char* name, int, uint3*, uint3*, dim3*,
                            dim3*, int*) {
  functions()[host_function] = {.name = name};
}

unsigned __cudaPushCallConfiguration(dim3 grid, dim3 block, std::size_t shared, CUstream_st* stream) {
  pushed.push_back({grid, block, shared, stream});
  return 0;
}

cudaError_t __cudaPopCallConfiguration(dim3* grid, dim3* block, std::size_t* shared, void* stream) {
  if (pushed.empty()) return finish(cudaErrorMissingConfiguration);
  const Configuration top = pushed.back();
  pushed.pop_back();
  *grid = top.grid;
  *block = top.block;
  *shared = top.shared;
  *static_cast<cudaStream_t*>(stream) = top.stream;
  return cudaSuccess;
}

// A kernel's handle is the address of its host function. CUDA 12.0 lacks the name cudaKernel_t.
using KernelHandle = struct CUkern_st*;
cudaError_t __cudaGetKernel(KernelHandle* kernel, const void* host_function) {
  *kernel = static_cast<KernelHandle>(const_cast<void*>(host_function));
  return cudaSuccess;
}
cudaError_t __cudaLaunchKernel(KernelHandle kernel, dim3 grid, dim3 block, void** arguments, std::size_t shared,
                               cudaStream_t stream) {
  return start(kernel, grid, block, arguments, shared, stream);
}

cudaError_t cudaLaunchKernel(const void* host_function, dim3 grid, dim3 block, void** arguments, std::size_t shared,
                             cudaStream_t stream) {
  return start(host_function, grid, block, arguments, shared, stream);
}

cudaError_t cudaFuncSetAttribute(const void* host_function, cudaFuncAttribute attribute, int value) {
  ENTER_CALL();
  const Kernel* const kernel = translated_kernel(host_function);
  if (kernel == nullptr) return finish(cudaErrorInvalidDeviceFunction);
  if (attribute != cudaFuncAttributeMaxDynamicSharedMemorySize) return finish(cudaErrorInvalidValue);
  int available = 0;
  RETURN_IF_FAILED(cudaDeviceGetAttribute(&available, cudaDevAttrMaxSharedMemoryPerBlockOptin, 0));
  if (value < 0 || int64_t{shared_begin(*kernel)} + value > available) return finish(cudaErrorInvalidValue);
  functions()[host_function].opted_in_shared = static_cast<uint32_t>(value);
  return finish(cudaSuccess);
}

}  // extern "C"
