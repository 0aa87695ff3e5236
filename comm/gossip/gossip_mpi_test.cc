// Tests gossip against its reference, bit for bit, and the reference's convergence to the mean.
// ranks: 1 2 3 5 8
// full ranks: 1 2 3 4 5 6 7 8
#include "comm/gossip/gossip.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <utility>

#include "base/compare.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"

namespace skewbench::gossip::gossip_mpi_test {

const exchange::TestTopology kCases[] = {{"ring", 16},          {"ring", 9},
                                         {"chain", 11},         {"star", 10},
                                         {"complete", 8},       {"binary_tree", 16},
                                         {"torus", 12},         {"double_binary_trees", 12},
                                         {"exponential", 8},    {"exponential_one_peer", 16},
                                         {"social_network", 32}};

/// Compares six rounds with the reference. A second vector of ones must stay constant,
/// because the weights sum to 1 even after losses.
template <class T>
void expect_same_bits(double loss) {
  constexpr int64_t kCount = 1037, kSteps = 6;
  for (const exchange::TestTopology& example : kCases) {
    exchange::TestWorld world(example);
    world.exchange.lose_messages(loss, 3);
    Gossip<T> gossip(world.exchange, kCount);
    auto want = random_vectors<T>(example.workers, 0, kCount), mixed = want, x = want, next = want;
    auto ones = std::vector(want.size(), std::vector<T>(kCount, 1)), next_ones = ones;
    for (int64_t step = 0; step < kSteps; ++step) {
      gossip.run(step, {{by_worker(x), by_worker(next)}, {by_worker(ones), by_worker(next_ones)}});
      gossip_ref<T>(world.topology, step, want, mixed,
                    [&](int from, int to, int lane) { return world.exchange.loses(from, to, lane, step); });
      std::swap(x, next);
      std::swap(ones, next_ones);
      std::swap(want, mixed);
    }
    expect_local_bits(world.placement, x, want, example.name);
    for (int i = world.placement.first(); i < world.placement.last(); ++i) {
      const auto at = static_cast<std::size_t>(i);
      const std::vector<T> one(kCount, 1);
      EXPECT_TRUE(
          compare(std::span<const T>(ones[at]), std::span<const T>(one), 20 * std::numeric_limits<T>::epsilon(), 0).ok);
    }
  }
}

TEST(Gossip, FloatMatchesTheReferenceBitwise) { expect_same_bits<float>(0); }
TEST(Gossip, DoubleMatchesTheReferenceBitwise) { expect_same_bits<double>(0); }
TEST(Gossip, RenormalisesWeightsAfterMessageLoss) { expect_same_bits<double>(0.2); }

// Long vectors bypass the caches, and are mixed chunk by chunk as they arrive. The odd length makes one lane shorter.
TEST(Gossip, LongVectorsOnTwoTreesMatchTheReferenceBitwise) {
  constexpr int64_t kCount = 140001;
  const int64_t usual_chunk = std::exchange(exchange::chunk_bytes(), 1 << 16);
  exchange::TestWorld world(exchange::TestTopology{"double_binary_trees", 8});
  Gossip<float> gossip(world.exchange, kCount);
  auto x = random_vectors<float>(8, 0, kCount), got = x, want = x;
  gossip.run(0, {{by_worker(x), by_worker(got)}});
  gossip_ref(world.topology, 0, x, want);
  expect_local_bits(world.placement, got, want, "two trees");
  exchange::chunk_bytes() = usual_chunk;
}

// On a ring, max_degree gives a self-weight of zero. A worker that loses both messages must still keep its vector.
TEST(Gossip, AWorkerThatLosesAllMessagesKeepsItsVector) {
  exchange::TestWorld world(topology::make_topology("ring", 8, "max_degree"));
  world.exchange.lose_messages(1, 3);
  Gossip<float> gossip(world.exchange, 1);
  float x[8] = {0, 1, 2, 3, 4, 5, 6, 7}, next[8] = {};
  gossip.run(0, {{[&](int i) { return x + i; }, [&](int i) { return next + i; }}});
  for (int i = world.placement.first(); i < world.placement.last(); ++i) EXPECT_EQ(next[i], x[i]);
}

// A directed ring with two short cuts: its workers have one or two receivers and one or two senders.
TEST(Gossip, PushSumConvergesOnADirectedGraph) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const int n = 8;
  topology::Topology topology;
  topology.name = "short_cuts";
  topology.workers = n;
  topology.graphs = {
      topology::Graph(n, {{0, 1}, {1, 2}, {2, 3}, {3, 4}, {4, 5}, {5, 6}, {6, 7}, {7, 0}, {2, 6}, {5, 1}})};
  for (const double loss : {0.0, 0.2}) {
    exchange::TestWorld world(topology);
    world.exchange.lose_messages(loss, 3);
    Gossip<double> gossip(world.exchange, 1, topology::push_weights(topology));
    std::vector<double> x(n), next(n), number(n, 1), ones(n, 1), next_ones(n);
    for (int i = 0; i < n; ++i) x[static_cast<std::size_t>(i)] = i;
    const auto of = [](auto& values) { return [&](int i) { return &values[static_cast<std::size_t>(i)]; }; };
    for (int round = 0; round < 300; ++round) {
      gossip.run(0, {{of(x), of(next)}, {of(ones), of(next_ones)}}, of(number));
      std::swap(x, next);
      std::swap(ones, next_ones);
    }
    double sum = 0;
    for (int i = world.placement.first(); i < world.placement.last(); ++i) {
      const auto at = static_cast<std::size_t>(i);
      EXPECT_NEAR(ones[at] / number[at], 1, 1e-12) << "worker " << i;  // both use the same weights, even after losses
      if (loss == 0) {
        EXPECT_NEAR(x[at] / number[at], 3.5, 1e-12) << "worker " << i;
      }
      sum += number[at];
    }
    MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &sum, 1, MPI_DOUBLE, MPI_SUM, communicator.handle()));
    if (loss == 0) {
      EXPECT_NEAR(sum, n, 1e-12);
    }
  }
}

