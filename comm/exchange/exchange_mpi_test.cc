// Tests that the exchange delivers exactly the graph's messages, on every topology and rank count.
// ranks: 1 2 3 5 8
// full ranks: 1 2 3 4 5 6 7 8
#include "comm/exchange/exchange.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <numeric>
#include <utility>

#include "base/compare.h"
#include "comm/exchange/all_gather.h"
#include "comm/exchange/testing/exchange_cases.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::exchange::exchange_mpi_test {

const std::vector<TestTopology> kCases = {{"ring", 8},         {"ring", 13},
                                          {"star", 9},         {"complete", 8},
                                          {"binary_tree", 16}, {"double_binary_trees", 11},
                                          {"exponential", 12}, {"exponential_one_peer", 8},
                                          {"torus", 12},       {"social_network", 32}};

struct World : TestWorld {
  explicit World(const TestTopology& example) : TestWorld(example, "auto") {}
};

TEST(Exchange, EveryMessageArrivesOnItsEdge) {
  for (const std::string& transport : transport_names(/*on_device=*/false))
    for (const int64_t chunk : {int64_t{16}, chunk_bytes()}) {  // the last value restores the default
      SCOPED_TRACE(fmt::format("{}, chunks of {} bytes", transport, chunk));
      chunk_bytes() = chunk;
      for (const TestTopology& example : kCases) {
        TestWorld world(example, transport);
        expect_delivery_on_every_edge(world);
      }
    }
}

TEST(Exchange, EveryForwardedMessageArrivesOnItsEdge) {
  for (const int64_t chunk : {int64_t{16}, chunk_bytes()}) {  // the last value restores the default
    chunk_bytes() = chunk;
    for (const TestTopology& example : kCases) {
      TestWorld world(example, uneven_hosts(), Memory());
      expect_delivery_on_every_edge(world);
    }
  }
}

// The other ranks of its host depend on a rank that ends in the middle of a round.
TEST(Exchange, AnUnfinishedRoundIsStillForwarded) {
  const Communicator& ranks = *test_communicator();
  const topology::Graph graph = topology::Graph::complete(ranks.size());
  const ChannelPlan plan(graph, Placement(ranks.size(), ranks.size(), ranks.rank()), Addressing::per_worker);
  std::vector<int> values(ranks.size(), ranks.rank()), expected(ranks.size());
  std::iota(expected.begin(), expected.end(), 0);
  std::vector<Message> sends, receives;
  for (const auto& [rank, from, to] : plan.outgoing) sends.push_back({rank, &values[from], 4, {from, to}, 0});
  for (const auto& [rank, from, to] : plan.incoming) receives.push_back({rank, &values[from], 4, {from, to}, 0});
  make_neighbours_transport(ranks, Memory(), /*is_staged=*/false, uneven_hosts())
      ->begin_along({{&plan, /*max_bytes=*/4, /*fixed_length=*/true}}, sends, receives);
  EXPECT_EQ(values, expected);
}

TEST(Exchange, AnEmptyMessageIsNotALostOne) {
  for (const TestTopology& example : kCases) {
    World world(example);
    const int channel =
        world.exchange.open({.name = "variable", .element_bytes = 8, .bound = 4, .fixed_length = false});
    for (int64_t step = 0; step < 2; ++step) {
      // As from an empty std::vector.
      for (int i = world.placement.first(); i < world.placement.last(); ++i)
        world.exchange.post(channel, i, {nullptr, 0});
      world.exchange.run(step, {channel});
      for (int i = world.placement.first(); i < world.placement.last(); ++i) {
        for (const int j : world.topology.graph(step).in(i)) {
          EXPECT_FALSE(world.exchange.received(channel, j, i).lost()) << example.name << " " << j << "->" << i;
          EXPECT_EQ(world.exchange.received(channel, j, i).count, 0);
        }
      }
    }
  }
}

