// Every public call with overlapping vectors gives the bits of a call with separate ones, or throws.
// ranks: 1 3
// full ranks: 1 2 3 5
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <numeric>
#include <utility>

#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/compressed/compressed.h"
#include "comm/exchange/testing/scheme_vectors.h"
#include "comm/exchange/testing/test_world.h"
#include "comm/gossip/gossip.h"
#include "comm/relaysum/encoded_relaysum.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::overlap_mpi_test {

using exchange::TestWorld;
using Vectors = exchange::VectorOf<float>;
using Round = std::function<void(const Vectors& in, const Vectors& out)>;

constexpr int kWorkers = 5;  // of three ranks, the last hosts one worker and the others two
constexpr int64_t kCount = 6000;
const low_precision::Encoding kEncoding(low_precision::NumberType::int8, kCount, kCount);

Layout one_tensor() {
  Layout layout;
  layout.add("x", TensorKind::weight, /*rows=*/1, kCount);
  return layout;
}

Vectors shifted(const Vectors& vectors, int64_t elements) {
  return [=](int i) { return vectors(i) + elements; };
}

Round gossip_round(TestWorld& world, const std::function<void(gossip::Gossip<float>&)>& configure) {
  auto scheme = std::make_shared<gossip::Gossip<float>>(world.exchange, kCount);
  configure(*scheme);
  return [=](const Vectors& in, const Vectors& out) { scheme->run(0, {{in, out}}); };
}

/// Two vectors per worker, each with a tail that is only copied.
Round two_vectors_round(TestWorld& world) {
  auto scheme = std::make_shared<gossip::Gossip<float>>(world.exchange, kCount / 2 - 100,
                                                        std::vector<topology::MixingMatrix>(), kCount / 2);
  return [=](const Vectors& in, const Vectors& out) {
    scheme->run(0, {{in, shifted(out, kCount / 2)}, {shifted(in, kCount / 2), out}});
  };
}

/// With `relays_input`, the input is the source and also the reference. Otherwise it is only the reference.
template <class Scheme>
Round relay_round(const std::shared_ptr<Scheme>& scheme, bool relays_input) {
  return [=](const Vectors& in, const Vectors& out) {
    std::vector<float> ones(kCount, 1);
    scheme->begin(relays_input ? in : [&](int) { return ones.data(); });
    scheme->end(out, in);
  };
}

Round exact_relay_round(TestWorld& world, bool relays_input) {
  return relay_round(std::make_shared<relaysum::RelaySum<float>>(world.exchange, kCount), relays_input);
}

std::shared_ptr<relaysum::EncodedRelaySum<float>> encoded_relay(TestWorld& world) {
  return std::make_shared<relaysum::EncodedRelaySum<float>>(world.exchange, codec::Choice("int8"), one_tensor(), kCount,
                                                            /*seed=*/1);
}

const std::pair<const char*, Round (*)(TestWorld&)> kSchemes[] = {
    {"gossip", [](TestWorld& w) { return gossip_round(w, [](auto&) {}); }},
    {"encoded gossip", [](TestWorld& w) { return gossip_round(w, [](auto& g) { g.encode_as(kEncoding); }); }},
    {"gossip of differences",
     [](TestWorld& w) { return gossip_round(w, [](auto& g) { g.encode_differences_as(kEncoding, nullptr); }); }},
    {"gossip of two vectors", two_vectors_round},
    {"RelaySum", [](TestWorld& w) { return exact_relay_round(w, true); }},
    {"RelaySum's reference", [](TestWorld& w) { return exact_relay_round(w, false); }},
    {"encoded RelaySum", [](TestWorld& w) { return relay_round(encoded_relay(w), true); }},
    {"encoded RelaySum's reference", [](TestWorld& w) { return relay_round(encoded_relay(w), false); }}};

/// Room for the vectors of a rank's workers. at(offset) lays them out one after another.
struct Pool {
  TestWorld& world;
  Buffer<float> memory{world.state.memory(), kCount * 2 * (kWorkers + 1)};

