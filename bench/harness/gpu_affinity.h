// Finds ranks that are bound to another NUMA node than their GPU. Their copies and messages cross between the nodes.
#pragma once

#include <filesystem>
#include <string>

#include "comm/exchange/mpi_support.h"

namespace skewbench::harness {

/// Returns this rank's property for gpu_affinity_warning(). `pci_bus_id` is that of its GPU, as in "0000:3b:00".
/// A rank is fine if it may run on any CPU of the GPU's NUMA node, or if `devices` does not name these.
exchange::Properties gpu_affinity(const std::string& pci_bus_id,
                                  const std::filesystem::path& devices = "/sys/bus/pci/devices");

/// Names the ranks that are far from their GPUs, or returns "" if none is.
std::string gpu_affinity_warning(const exchange::PropertiesByRank& properties);

}  // namespace skewbench::harness
