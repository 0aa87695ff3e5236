// Tests that every device transport delivers its messages in stream order.
// ranks: 1 2 3
#include "comm/exchange/cuda_mpi_test_main.h"
#include "comm/exchange/transport_cases.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::exchange {
namespace {

class TransportCuda : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Device, TransportCuda, testing::ValuesIn(transport_names(/*on_device=*/true)));

TEST_P(TransportCuda, DeliversMessagesAndDescribesItself) {
  NEEDS_DEVICE();
  device::Queue queue;
  if (const std::string reason = why_unavailable(*test_communicator(), Memory(queue), GetParam()); !reason.empty()) GTEST_SKIP() << reason;
  const auto transport = make_transport(*test_communicator(), Memory(queue), GetParam());
  transport_cases::expect_messages_arrive(*transport);
  transport_cases::expect_vectors_may_change_after_the_release(*transport);

  const bool is_direct = GetParam() == "mpi" && mpi_reads_device_memory() && !device::properties().is_on_cpu;
  const char* const expected = GetParam() == "nccl" ? "NCCL " : is_direct ? "MPI from device memory" : "MPI through page-locked copies";
  EXPECT_TRUE(transport->name().starts_with(expected)) << transport->name();
}

}  // namespace
}  // namespace skewbench::exchange
