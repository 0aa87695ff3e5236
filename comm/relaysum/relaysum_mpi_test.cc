// RelaySum over MPI against all workers in one process, bit for bit; exact after `diameter` steps on every tree.
// ranks: 1 2 3 5 8
// full ranks: 1 2 3 4 5 6 7 8
#include "comm/relaysum/relaysum.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <limits>
#include <utility>

#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"
#include "comm/relaysum/encoded_relaysum.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::relaysum::relaysum_mpi_test {

const exchange::TestTopology kTrees[] = {{"chain", 8},
                                         {"chain", 13},
                                         {"star", 9},
                                         {"binary_tree", 16},
                                         {"binary_tree", 11},
                                         {"double_binary_trees", 16},
                                         {"double_binary_trees", 9},
                                         {"social_network_tree", 32}};

/// Compares 16 rounds with the reference. This exceeds every diameter, so the counts reach n unless messages are lost.
template <class T>
void expect_same_bits(double loss, bool has_reference) {
  constexpr int64_t kCount = 131;
  for (const exchange::TestTopology& example : kTrees) {
    exchange::TestWorld world(example);
    world.exchange.lose_messages(loss, 5);
    RelaySum<T> relaysum(world.exchange, kCount);
    RelaySumReference<T> one_process(world.topology);
    for (int64_t round = 0; round < 16; ++round) {
      // Inputs differ in every round, and sources are NaN until they are prepared.
      // This exposes stale and premature reads.
      const auto value = random_vectors<T>(example.workers, round, kCount);
      const auto reference = random_vectors<T>(has_reference ? example.workers : 0, 900 + round, kCount);
      auto source = std::vector(value.size(), std::vector<T>(kCount, std::numeric_limits<T>::quiet_NaN())),
           got = source, want = source;
      exchange::VectorOf<const T> missing;
      if (has_reference) missing = by_worker(reference);
      const auto prepare = [&](int i) { source[static_cast<std::size_t>(i)] = value[static_cast<std::size_t>(i)]; };
      world.exchange.overlap(
          0, prepare, [&] { relaysum.begin(by_worker(source)); }, [&] { relaysum.end(by_worker(got), missing); });
      one_process.step(value, reference, want,
                       [&](int from, int to, int lane) { return world.exchange.loses(from, to, lane, round); });
      expect_local_bits(world.placement, got, want, fmt::format("{} round {}", example.name, round));
      for (int i = world.placement.first(); i < world.placement.last() && loss == 0 && round == 15; ++i)
        for (int lane = 0; lane < world.topology.lanes; ++lane)
          EXPECT_EQ(relaysum.relayed_count(i, lane), example.workers);
    }
  }
}

TEST(RelaySum, FloatMatchesTheReferenceBitwise) { expect_same_bits<float>(0, true); }
TEST(RelaySum, DoubleMatchesTheReferenceBitwise) { expect_same_bits<double>(0, true); }
TEST(RelaySum, LostMessagesAreForgottenWithTheirCounts) { expect_same_bits<double>(0.2, true); }
TEST(RelaySum, DividesByTheCountWithoutAReference) { expect_same_bits<float>(0.2, false); }

// Long vectors bypass the caches, and are mixed chunk by chunk as they arrive. The odd length makes one lane shorter.
TEST(RelaySum, LongVectorsOnTwoTreesMatchTheReferenceBitwise) {
  constexpr int64_t kCount = 140001;
  const int64_t usual_chunk = std::exchange(exchange::chunk_bytes(), 1 << 16);
  exchange::TestWorld world(exchange::TestTopology{"double_binary_trees", 8});
  RelaySum<float> relaysum(world.exchange, kCount);
  RelaySumReference<float> one_process(world.topology);
  auto value = random_vectors<float>(8, 0, kCount), got = value, want = value;
  for (int round = 0; round < 3; ++round) {
    const auto last_average = want;
    one_process.step(value, last_average, want);
    relaysum.run(by_worker(value), by_worker(got), by_worker(got));
    expect_local_bits(world.placement, got, want, fmt::format("round {}", round));
    std::rotate(value.begin(), value.begin() + 1, value.end());
  }
  exchange::chunk_bytes() = usual_chunk;
}