TEST(GossipReference, KeepsTheMeanAndContractsByTheSpectralRate) {
  for (const char* name : {"ring", "chain", "star", "complete", "binary_tree", "torus"}) {
    const int n = 16;
    const auto topology = topology::make_topology(name, n);
    const auto spectrum = topology::spectrum(topology);
    // The largest |lambda| other than 1.
    const double modulus = std::max(spectrum.second, std::fabs(spectrum.smallest));
    auto x = random_vectors<double>(n, 0, 50), mixed = x;
    const auto mean_and_distance = [&](std::vector<double>& mean) {
      mean.assign(50, 0);
      for (const auto& vector : x)
        for (std::size_t e = 0; e < 50; ++e) mean[e] += vector[e] / n;
      double distance = 0;
      for (const auto& vector : x)
        for (std::size_t e = 0; e < 50; ++e) distance += (vector[e] - mean[e]) * (vector[e] - mean[e]);
      return std::sqrt(distance);
    };
    std::vector<double> first_mean, mean;
    double distance = mean_and_distance(first_mean);
    for (int64_t step = 0; step < 20; ++step) {
      gossip_ref(topology, step, x, mixed);
      std::swap(x, mixed);
      const double next = mean_and_distance(mean);
      EXPECT_LE(next, modulus * distance + 1e-12) << name << " step " << step;
      distance = next;
      EXPECT_TRUE(compare(std::span<const double>(mean), std::span<const double>(first_mean), 1e-13, 0).ok) << name;
    }
    if (std::string(name) == "complete") {
      EXPECT_LT(distance, 1e-12) << "one step of the complete graph is the mean";
    }
  }
}

