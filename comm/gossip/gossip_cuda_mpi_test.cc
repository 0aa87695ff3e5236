// Gossip with vectors on a device against all workers in one process, bit for bit, lanes and changing graphs included.
// ranks: 1 2 3
#include "comm/exchange/testing/cuda_mpi_test_main.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"
#include "comm/gossip/gossip.h"
#include "kernels/device/queue.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::gossip::gossip_cuda_mpi_test {

const exchange::TestTopology kCases[] = {
    {"ring", 7}, {"star", 5}, {"double_binary_trees", 6}, {"exponential_one_peer", 8}};

TEST(GossipCuda, MatchesTheReferenceBitwise) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  constexpr int64_t kCount = 101;
  for (const exchange::TestTopology& example : kCases) {
    exchange::TestWorld world(example, "mpi", memory);
    Gossip<float> gossip(world.exchange, kCount);
    DeviceVectors x(memory, world.placement, kCount), next(memory, world.placement, kCount);
    auto want = random_vectors<float>(example.workers, 0, kCount), mixed = want;
    const Averaged<float> vectors{[&](int i) { return x.of(i); }, [&](int i) { return next.of(i); }};
    for (int64_t step = 0; step < 4; ++step) {
      if (step == 0)
        gossip.average([&](int i) { x.set(i, want[static_cast<std::size_t>(i)]); }, {vectors});
      else
        gossip.run(step, {vectors});
      gossip_ref(world.topology, step, want, mixed);
      next.expect(mixed, example.name);
      std::swap(want, mixed);
      std::swap(x, next);
    }
  }
}

TEST(GossipCuda, GroupsMatchTheReferenceBitwise) {
  NEEDS_DEVICE();
  device::Queue queue;
  const Memory memory(queue);
  constexpr int64_t kCount = 101;
  exchange::TestWorld world(topology::make_grouped_topology("ring", /*workers=*/8, /*group_size=*/2), "mpi", memory);
  Gossip<float> gossip(world.exchange, kCount);
  DeviceVectors x(memory, world.placement, kCount), next(memory, world.placement, kCount);
  for (int64_t step = 0; step < 2; ++step) {
    const auto given = random_vectors<float>(8, step, kCount);
    gossip.average([&](int i) { x.set(i, given[static_cast<std::size_t>(i)]); },
                   {{[&](int i) { return x.of(i); }, [&](int i) { return next.of(i); }}});
    const auto between_groups = [&](std::vector<std::vector<float>> means) {
      gossip_ref(topology::make_topology("ring", 4), step, means, means);
      return means;
    };
    next.expect(group_gossip_ref<float>(2, given, between_groups), "groups");
  }
}

}  // namespace skewbench::gossip::gossip_cuda_mpi_test
