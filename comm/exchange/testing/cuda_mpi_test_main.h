// main() for *_cuda_mpi_test.cc. As in training, each rank selects the GPU with its host-local rank,
// modulo the number of GPUs. NCCL cannot connect ranks that share a GPU.
#pragma once

#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/device/device.h"

namespace skewbench::exchange {

/// Collective.
inline void select_device_of_rank() {
  const int local = Communicator(test_communicator()->handle(), Ranks::local_host).rank();
  if (device::why_unusable().empty()) device::select(local);
}

class DeviceOfRank : public testing::Environment {
  void SetUp() override { select_device_of_rank(); }
};
inline const testing::Environment* const device_of_rank = testing::AddGlobalTestEnvironment(new DeviceOfRank);

}  // namespace skewbench::exchange
