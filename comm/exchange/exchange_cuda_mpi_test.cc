// Tests the exchange with vectors on a device: delivery on every topology, and the same byte counts as on the host.
// ranks: 1 2 3
#include "comm/exchange/exchange.h"

#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "comm/exchange/testing/exchange_cases.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::exchange::exchange_cuda_mpi_test {

const TestTopology kCases[] = {{"ring", 8},
                               {"star", 5},
                               {"complete", 4},
                               {"binary_tree", 7},
                               {"double_binary_trees", 6},
                               {"exponential_one_peer", 8},
                               {"torus", 12}};

class ExchangeCuda : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Device, ExchangeCuda, testing::ValuesIn(transport_names(/*on_device=*/true)));

TEST_P(ExchangeCuda, EveryMessageArrivesOnItsEdgeAndCountsAsOnTheHost) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  if (const std::string reason = why_unavailable(*test_communicator(), memory, GetParam()); !reason.empty())
    GTEST_SKIP() << reason;
  for (const TestTopology& example : kCases) {
    TestWorld on_device(example, GetParam(), memory), on_host(example);
    expect_delivery_on_every_edge(on_device);
    expect_delivery_on_every_edge(on_host);
    const auto &got = on_device.meter.ledger.edges(), &want = on_host.meter.ledger.edges();
    ASSERT_EQ(got.size(), want.size());
    for (const auto& [edge, bytes] : want) {
      EXPECT_EQ(got.at(edge).payload, bytes.payload) << example.name;
      EXPECT_EQ(got.at(edge).wire, bytes.wire) << example.name;
    }
  }
}

TEST(ForwardingCuda, EveryStagedMessageArrivesOnItsEdge) {
  NEEDS_DEVICE();
  device::Queue queue;
  for (const TestTopology& example : kCases) {
    TestWorld world(example, uneven_hosts(), Memory(queue));
    expect_delivery_on_every_edge(world);
  }
}

}  // namespace skewbench::exchange::exchange_cuda_mpi_test
