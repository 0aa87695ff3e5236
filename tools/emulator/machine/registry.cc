#include "tools/emulator/machine/registry.h"

#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <map>

#include "tools/emulator/runtime/device_memory.h"

namespace skewbench::cuda_on_cpu {
namespace {

// Filled by static objects, in any order.
std::map<std::string, Kernel>& kernels() {
  static std::map<std::string, Kernel> all;
  return all;
}

}  // namespace

// A template instantiation may appear in several files. Any copy will do.
RegisteredKernel::RegisteredKernel(const Kernel& kernel) { kernels().emplace(kernel.name, kernel); }

RegisteredVariable::RegisteredVariable(const char* name, uint64_t bytes, const void* initial, uint64_t* address) {
  *address = allocate_device(bytes, true);
  if (*address == 0) {
    std::fprintf(stderr, "CUDA on the CPU: cannot allocate %llu bytes of device memory for the variable %s\n",
                 static_cast<unsigned long long>(bytes), name);
    std::_Exit(2);
  }
  if (initial != nullptr)
    std::memcpy(host_view(*address), initial, bytes);
  else
    std::memset(host_view(*address), 0, bytes);
}

const Kernel* find_kernel(const std::string& name) {
  const auto found = kernels().find(name);
  return found == kernels().end() ? nullptr : &found->second;
}

}  // namespace skewbench::cuda_on_cpu
