// Tests the simulated clock against a single-process simulation, on several rank counts.
// ranks: 1 2 3 5
#include "comm/exchange/simulated_clock.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "comm/exchange/all_gather.h"
#include "comm/exchange/testing/test_world.h"

namespace skewbench::exchange::simulated_clock_mpi_test {

constexpr int kWorkers = 5;
constexpr uint64_t kSeed = 4;

/// Worker 3 is ten times slower than the others; links differ.
Speeds example_speeds() {
  const auto values = [](const char* text, SpreadValues::Limits limits, Purpose purpose) {
    return SpreadValues("a speed", text, limits, kWorkers, kSeed, purpose);
  };
  return {.sample_time = values("1,1,1,10,1", {0, 100}, Purpose::sample_time),
          .network = {values("uniform:0.5:3", {0, 100}, Purpose::latency),
                      values("normal:10:4", {2, 1e9}, Purpose::bandwidth)}};
}

struct World : TestWorld {
  explicit World(const char* name) : TestWorld(topology::make_topology(name, kWorkers)) {
    meter.clock.start(state, *test_communicator(), placement, speeds);
  }
  std::vector<double> times() {
    std::vector<double> local;
    for (int i = placement.first(); i < placement.last(); ++i) local.push_back(meter.clock.now(i));
    Meter uncounted;
    return all_gather(*test_communicator(), placement, uncounted, local);
  }
  Speeds speeds = example_speeds();
};

int64_t samples_of(int worker, int64_t step) { return 1 + (worker + step) % 3; }
int64_t length_of(int worker, int64_t step) { return (worker * 7 + step) % 4 * 5; }  // sometimes empty

TEST(SimulatedClock, ARoundEndsAfterComputationAndAllArrivals) {
  for (const char* name : {"ring", "star", "complete", "exponential_one_peer"}) {
    World world(name);
    const int fixed = world.exchange.open({.name = "fixed", .element_bytes = 8, .bound = 3});
    const int growing =
        world.exchange.open({.name = "growing", .element_bytes = 1, .bound = 20, .fixed_length = false});
    const std::vector<double> content(3);
    std::vector<double> now(kWorkers), left(kWorkers);
    for (int64_t step = 0; step < 6; ++step) {
      const bool has_fixed = step % 2 == 0;
      const auto prepare = [&](int i) { world.meter.clock.compute(i, static_cast<double>(samples_of(i, step))); };
      for (int i = world.placement.first(); i < world.placement.last(); ++i) {
        if (has_fixed) world.exchange.post(fixed, i, {content.data(), 3});
        world.exchange.post(growing, i, {content.data(), length_of(i, step)});
      }
      const auto channels = has_fixed ? std::vector{growing, fixed} : std::vector{growing};
      world.exchange.overlap(
          step, prepare, [&] { world.exchange.begin(step, channels); }, [&] { world.exchange.end(); });

      for (int i = 0; i < kWorkers; ++i)
        now[static_cast<std::size_t>(i)] += static_cast<double>(samples_of(i, step)) * (i == 3 ? 10 : 1);
      const topology::Graph& graph = world.topology.graph(step);
      const topology::Network& network = world.speeds.network;
      const auto bytes = [&](int from) { return static_cast<double>(length_of(from, step) + (has_fixed ? 24 : 0)); };
      std::vector<double> next = now;
      for (int from = 0; from < kWorkers; ++from) {
        if (bytes(from) == 0) continue;
        double& end = left[static_cast<std::size_t>(from)];
        const double start = std::max(end, now[static_cast<std::size_t>(from)]);
        for (const int to : graph.out(from)) {
          double received = 0;
          for (const int sender : graph.in(to)) received += bytes(sender);
          const double sent = bytes(from) * static_cast<double>(graph.out(from).size());
          const double sending = std::max(bytes(from) / network.link(from, to).bandwidth, sent / network.uplink(from));
          const double arrival =
              start + network.link(from, to).latency + std::max(sending, received / network.downlink(to));
          next[static_cast<std::size_t>(to)] = std::max(next[static_cast<std::size_t>(to)], arrival);
          end = std::max(end, start + sending);
        }
      }
      now = next;
      EXPECT_EQ(world.times(), now) << name << " step " << step;
    }
  }
}

TEST(SimulatedClock, WorkersOfANodeShareItsUplinkOnAnyRanks) {
  // The nodes have the workers 0 1 2 and 3 4. Links have 1 s and 8 B/s within them, and 4 s and 2 B/s between them.
  const topology::Site node{.name = "node", .uplink = 2, .downlink = 2, .ranks = 3};
  Speeds speeds = example_speeds();
  speeds.network = topology::Network({{node}, {{1, 8}}, topology::Link{4, 2}}, kWorkers);
  const std::vector<char> content(16);
  for (const bool is_fixed : {true, false}) {
    TestWorld world(topology::make_topology("star", kWorkers));
    world.meter.clock.start(world.state, *test_communicator(), world.placement, speeds);
    const int channel = world.exchange.open({.name = "vector", .bound = 16, .fixed_length = is_fixed});
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      world.exchange.post(channel, i, {content.data(), is_fixed || i != 4 ? 16 : 4});
    world.exchange.run(0, {channel});
    // The hub receives from 3 and 4 through one downlink. Its own vector crosses once, and 3 forwards it to 4.
    const double expected[] = {is_fixed ? 4. + 16 : 4. + 10, 1 + 4, 1 + 4, 4 + 8, 4 + 8 + 1 + 2};
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      EXPECT_EQ(world.meter.clock.now(i), expected[i]) << i;
  }
}

TEST(SimulatedClock, ACollectiveStartsWithTheLastWorker) {
  World world("complete");
  for (int i = world.placement.first(); i < world.placement.last(); ++i) world.meter.clock.compute(i, 2);
  world.meter.clock.run_collective(topology::Collective::mean, 40);
  const double seconds =
      topology::time_collective(world.speeds.network, kWorkers, topology::Collective::mean, 40).seconds;
  EXPECT_EQ(world.times(), std::vector(kWorkers, 20 + seconds));
}

TEST(SimulatedClock, WorkersCatchUpWithTheEarlierTimesOfOthers) {
  World world("complete");
  const double before[] = {5, 1, 7, 2, 3};
  for (int i = world.placement.first(); i < world.placement.last(); ++i) world.meter.clock.set(i, before[i]);
  world.meter.clock.catch_up({{0, {1, 4}}, {1, {0, 2}}, {3, {1, 4}}, {4, {0, 3}}});
  EXPECT_EQ(world.times(), (std::vector<double>{5, 7, 7, 3, 5}));
}

}  // namespace skewbench::exchange::simulated_clock_mpi_test
