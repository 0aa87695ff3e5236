// Tests every codec over MPI against the reference, bit for bit. Also tests residuals and byte counts.
// ranks: 1 2 3 5
// full ranks: 1 2 3 4 5
#include "comm/compressed/compressed.h"

#include <gtest/gtest.h>

#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"

namespace skewbench::compressed::compressed_mpi_test {

constexpr uint64_t kSeed = 3;

Layout example(int64_t rows = 10) {
  Layout layout;
  layout.add("weight", TensorKind::weight, rows, 64);  // no gaps, because random vectors would not be zero there
  layout.add("bias", TensorKind::bias, 16, 1);
  layout.add("mean", TensorKind::running_statistic, 16, 1);
  return layout;
}

template <class T>
struct World : exchange::TestWorld {
  World(const char* topology_name, int workers, const codec::Choice& choice, Layout tensors = example())
      : TestWorld(topology::make_topology(topology_name, workers)), layout(std::move(tensors)),
        compressed(exchange, choice, choice.has_feedback(), layout, layout.size(), kSeed) {}
  Layout layout;
  Compressed<T> compressed;
};

template <class T>
void expect_same_bits(const char* topology, int workers, const codec::Choice& choice) {
  SCOPED_TRACE(choice.canonical_name() + " on a " + topology);
  World<T> world(topology, workers, choice, example(/*rows=*/70));  // two of the codec's blocks
  codec::Codec<T> codec(choice, world.layout, world.layout.size(), Memory(), kSeed);
  const auto& weights = world.topology.mixing(0);
  const int64_t count = world.layout.size();
  std::vector<std::vector<T>> got = random_vectors<T>(workers, 99, count), want = got, residual;
  if (choice.has_feedback())
    residual.assign(static_cast<std::size_t>(workers), std::vector<T>(static_cast<std::size_t>(count)));
  for (int64_t step = 0; step < 4; ++step) {
    std::vector<std::vector<T>> x = random_vectors<T>(workers, step, count);
    compressed_ref(codec, step, weights, x, residual, want);
    world.compressed.run(step, by_worker(x));
    world.compressed.add({{weights, by_worker(got)}});
    expect_local_bits(world.placement, got, want, fmt::format("step {}", step));
  }
}

TEST(Compressed, EveryCodecMatchesTheReferenceBitwise) {
  for (const codec::Description& codec : codec::list_codecs()) {
    expect_same_bits<float>("ring", 7, codec::Choice(codec.name));
    expect_same_bits<double>("complete", 5, codec::Choice(codec.name));
  }
  expect_same_bits<float>("exponential", 8, codec::Choice("qsgd:estimate=contractive"));
}

/// Checks sent + new residual = input + old residual. Identity weights expose each worker's own message.
TEST(Compressed, ResidualHoldsTheCompressionError) {
  for (const char* text : {"sign", "top_k:share=0.1", "random_k:share=0.1", "qsgd:estimate=contractive"}) {
    SCOPED_TRACE(text);
    const codec::Choice choice(text);
    World<float> world("ring", 5, choice);
    const int64_t count = world.layout.size();
    topology::MixingMatrix own;
    for (int i = 0; i < 5; ++i) own.rows.push_back({{i}, {1.0}});
    std::vector<std::vector<float>> residual(5, std::vector<float>(static_cast<std::size_t>(count)));
    for (int64_t step = 0; step < 6; ++step) {
      auto x = random_vectors<float>(5, step, count);
      std::vector<std::vector<float>> sent(5, std::vector<float>(static_cast<std::size_t>(count)));
      world.compressed.run(step, by_worker(x));
      world.compressed.add({{own, by_worker(sent)}});
      for (int i = world.placement.first(); i < world.placement.last(); ++i) {
        const auto now = world.state.worker<float>(/*residual, declared after the exchange's rounds*/ 1, i);
        for (std::size_t e = 0; e < now.size(); ++e) {
          const float input = residual[static_cast<std::size_t>(i)][e] + x[static_cast<std::size_t>(i)][e],
                      decoded = sent[static_cast<std::size_t>(i)][e];
          if (choice.canonical_name().find("_k") != std::string::npos)
            ASSERT_EQ(decoded + now[e], input) << e;
          else
            ASSERT_LE(std::fabs(decoded + now[e] - input), 1e-6f * (std::fabs(decoded) + std::fabs(input))) << e;
          residual[static_cast<std::size_t>(i)][e] = now[e];
        }
      }
    }
  }
}

/// 656 coordinates in two tensors and 16 statistics: 4 words of header, 20 + 1 groups, 2 scales, 16 floats.
TEST(Compressed, CountsEncodedBytes) {
  World<float> world("ring", 6, codec::Choice("sign"));
  auto x = random_vectors<float>(6, 0, world.layout.size());
  world.compressed.run(0, by_worker(x));
  for (int i = world.placement.first(); i < world.placement.last(); ++i)
    EXPECT_EQ(world.meter.ledger.sent_by(i).payload, 2 * 4 * (4 + 21 + 2 + 16));
  World<float> shared("ring", 6, codec::Choice("ternary"));  // first sends its two scales to the five other workers
  shared.compressed.run(0, by_worker(x));
  for (int i = shared.placement.first(); i < shared.placement.last(); ++i)
    EXPECT_EQ(shared.meter.ledger.sent_by(i).payload, 2 * 4 * (4 + 2 * 21 + 2 + 16) + 5 * 4 * 2);
}

}  // namespace skewbench::compressed::compressed_mpi_test
