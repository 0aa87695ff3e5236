// RelaySum with vectors on a device against all workers in one process, bit for bit.
// ranks: 1 2 3
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"
#include "comm/relaysum/relaysum.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::relaysum::relaysum_cuda_mpi_test {

const exchange::TestTopology kTrees[] = {{"chain", 5}, {"binary_tree", 7}, {"double_binary_trees", 6}};

TEST(RelaySumCuda, MatchesTheReferenceBitwise) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  constexpr int64_t kCount = 67;
  for (const exchange::TestTopology& example : kTrees) {
    exchange::TestWorld world(example, "mpi", memory);
    RelaySum<float> relaysum(world.exchange, kCount);
    RelaySumReference<float> reference(world.topology);
    const auto initial = random_vector<float>(999, 0, kCount);
    Buffer<float> on_device(memory, kCount);
    memory.upload(on_device.data(), initial.data(), 4 * kCount);
    DeviceVectors value(memory, world.placement, kCount), average(memory, world.placement, kCount);
    std::vector<std::vector<float>> want;
    for (int64_t step = 0; step < 6; ++step) {  // more than the diameters: counts become complete
      const auto values = random_vectors<float>(example.workers, step, kCount);
      for (int i = world.placement.first(); i < world.placement.last(); ++i)
        value.set(i, values[static_cast<std::size_t>(i)]);
      relaysum.run([&](int i) { return value.of(i); }, [&](int i) { return average.of(i); },
                   [&](int) { return on_device.data(); });
      reference.step(values, {static_cast<std::size_t>(example.workers), initial}, want);
      average.expect(want, example.name);
    }
  }
}

}  // namespace skewbench::relaysum::relaysum_cuda_mpi_test