class OverMpi : public testing::TestWithParam<std::string> {};
INSTANTIATE_TEST_SUITE_P(Exchange, OverMpi, testing::Values("mpi", "neighbours"),
                         [](const auto& each) { return each.param; });

// The bytes that await() reports must be there while later chunks are in flight, on a short channel and on a long one.
TEST_P(OverMpi, TheBeginningOfEveryMessageIsReadableFirst) {
  const int64_t usual = std::exchange(chunk_bytes(), 1 << 16);
  TestWorld world(topology::make_topology("ring", 8), GetParam());
  const int64_t counts[] = {20'000, 200'000};
  std::vector<int> channels;
  std::vector<std::vector<double>> vectors;
  for (const int64_t count : counts) {
    channels.push_back(world.exchange.open({.name = "model", .element_bytes = 8, .bound = count}));
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      world.exchange.post(channels.back(), i,
                          {vectors.emplace_back(static_cast<std::size_t>(count), i + 1.0).data(), count});
  }
  world.exchange.begin(0, channels);
  const int own = world.placement.first(), before = (own + 7) % 8;
  for (int64_t bytes = 0; bytes != kWhole;) {
    bytes = world.exchange.await(bytes);
    for (const int channel : channels) {
      const Slice slice = world.exchange.received(channel, before, own);
      const int64_t readable = std::min(slice.count, bytes / 8);
      EXPECT_EQ(std::count(slice.as<double>(), slice.as<double>() + readable, before + 1.0), readable);
    }
  }
  world.exchange.end();
  chunk_bytes() = usual;
}

// Rank 0 starts the round late. A collective cannot tell which neighbour is late.
TEST_P(OverMpi, PendingMessagesNameTheLateNeighbour) {
  if (test_communicator()->size() == 1) GTEST_SKIP() << "one rank waits for nobody";
  TestWorld world(topology::make_topology("chain", test_communicator()->size()), GetParam());
  const int me = test_communicator()->rank(),
            channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 1});
  const double value = me;
  world.exchange.post(channel, me, {&value, 1});
  world.exchange.run(0, {channel});  // the first round connects all ranks
  world.exchange.post(channel, me, {&value, 1});
  if (me > 0) world.exchange.begin(0, {channel});
  if (me == 1) {
    const std::vector<PendingMessage> missing = world.exchange.transport().missing();
    const auto late = std::ranges::find(missing, 0, &PendingMessage::from);
    EXPECT_TRUE(late != missing.end() && late->to == 1 && late->bytes == 8 &&
                late->is_certain == (GetParam() == "mpi"));
  }
  MPI_CALL(MPI_Barrier(test_communicator()->handle()));
  if (me == 0) world.exchange.begin(0, {channel});
  world.exchange.end();
}

// The phases have a two-way edge, a one-way edge and no edge. A rank may thus only send, only receive, or do neither.
TEST_P(OverMpi, RanksWithoutNeighbours) {
  const int n = 16;
  topology::Topology topology;
  topology.name = "pair";
  topology.workers = n;
  topology.graphs = {topology::Graph(n, {{7, 8}, {8, 7}}), topology::Graph(n, {{7, 8}}), topology::Graph(n, {})};
  topology.period = 3;
  TestWorld world(topology, GetParam());
  const Placement& placement = world.placement;
  Exchange& exchange = world.exchange;
  const int fixed = exchange.open({.name = "fixed", .element_bytes = 8, .bound = 1});
  const int variable = exchange.open({.name = "variable", .element_bytes = 8, .bound = 2, .fixed_length = false});
  for (int64_t step = 0; step < 6; ++step) {
    std::vector<std::array<double, 2>> words(n);
    for (int i = placement.first(); i < placement.last(); ++i) {
      words[static_cast<std::size_t>(i)] = {word(i, 0, step, 0), word(i, 0, step, 1)};
      exchange.post(fixed, i, {words[static_cast<std::size_t>(i)].data(), 1});
      exchange.post(variable, i, {words[static_cast<std::size_t>(i)].data(), 2});
    }
    exchange.run(step, {fixed, variable});
    for (const auto& [from, to] : topology.graph(step).edges()) {
      if (!placement.hosts(to)) continue;
      EXPECT_EQ(exchange.received(fixed, from, to).as<double>()[0], word(from, 0, step, 0));
      EXPECT_EQ(exchange.received(variable, from, to).as<double>()[1], word(from, 0, step, 1));
    }
  }
}

