// Every method of the all-reduce with vectors on a device against one process, bit for bit.
// ranks: 1 2 3
#include "comm/all_reduce/all_reduce.h"

#include <cmath>

#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::all_reduce::all_reduce_cuda_mpi_test {

void expect_same_bits(exchange::Transport& transport, Method method) {
  const Memory memory = transport.memory();
  const exchange::Communicator& communicator = transport.communicator();
  for (const int workers : {3, 8}) {
    for (const int64_t count : {1, 16, 333}) {  // fewer elements than workers, and tails
      const exchange::Placement placement(workers, communicator.size(), communicator.rank());
      exchange::Meter meter;
      AllReduce<float> all_reduce(transport, placement, meter, count, method);
      auto x = random_vectors<float>(workers, count, count);
      if (method.kind == Method::library)  // with integers, every order of additions is bit-identical
        for (std::vector<float>& vector : x)
          for (float& value : vector) value = std::round(100 * value) + 1000;
      DeviceVectors vectors(memory, placement, count);
      for (int i = placement.first(); i < placement.last(); ++i) vectors.set(i, x[static_cast<std::size_t>(i)]);
      std::vector<double> weight;
      for (int i = 0; i < workers; ++i) weight.push_back(i + 1.0);
      const auto want = all_reduce_ref(weight, x);
      for (int repeat = 0; repeat < 2; ++repeat) {
        std::vector<float> got(want.size());
        memory.download(got.data(), all_reduce.combine(weight, [&](int i) { return vectors.of(i); }), 4 * count);
        const Comparison same = compare_bits(std::span<const float>(got), std::span<const float>(want));
        ASSERT_TRUE(same.ok) << workers << " workers, " << count << " elements: " << same.summary;
      }
    }
  }
}

class AllReduceCuda : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Device, AllReduceCuda, testing::ValuesIn(exchange::transport_names(/*on_device=*/true)));

TEST_P(AllReduceCuda, MatchesTheReferenceBitwise) {
  NEEDS_DEVICE();
  device::Queue queue;
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const std::string reason = exchange::why_unavailable(communicator, Memory(queue), GetParam());
  if (!reason.empty()) GTEST_SKIP() << reason;
  const auto transport = exchange::make_transport(communicator, Memory(queue), GetParam());
  expect_same_bits(*transport, {Method::fixed_order});
  Method running_sum{Method::fixed_order};
  for (int rank = 1; rank < communicator.size(); ++rank) running_sum.groups.push_back(rank);
  expect_same_bits(*transport, running_sum);
  expect_same_bits(*transport, {Method::library});
}

}  // namespace skewbench::all_reduce::all_reduce_cuda_mpi_test
