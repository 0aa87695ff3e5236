// Device memory that another process maps through CUDA IPC. Not verified on a GPU.
#pragma once

#include <array>
#include <cstdint>

namespace skewbench::device {

struct IpcAddress {
  std::array<uint8_t, 64> handle;  ///< the cudaIpcMemHandle_t of an allocation
  int64_t offset;                  ///< bytes from its start
};

/// Exports the allocation that contains `pointer`. It then lasts until this process ends,
/// because CUDA forbids freeing memory that another process has mapped. Throws unless the memory comes from allocate().
IpcAddress export_memory(const void* pointer);

}  // namespace skewbench::device