TEST(Exchange, OneOrTwoWorkers) {
  for (const int workers : {1, 2}) {
    if (test_communicator()->size() > workers) continue;
    for (const char* name :
         {"ring", "chain", "star", "complete", "binary_tree", "exponential", "exponential_one_peer"}) {
      World world({name, workers});
      const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 1});
      const double values[] = {10, 11};
      for (int64_t step = 0; step < 3; ++step) {
        for (int i = world.placement.first(); i < world.placement.last(); ++i)
          world.exchange.post(channel, i, {&values[i], 1});
        world.exchange.run(step, {channel});
        for (int i = world.placement.first(); i < world.placement.last(); ++i) {
          ASSERT_EQ(std::ssize(world.topology.graph(step).in(i)), workers - 1) << name;
          for (const int j : world.topology.graph(step).in(i)) {
            EXPECT_EQ(world.exchange.received(channel, j, i).as<double>()[0], values[j]) << name;
          }
        }
      }
    }
  }
}

// Misuse must also throw on a single rank, where no message is ever in flight.
TEST(Exchange, AnActiveRoundCannotBeReadOrRestarted) {
  World world({"ring", 8});
  const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 1});
  const double one = 1;
  const auto post = [&] {
    for (int i = world.placement.first(); i < world.placement.last(); ++i) world.exchange.post(channel, i, {&one, 1});
  };
  const int to = world.placement.first(), from = (to + 1) % 8;
  post();
  world.exchange.begin(0, {channel});
  for (int k = 0; k < 1000; ++k) world.exchange.progress();  // the request may be complete; the round is not
  EXPECT_THROW(world.exchange.received(channel, from, to), Error);
  EXPECT_THROW(world.exchange.begin(1, {channel}), Error);
  world.exchange.end();
  EXPECT_EQ(world.exchange.received(channel, from, to).as<double>()[0], 1);
  post();
  world.exchange.run(1, {channel});
}

// A rank that throws between begin() and end() must not block, even if the others never start this round.
TEST(Exchange, AnUnfinishedRoundDoesNotBlockUnwinding) {
  const double one = 1;
  EXPECT_THROW(
      {
        World world({"ring", 8});
        const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 1});
        const auto post = [&] {
          for (int i = world.placement.first(); i < world.placement.last(); ++i)
            world.exchange.post(channel, i, {&one, 1});
        };
        post();
        world.exchange.run(0, {channel});
        if (world.placement.rank() == 0) {
          post();
          world.exchange.begin(1, {channel});
        }
        fail("an error of this rank");
      },
      Error);
}

TEST(Exchange, ACompleteGraphNeedsAFewLedgerEntriesPerWorkerAndRank) {
  constexpr int kWorkers = 100;
  World world({"complete", kWorkers});
  const int channel = world.exchange.open({.name = "model", .element_bytes = 4, .bound = 1});
  const float value = 1;
  for (int i = world.placement.first(); i < world.placement.last(); ++i) world.exchange.post(channel, i, {&value, 1});
  world.exchange.run(0, {channel});
  EXPECT_LE(std::ssize(world.meter.ledger.ranges()), 2 * world.placement.ranks() * world.placement.local());
  const auto edges = world.meter.ledger.edges();
  EXPECT_EQ(std::ssize(edges), (kWorkers - 1) * world.placement.local());
  for (const auto& [edge, bytes] : edges) {
    const bool is_first_of_rank = edge.to == world.placement.first_of(world.placement.rank_of(edge.to));
    EXPECT_NE(edge.from, edge.to);
    EXPECT_EQ(bytes.payload, 4);
    EXPECT_EQ(bytes.wire, is_first_of_rank && !world.placement.hosts(edge.to) ? 4 : 0);
  }
}

