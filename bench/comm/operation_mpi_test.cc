// Tests that every operation matches its reference on every transport.
// ranks: 1 2 3 5 8 16
#include "bench/comm/operation.h"

#include <gtest/gtest.h>

#include <cmath>

#include "bench/comm/testing/measured_rows.h"

namespace skewbench::bench_comm::operation_mpi_test {

TEST(Baseline, MatchesGossipOnStaticGraphs) {
  for (const char* topology : {"ring@lazy", "star", "exponential"})
    expect_passed(row_of(topology, kBaseline, "gossip", kBytes));
  if (all().size() > 1) expect_passed(row_of("ring", kBaseline, "exchange", kBytes));
  EXPECT_THROW(row_of("exponential_one_peer", kBaseline, "gossip", kBytes), Error);
}

TEST(NeighbourAlltoallv, CarriesOnlyEdgesBetweenRanksByDefault) {
  const exchange::Communicator& communicator = *exchange::test_communicator();
  const auto topology = topology::make_topology("ring", 16);
  const exchange::Placement placement(16, communicator.size(), communicator.rank());
  NeighbourAlltoallv messages(communicator, placement, topology.graphs[0], 1);
  EXPECT_EQ(messages.outgoing().size(), communicator.size() == 1 ? 0u : 2u);
  for (std::size_t k = 0; k < messages.outgoing().size(); ++k)
    *messages.message(k) = static_cast<float>(messages.outgoing()[k].from);
  messages.round();
  const int first = placement.first(), before = (first + 15) % 16;
  if (communicator.size() == 1)
    EXPECT_THROW(messages.received(before, first), Error);
  else
    EXPECT_EQ(*messages.received(before, first), static_cast<float>(before));
}

TEST(Operations, MatchTheirReferences) {
  for (const std::string& transport : exchange::transport_names(/*on_device=*/false)) {
    expect_passed(row_of("ring", transport, "gossip", kBytes));
    for (const char* operation : {"exchange", "push_sum", "gossip:qsgd:levels=3"})
      expect_passed(row_of("ring", transport, operation, kBytes));
    expect_passed(row_of("complete", transport, "all_reduce", kBytes));
    expect_passed(row_of("complete", transport, "all_reduce_library", kBytes));
    expect_passed(row_of("chain", transport, "relay_sum", kBytes));
  }
  for (const char* codec : {"ternary", "sign", "top_k", "random_k"})
    expect_passed(row_of("ring", "auto", std::string("gossip:") + codec, kBytes));
}

TEST(Operations, MatchTheirReferencesInLowPrecision) {
  for (const std::string codec : {":bf16", ":int8"}) {
    expect_passed(row_of("ring", "auto", "gossip" + codec, kBytes));
    expect_passed(row_of("double_binary_trees", "auto", "relay_sum" + codec, kBytes));
    expect_passed(row_of("complete", "auto", "all_reduce" + codec, kBytes));
  }
  expect_passed(row_of("complete", "auto", "all_reduce:int8:group=5", kBytes));
  expect_passed(row_of("exponential_one_peer", "auto", "gossip:int8", kBytes));
  if (all().size() == 3) expect_passed(row_of("double_binary_trees", "auto", "gossip:int8", int64_t{4} * 513));
  for (const char* operation : {"gossip:int4", "relay_sum:int4"})
    expect_passed(row_of("chain", "auto", operation, kBytes));
}

TEST(Codecs, MatchTheirScalarReferences) {
  if (all().size() != 1) return;
  std::vector<std::string> names = {"qsgd:levels=3,bucket=64,norm=two,estimate=contractive", "ternary:clip=0",
                                    "random_k:share=0.3,estimate=unbiased"};
  for (const codec::Description& each : codec::list_codecs()) names.push_back(each.name);
  for (const std::string& name : names) {
    const codec::Choice choice(name);
    ASSERT_TRUE(find_codec_reference(choice)) << name << " has no reference in bench/comm/codec_check.cc";
    for (const int64_t count : {1, 5001})
      EXPECT_EQ(check_codec(choice, count, find_codec_reference(choice)).mismatch, "") << name;
  }
}

TEST(Codecs, HaveTheErrorsThatTheoryPredicts) {
  if (all().size() != 1) return;
  const auto error_of = [](const char* name) { return check_codec(codec::Choice(name), 50'000, nullptr).error; };
  EXPECT_EQ(error_of("none"), 0);
  EXPECT_NEAR(error_of("sign"), std::sqrt(1 - 2 / M_PI), 0.01);
  EXPECT_NEAR(error_of("random_k:share=0.75"), 0.5, 0.01);
}

TEST(Codecs, AreCorrectOnlyIfAReferenceAgrees) {
  const auto row_with = [](CodecReference reference) {
    return row_of("ring", "auto", "gossip:sign", kBytes, {.codec_reference = [=](const auto&) { return reference; }});
  };
  const Row unverified = row_with(nullptr);
  EXPECT_EQ(unverified.status, Status::unverified);
  EXPECT_GT(unverified.codec_error, 0);
  const Row wrong = row_with([](const CodecInput& in) { return std::vector<float>(in.x.size(), 42); });
  EXPECT_EQ(wrong.status, Status::incorrect);
  EXPECT_TRUE(wrong.reason.ends_with("instead of 42")) << wrong.reason;
}

TEST(Operations, SupportPhasesAndLanes) {
  expect_passed(row_of("exponential_one_peer", "auto", "gossip", kBytes));
  expect_passed(row_of("base:3", "auto", "gossip", kBytes));
  expect_passed(row_of("double_binary_trees", "auto", "gossip", kBytes));
  expect_passed(row_of("double_binary_trees", "auto", "relay_sum", kBytes));
  expect_passed(row_of("ring", "auto", "gossip", 4));
}

}  // namespace skewbench::bench_comm::operation_mpi_test