TEST(EncodedGossip, MatchesTheReferenceBitwiseAndPreservesTheMean) {
  constexpr int64_t kCount = 603;
  for (const auto type : {low_precision::NumberType::bf16, low_precision::NumberType::int8})
    for (const exchange::TestTopology& example : kCases) {
      const low_precision::Encoding encoding(type, kCount, /*rounded=*/591);
      exchange::TestWorld world(example, "auto");
      Gossip<float> gossip(world.exchange, kCount);
      gossip.encode_as(encoding);
      for (int64_t step = 0; step < 2; ++step) {
        const auto x = random_vectors<float>(example.workers, step, kCount);
        auto source = std::vector(x.size(), std::vector<float>(kCount, NAN)), got = source;
        gossip.average([&](int i) { source[i] = x[i]; }, {{by_worker(source), by_worker(got)}});
        const auto want = encoded_gossip_ref(world.topology, step, encoding, x);
        expect_local_bits(world.placement, got, want, example.name);

        auto exact = x;
        gossip_ref(world.topology, step, x, exact);
        for (const int64_t e : {0, 589, 590, 591, 602}) {
          double drift = 0;
          for (int i = 0; i < example.workers; ++i) {
            EXPECT_NEAR(want[i][e], exact[i][e], e < encoding.rounded() ? 0.04 : 1e-5) << example.name;
            drift += want[i][e] - x[i][e];
          }
          EXPECT_NEAR(drift, 0, 1e-5) << example.name;
        }
      }
    }
}

using low_precision::NumberType;

TEST(DifferenceGossip, MatchesTheReferenceBitwise) {
  const int64_t count = 2 * low_precision::tile_length(/*on_device=*/false) + 1;  // two lanes differ in their tiles
  const auto initial = random_vector<float>(999, 0, count);
  for (const NumberType type : {NumberType::bf16, NumberType::int8, NumberType::int4})
    for (const exchange::TestTopology example :
         {exchange::TestTopology{"exponential", 8}, {"double_binary_trees", 9}}) {
      const low_precision::Encoding encoding(type, count, /*rounded=*/count - 300);
      exchange::TestWorld world(example, type == NumberType::int4 ? "neighbours" : "auto");
      Gossip<float> gossip(world.exchange, count);
      gossip.encode_differences_as(encoding, initial.data());
      DifferenceGossipReference reference(world.topology, encoding, initial);
      for (int64_t step = 0; step < 3; ++step) {
        const auto x = random_vectors<float>(example.workers, step, count);
        auto source = std::vector(x.size(), std::vector<float>(count, NAN)), got = source;
        gossip.average([&](int i) { source[i] = x[i]; }, {{by_worker(source), by_worker(got)}});
        expect_local_bits(world.placement, got, reference.step(x), example.name);
      }
    }
}

TEST(DifferenceGossip, ReachesTheMeanInInt4WhereRoundedGossipStallsInInt8) {
  constexpr int kWorkers = 8, kCount = 64;
  const topology::Topology ring = topology::make_topology("ring", kWorkers);
  auto rounded = random_vectors<float>(kWorkers, 0, kCount), with_differences = rounded;
  std::vector<float> mean(kCount);
  for (const std::vector<float>& x : rounded)
    for (int e = 0; e < kCount; ++e) mean[e] += x[e] / kWorkers;
  DifferenceGossipReference reference(ring, {NumberType::int4, kCount, kCount});
  for (int step = 0; step < 200; ++step) {
    with_differences = reference.step(with_differences);
    rounded = encoded_gossip_ref(ring, step, {NumberType::int8, kCount, kCount}, rounded);
  }
  const auto is_near_mean = [&](std::span<const float> x, double tolerance) {
    return compare(x, std::span<const float>(mean), tolerance, 0).ok;
  };
  for (int i = 0; i < kWorkers; ++i) {
    EXPECT_TRUE(is_near_mean(with_differences[i], 5e-5)) << i;
    EXPECT_FALSE(is_near_mean(rounded[i], 1e-3)) << i;
  }
}

}  // namespace skewbench::gossip::gossip_mpi_test