TEST(Exchange, BytesArePayloadPerEdgeAndWirePerVectorAndRemoteRank) {
  for (const TestTopology& example : kCases) {
    World world(example);
    if (world.topology.lanes > 1 || world.topology.period > 1) continue;
    const int channel = world.exchange.open({.name = "model", .element_bytes = 4, .bound = 25});
    const std::vector<float> values(25, 1.0f);
    for (int64_t step = 0; step < 3; ++step) {
      for (int i = world.placement.first(); i < world.placement.last(); ++i)
        world.exchange.post(channel, i, {values.data(), 25});
      world.exchange.run(step, {channel});
    }
    int64_t wire = 0, payload = 0, expected_wire = 0, expected_payload = 0;
    for (const auto& [edge, bytes] : world.meter.ledger.edges()) {
      wire += bytes.wire;
      payload += bytes.payload;
    }
    // By hand: the distinct (vector, remote rank) pairs of this rank's workers.
    for (int i = world.placement.first(); i < world.placement.last(); ++i) {
      std::vector<int> ranks;
      for (const int j : world.topology.graph(0).out(i)) {
        expected_payload += 3 * 100;
        ranks.push_back(world.placement.rank_of(j));
      }
      std::sort(ranks.begin(), ranks.end());
      ranks.erase(std::unique(ranks.begin(), ranks.end()), ranks.end());
      expected_wire += 3 * 100 * (std::ssize(ranks) - std::count(ranks.begin(), ranks.end(), world.placement.rank()));
    }
    EXPECT_EQ(payload, expected_payload) << example.name;
    EXPECT_EQ(wire, expected_wire) << example.name;
    if (test_communicator()->size() == 1) {
      EXPECT_EQ(wire, 0);
    }
  }
}

TEST(Exchange, ComputingBetweenBeginAndEndChangesNothing) {
  World world({"ring", 8});
  const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 100000});
  std::vector<std::vector<double>> x(static_cast<std::size_t>(world.placement.local()), std::vector<double>(100000));
  for (int i = world.placement.first(); i < world.placement.last(); ++i) {
    auto& mine = x[static_cast<std::size_t>(i - world.placement.first())];
    std::iota(mine.begin(), mine.end(), 1e6 * i);
    world.exchange.post(channel, i, {mine.data(), 100000});
  }
  world.exchange.begin(0, {channel});
  for (int k = 0; k < 20; ++k) world.exchange.progress();
  world.exchange.end();
  for (int i = world.placement.first(); i < world.placement.last(); ++i)
    for (const int j : world.topology.graph(0).in(i)) {
      const double* values = world.exchange.received(channel, j, i).as<double>();
      EXPECT_EQ(values[0], 1e6 * j);
      EXPECT_EQ(values[99999], 1e6 * j + 99999);
    }
}

TEST(Exchange, LostMessagesAreTheSameOnEveryPlacement) {
  World world({"ring", 8});
  const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 1});
  world.exchange.lose_messages(0.3, 11);
  const double one = 1;
  std::vector<int> lost;
  for (int64_t step = 0; step < 200; ++step) {
    for (int i = world.placement.first(); i < world.placement.last(); ++i) world.exchange.post(channel, i, {&one, 1});
    world.exchange.run(step, {channel});
    std::vector<int> mine;
    for (int i = world.placement.first(); i < world.placement.last(); ++i)
      mine.push_back(world.exchange.received(channel, (i + 1) % 8, i).lost() ? 1 : 0);
    const auto all = all_gather(*test_communicator(), world.placement, world.meter, mine);
    lost.insert(lost.end(), all.begin(), all.end());
  }
  const int64_t count = std::accumulate(lost.begin(), lost.end(), int64_t{0});
  // Recorded on one rank. It must match on any number of ranks.
  EXPECT_EQ(fingerprint(std::as_bytes(std::span(lost))), 2764471726777939253u);
  EXPECT_NEAR(static_cast<double>(count) / 1600, 0.3, 5 * 0.0115);  // five standard errors
}

