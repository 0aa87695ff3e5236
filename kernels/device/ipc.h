// What processes need to share a device: its identity, and memory mapped through CUDA IPC. Not verified on a GPU.
#pragma once

#include <array>
#include <cstdint>
#include <string>

namespace skewbench::device {

struct IpcAddress {
  std::array<uint8_t, 64> handle;  ///< the cudaIpcMemHandle_t of an allocation
  int64_t offset;                  ///< bytes from its start
};

/// Exports the allocation that contains `pointer`. It then lasts until this process ends,
/// because CUDA forbids freeing memory that another process has mapped. Throws unless the memory comes from allocate().
IpcAddress export_memory(const void* pointer);

/// Names of the selected device that are the same in every process, unlike its index.
/// The MIG instances of a GPU have their own UUIDs, but share its PCI bus ID.
std::string uuid();
std::string pci_bus_id();

}  // namespace skewbench::device