  Vectors at(int64_t offset, int64_t distance = kCount) {
    return [=, this](int i) { return memory.data() + kCount + offset + (i - world.placement.first()) * distance; };
  }
  Vectors apart() { return at(kWorkers * kCount); }
  Vectors filled(int64_t step) {
    static const std::vector<float> sequence = random_vector<float>(0, 0, 2 * kCount);
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      std::copy_n(sequence.data() + (step * kWorkers + i) * 101, kCount, at(0)(i));
    return at(0);
  }
  std::vector<float> values(const Vectors& vectors) const {
    return {vectors(world.placement.first()), vectors(world.placement.last() - 1) + kCount};
  }
};

class Overlap : public testing::TestWithParam<const char*> {
 protected:
  ~Overlap() override { exchange::chunk_bytes() = usual_chunk_; }
  static TestWorld make_world(const char* topology = "chain") {
    return TestWorld(exchange::TestTopology{topology, kWorkers}, GetParam());
  }

 private:
  const int64_t usual_chunk_ = std::exchange(exchange::chunk_bytes(), 1 << 12);
};

TEST_P(Overlap, OutputsMayOverlapInputs) {
  for (const char* topology : {"chain", "double_binary_trees"})
    for (const auto& [name, make] : kSchemes)
      for (const int64_t offset : {int64_t{0}, int64_t{1}, -kCount / 3, kCount}) {  // kCount: the next worker's input
        TestWorld world = make_world(topology), other = make_world(topology);
        Pool pool{world}, separate{other};
        const Round round = make(world), separate_round = make(other);
        for (int step = 0; step < 3; ++step) {
          const Vectors out = step == 1 ? pool.apart() : pool.at(offset);
          round(pool.filled(step), out);
          separate_round(separate.filled(step), separate.apart());
          EXPECT_TRUE(pool.values(out) == separate.values(separate.apart()))
              << name << " on " << topology << ", offset " << offset << ", step " << step;
        }
      }
}

TEST_P(Overlap, OutputsThatOverlapEachOtherAreRefusedWithoutAHang) {
  for (const auto& [name, make] : kSchemes) {
    TestWorld world = make_world();
    if (world.placement.ranks() == kWorkers) return;
    Pool pool{world};
    const Round round = make(world);
    const Vectors in = pool.filled(0), touching = pool.at(kWorkers * kCount, kCount - 1);
    if (world.placement.local() > 1)
      EXPECT_THROW(round(in, touching), Error) << name;
    else
      round(in, touching);
    round(in, pool.apart());
  }
  TestWorld world = make_world();
  Pool pool{world};
  const auto relay = encoded_relay(world);
  if (world.placement.local() > 1)
    EXPECT_THROW(relay->add_relayed(pool.at(0, kCount - 1)), Error);
  else
    relay->add_relayed(pool.at(0, kCount - 1));
}

TEST_P(Overlap, APushSumNumberIsAnOutput) {
  TestWorld world = make_world();
  auto x = random_vectors<double>(kWorkers, 0, kCount), y = x, want = x;
  gossip::Gossip<double> scheme(world.exchange, kCount);
  EXPECT_THROW(scheme.run(0, {{by_worker(x), by_worker(y)}}, by_worker(y)), Error);
  gossip::gossip_ref(world.topology, 0, want, want);
  scheme.run(0, {{by_worker(x), by_worker(y)}}, by_worker(x));
  expect_local_bits(world.placement, y, want, "a number in the source");
  for (int i = world.placement.first(); i < world.placement.last(); ++i) EXPECT_NEAR(x[i][0], want[i][0], 1e-14);
}