TEST(Exchange, RejectsMisuse) {
  World world({"ring", 8});
  const int channel = world.exchange.open({.name = "model", .element_bytes = 8, .bound = 3});
  const double values[4] = {};
  const int mine = world.placement.first(), other = (world.placement.last()) % 8;
  EXPECT_THROW(world.exchange.post(channel, mine, {values, 4}), Error) << "longer than the bound";
  EXPECT_THROW(world.exchange.post(channel, mine, {values, 2}), Error) << "shorter than a fixed length";
  EXPECT_THROW(world.exchange.post(channel, mine, {nullptr, 3}), Error) << "elements without memory";
  if (test_communicator()->size() > 1) {
    EXPECT_THROW(world.exchange.post(channel, other, {values, 3}), Error) << "not hosted here";
  }
  EXPECT_THROW(world.exchange.received(channel, 1, 0), Error) << "before a round";
  EXPECT_THROW(world.exchange.begin(0, {channel}), Error) << "nobody has posted";
  EXPECT_THROW(world.exchange.open({.name = "lane", .lane = 1, .bound = 1}), Error);
}

TEST(Agree, TheErrorOfOneRankReachesAll) {
  const int last = test_communicator()->size() - 1;
  try {
    agree(*test_communicator(), [&] {
      if (test_communicator()->rank() == last) fail("rank {} cannot", last);
    });
    ADD_FAILURE() << "no error";
  } catch (const Error& error) {
    EXPECT_EQ(std::string(error.what()), "rank " + std::to_string(last) + " cannot");
  }
  agree(*test_communicator(), [] {});
}

TEST(GatherProperties, CarriesValuesOfAnyLength) {
  const Communicator& world = *test_communicator();
  for (const int length : {0, 501, 502, 503, 5000}) {  // around the most that one collective carries
    const auto value_of = [&](int rank) {
      return std::string(rank == 0 ? length : rank, static_cast<char>('a' + rank));
    };
    const PropertiesByRank all = gather_properties(world, [&] { return Properties{{"text", value_of(world.rank())}}; });
    for (int rank = 0; rank < world.size(); ++rank) EXPECT_EQ(all.at("text").at(rank), value_of(rank));
  }
}

TEST(GatherProperties, TheErrorOfTheLowestRankReachesAll) {
  const Communicator& world = *test_communicator();
  const int lowest = world.size() / 2;
  const auto action = [&] {
    REQUIRE(world.rank() < lowest, "rank {} failed", world.rank());
    return Properties();
  };
  EXPECT_EQ(refusal([&] { gather_properties(world, action); }), fmt::format("rank {} failed", lowest));
}

TEST(Placement, EveryWorkerIsOnOneRankAndTheInverseAgrees) {
  for (int workers = 1; workers <= 20; ++workers) {
    for (int ranks = 1; ranks <= workers; ++ranks) {
      int total = 0;
      for (int rank = 0; rank < ranks; ++rank) {
        const Placement placement(workers, ranks, rank);
        total += placement.local();
        for (int i = placement.first(); i < placement.last(); ++i) ASSERT_EQ(placement.rank_of(i), rank);
      }
      ASSERT_EQ(total, workers);
    }
    EXPECT_THROW(Placement(workers, workers + 1, 0), Error);
  }
}

}  // namespace skewbench::exchange::exchange_mpi_test