// With values that never change, x_i is the exact mean of all of them from step diameter - 1 on, and the reference
// vector has left the sum. Small integers and n a power of two: every sum and quotient is exact.
TEST(RelaySumReference, ExactMeanAfterDiameterStepsOnEveryTree) {
  const exchange::TestTopology trees[] = {
      {"chain", 8}, {"star", 8}, {"binary_tree", 16}, {"double_binary_trees", 16}, {"social_network_tree:5", 32}};
  for (const exchange::TestTopology& example : trees) {
    const auto topology = topology::make_topology(example.name, example.workers);
    int diameter = 0;
    for (const auto& graph : topology.graphs) diameter = std::max(diameter, *graph.diameter());
    RelaySumReference<double> relaysum(topology);
    std::vector<std::vector<double>> value, average;
    double mean = 0;
    for (int i = 0; i < example.workers; ++i) {
      value.push_back({double(3 * i + 1), double(3 * i + 1)});
      mean += (3.0 * i + 1) / example.workers;
    }
    for (int step = 0; step < diameter + 3; ++step) {
      relaysum.step(value, {value.size(), {1000.0, 1000.0}}, average);
      bool all_exact = true;
      for (const auto& x : average) all_exact &= x[0] == mean && x[1] == mean;
      EXPECT_EQ(all_exact, step >= diameter - 1) << example.name << " step " << step;
    }
  }
}

// Every value v_j(s) enters x_i(t) once, at t = s + distance(i, j) - 1 (one hop is received in the step it is sent):
// a single pulse at worker j shows up at worker i exactly then, divided by n.
TEST(RelaySumReference, AValueArrivesOnceAndAsLateAsItsDistance) {
  const int n = 8;
  const auto topology = topology::make_topology("chain", n);
  for (int source = 0; source < n; ++source) {
    RelaySumReference<double> relaysum(topology);
    std::vector<std::vector<double>> average;
    for (int step = 0; step < 12; ++step) {
      std::vector<std::vector<double>> value(n, std::vector<double>(1, 0.0));
      if (step == 2) value[static_cast<std::size_t>(source)][0] = n;
      relaysum.step(value, {value.size(), {0.0}}, average);
      for (int i = 0; i < n; ++i) {
        const int hops = std::abs(i - source), arrival = hops == 0 ? 2 : 2 + hops - 1;
        EXPECT_EQ(average[static_cast<std::size_t>(i)][0], step == arrival ? 1.0 : 0.0)
            << source << "->" << i << " step " << step;
      }
    }
  }
}

TEST(RelaySum, RejectsCycles) {
  EXPECT_EQ(refusal([] { require_trees(topology::make_topology("ring", 6)); }),
            "relaysum needs a tree, but ring of 6 workers has 12 directed edges where a tree has 10");
  EXPECT_THROW(require_trees(topology::make_topology("exponential_one_peer", 8)), Error);
}

/// The values stay the same, so the estimates must converge to the exact messages.
void expect_encoded_relay(const exchange::TestTopology& tree, const codec::Choice& choice, bool has_reference) {
  SCOPED_TRACE(choice.canonical_name() + " on " + tree.name);
  Layout layout;
  layout.add("weight", TensorKind::weight, 1, 2 * low_precision::tile_length(/*on_device=*/false) - 48);
  layout.add("variance", TensorKind::running_statistic, 1, 64);  // in two tiles
  const int64_t count = layout.size(), rounded = layout.statistics_begin();
  const auto origin = random_vector<float>(999, 0, count);
  const auto value = random_vectors<float>(tree.workers, 1, count);
  const auto reference = random_vectors<float>(has_reference ? tree.workers : 0, 2, count);
  exchange::VectorOf<const float> missing;
  if (has_reference) missing = by_worker(reference);

  exchange::TestWorld world(tree, "auto");
  EncodedRelaySum<float> relay(world.exchange, choice, layout, count, /*seed=*/1, origin.data());
  EncodedRelaySumReference<float> one_process(world.topology, {choice.number_type(), count, rounded}, origin);
  RelaySumReference<float> without_codec(world.topology);
  for (int round = 0; round <= 11; ++round) {
    auto source = std::vector(value.size(), std::vector<float>(count, NAN)), got = source, want = source,
         exact = source;
    world.exchange.overlap(
        0, [&](int i) { source[i] = value[i]; }, [&] { relay.begin(by_worker(source)); },
        [&] { relay.end(by_worker(got), missing); });
    one_process.step(value, reference, want);
    expect_local_bits(world.placement, got, want, fmt::format("round {}", round));
    without_codec.step(value, reference, exact);
    const std::span<const float> encoded(want[0]), unrounded(exact[0]);
    EXPECT_TRUE(compare(encoded, unrounded, round < 11 ? 0.05 : 1e-5, 0).ok) << "round " << round;
    EXPECT_TRUE(compare_bits(encoded.subspan(rounded), unrounded.subspan(rounded)).ok) << "running statistics";
  }
}

TEST(EncodedRelaySum, MatchesTheReferenceBitwiseAndConvergesToTheExactMean) {
  for (const exchange::TestTopology tree : {exchange::TestTopology{"chain", 8}, {"double_binary_trees", 9}}) {
    expect_encoded_relay(tree, codec::Choice("bf16"), /*has_reference=*/false);
    expect_encoded_relay(tree, codec::Choice("int8"), /*has_reference=*/true);
  }
}

}  // namespace skewbench::relaysum::relaysum_mpi_test