TEST_P(Overlap, CompressedMessagesAddToTheirSources) {
  const auto result = [](int64_t offset, bool is_source_apart) {
    TestWorld world = make_world();
    Pool pool{world}, copy{world};
    compressed::Compressed<float> scheme(world.exchange, codec::Choice("qsgd"), true, one_tensor(), kCount, 1);
    const Vectors in = pool.filled(0);
    scheme.run(0, is_source_apart ? copy.filled(0) : in);
    scheme.add({{world.topology.mixing(0), pool.at(offset)}});
    return pool.values(pool.at(offset));
  };
  for (const int64_t offset : {0, 7}) EXPECT_TRUE(result(offset, false) == result(offset, true)) << offset;
}

TEST_P(Overlap, AnAllReduceTakesItsLastResult) {
  TestWorld world = make_world();
  Pool pool{world};
  const std::vector<double> weights = {0.1, 0.2, 0.3, 0.4, 0.5};
  const auto expect_same = [&](const char* name, const auto& combine) {
    const float* last = combine(pool.filled(0));
    const std::vector<float> copy(last, last + kCount);
    const float* got = combine([&](int) { return last; });
    const std::vector<float> from_result(got, got + kCount);
    got = combine([&](int) { return copy.data(); });
    EXPECT_TRUE(from_result == std::vector(got, got + kCount)) << name;
  };
  exchange::Transport& transport = world.exchange.transport();
  all_reduce::Method chain{all_reduce::Method::fixed_order, std::vector<int>(world.placement.ranks())};
  std::iota(chain.groups.begin(), chain.groups.end(), 0);
  for (const all_reduce::Method& method : {chain, {all_reduce::Method::fixed_order}, {all_reduce::Method::library}}) {
    all_reduce::AllReduce<float> sum(transport, world.placement, world.meter, kCount, method);
    expect_same("all workers", [&](const auto& x) { return sum.combine(weights, x); });
    expect_same("some", [&](const auto& x) { return sum.combine_among({1, 4}, {0.5, 0.7}, x); });
  }
  all_reduce::EncodedAllReduce<float> grouped(transport, world.placement, world.meter, kEncoding, /*group_size=*/2);
  expect_same("encoded groups", [&](const auto& x) { return grouped.combine(weights, x); });
  all_reduce::EncodedAllReduce<float> encoded(transport, world.placement, world.meter, kEncoding);
  expect_same("some, encoded", [&](const auto& x) { return encoded.combine_among({1, 4}, {0.5, 0.7}, x); });
}

TEST_P(Overlap, TheExchangePassesOnAReceivedMessage) {
  TestWorld world = make_world("ring");
  const int channel = world.exchange.open({.name = "passed on", .element_bytes = 4, .bound = kCount});
  const auto x = random_vectors<float>(kWorkers, 0, kCount);
  const auto from_left = [&](int i) { return world.exchange.received(channel, (i + kWorkers - 1) % kWorkers, i); };
  for (int hops = 1; hops < kWorkers; ++hops) {
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      world.exchange.post(channel, i, hops == 1 ? exchange::Slice{x[i].data(), kCount} : from_left(i));
    world.exchange.run(0, {channel});
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      EXPECT_TRUE(std::ranges::equal(std::span(from_left(i).as<float>(), kCount), x[(i + kWorkers - hops) % kWorkers]))
          << "worker " << i << " after " << hops << " hops";
  }
}

INSTANTIATE_TEST_SUITE_P(Transports, Overlap, testing::Values("mpi", "shared"));

TEST(OverlapInACodec, IsRefused) {
  codec::Codec<float> codec(codec::Choice("top_k"), one_tensor(), kCount, Memory(), /*seed=*/1);
  Buffer<float> memory(Memory(), 2 * kCount);
  float* const x = memory.data();
  auto* const message = reinterpret_cast<uint32_t*>(x + kCount);
  codec.encode(0, 0, x, message);
  EXPECT_THROW(codec.decode(0, {message, static_cast<std::size_t>(codec.words())}, x + 1), Error);
  EXPECT_THROW(codec.subtract_sparse(0, message, x + 1), Error);
  EXPECT_THROW(codec.encode(0, 0, x + 1, message), Error);
}

}  // namespace skewbench::overlap_mpi_test
