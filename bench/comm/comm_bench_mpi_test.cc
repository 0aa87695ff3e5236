// Tests that every operation matches its reference on every transport, and that the benchmark detects wrong results.
// ranks: 1 2 3 5 8 16
#include "bench/comm/measure.h"

#include <gtest/gtest.h>

#include <cmath>
#include <map>
#include <regex>
#include <set>
#include <thread>

#include "bench/comm/limits.h"
#include "bench/comm/links.h"
#include "bench/comm/plan.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::bench_comm::comm_bench_mpi_test {

const exchange::Communicator& all() { return *exchange::test_communicator(); }

/// Returns the host names of `ranks` ranks.
std::vector<std::string> host_names(int ranks, int per_host) {
  std::vector<std::string> hosts;
  for (int rank = 0; rank < ranks; ++rank) hosts.push_back(std::to_string(rank / per_host));
  return hosts;
}

Row row_of(const std::string& topology, const std::string& transport, const std::string& operation, int64_t bytes,
           const Implementations& implementations = {}) {
  const Case each{topology, /*workers=*/16, all().size(), "host", transport, operation, bytes};
  validate_case(each, all().size());
  return measure(each, all(), host_names(all().size(), all().size()), Memory(), {.seconds = 1e-6}, implementations);
}

void expect_passed(const Row& row) {
  EXPECT_TRUE(row.status == Status::passed || row.status == Status::noisy) << row.config.name() << ": " << row.reason;
  EXPECT_GT(row.seconds.minimum, 0);
  EXPECT_GT(row.load.payload, 0) << row.config.name();
  EXPECT_EQ(row.load.wire > 0, all().size() > 1) << row.config.name();
}

constexpr int64_t kBytes = 4 * 2500;  // more than two periods of the inputs

TEST(Links, EveryPairOfHostsMeetsOnceAndNoHostTwiceInARound) {
  for (const int count : {1, 2, 5, 64}) {
    std::vector<std::string> hosts;  // dealt in turn; only the first host has two ranks
    for (int rank = 0; rank <= count; ++rank) hosts.push_back(std::to_string(rank % count));
    const auto rounds = schedule_pairs(hosts);
    EXPECT_EQ(std::ssize(rounds), count);
    std::multiset<RankPair> met, expected = {{0, count}};
    for (const std::vector<RankPair>& round : rounds) {
      std::set<int> busy;
      for (const auto& [a, b] : round) {
        for (const int host : std::set{a % count, b % count}) EXPECT_TRUE(busy.insert(host).second);
        met.insert({a, b});
      }
    }
    for (int a = 0; a < count; ++a)
      for (int b = a + 1; b < count; ++b) expected.insert({a, b});
    EXPECT_EQ(met, expected);
  }
}

TEST(Links, EveryRankMeetsTwoRanksOfOtherHostsAndNoHostTwiceInARound) {
  for (const std::string layout : {"aaaabbbb", "aabb", "abcabcabc", "aabbccdd", "aaabbcde", "aaaabbbbccccddddeeee"}) {
    std::vector<std::string> hosts;
    for (const char host : layout) hosts.emplace_back(1, host);
    std::map<int, std::set<int>> peers;
    const auto rounds = schedule_rank_pairs(hosts);
    for (const std::vector<RankPair>& round : rounds) {
      std::set<char> busy;
      for (const auto& [a, b] : round) {
        EXPECT_TRUE(busy.insert(layout[a]).second && busy.insert(layout[b]).second) << layout;
        EXPECT_TRUE(peers[a].insert(b).second && peers[b].insert(a).second) << layout;
      }
    }
    for (int rank = 0; rank < std::ssize(layout); ++rank) EXPECT_GE(peers[rank].size(), 2) << layout << " " << rank;
    EXPECT_LE(std::ssize(rounds), 3 * std::ranges::count(layout, 'a')) << layout;
  }
  EXPECT_TRUE(schedule_rank_pairs({"a", "a"}).empty());
  EXPECT_TRUE(schedule_rank_pairs({"a", "b", "c"}).empty());
}

TEST(Links, RanksAreNamedByHostAndLocalRank) {
  if (all().size() != 5) return;
  const std::string text = measure_rank_links(all(), {"c", "a", "c", "a", "a"});
  const std::string rows = std::regex_replace(text, std::regex(R"(,[\d.]+us,[\d.]+Mbit/s\n)"), " ");
  EXPECT_EQ(rows, "from,to,latency,bandwidth\nc:0,a:0 c:0,a:1 c:0,a:2 a:0,c:1 c:1,a:1 c:1,a:2 ");
  EXPECT_EQ(text.find(",0.000"), std::string::npos) << text;
}

/// A link on which every message also takes a round trip. The first one of each size starts slowly.
struct SimulatedLink {
  double latency, bandwidth;
  int64_t longest_message = 0;
  double operator()(int64_t bytes) {
    const int round_trips = bytes > longest_message ? 4 : 1;
    longest_message = std::max(longest_message, bytes);
    return round_trips * 2 * latency + static_cast<double>(bytes) / bandwidth;
  }
};

TEST(Links, TheBandwidthIncludesNeitherTheLatencyNorASlowStart) {
  for (const double latency : {1e-6, 0.025, 0.16})
    for (const double bandwidth : {1e4, 6e6, 125e6, 12.5e9})
      EXPECT_NEAR(estimate_bandwidth(latency, SimulatedLink{latency, bandwidth}) / bandwidth, 1, 1e-9) << latency;
}

TEST(Links, AnOverstatedLatencyHardlyChangesTheBandwidth) {
  EXPECT_NEAR(estimate_bandwidth(/*latency=*/0.03, SimulatedLink{0.001, 12.5e9}) / 12.5e9, 1, 0.01);
}

TEST(Links, OnlyALinkThatIsFarAndFastGetsLongMessages) {
  const auto longest_message = [](SimulatedLink link) {
    estimate_bandwidth(link.latency, std::ref(link));
    return link.longest_message;
  };
  EXPECT_EQ(longest_message({1e-6, 12.5e9}), 4 << 20);
  EXPECT_EQ(longest_message({1e-4, 1e5}), 64 << 10);
  EXPECT_EQ(longest_message({0.025, 125e6}), 64 << 20);
}

TEST(Links, HostsAppearInTheOrderOfTheirRanks) {
  if (all().size() != 5) return;
  const std::string text = measure_links(all(), {"c", "b", "c", "a", "a"});
  const std::string rows = std::regex_replace(text, std::regex(R"(,[\d.]+us,[\d.]+Mbit/s,\n)"), " ");
  EXPECT_EQ(rows, "from,to,latency,bandwidth,ranks\nc,b c,c c,a b,a a,a c,*,,,2\nb,*,,,1\na,*,,,2\n");
  EXPECT_EQ(text.find(",0.000"), std::string::npos) << text;
}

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

/// On a ring every worker sends its vector twice, and each rank the vectors of its first and last worker.
TEST(Measure, CountsBytes) {
  const Row row = row_of("ring", "auto", "gossip", kBytes);
  EXPECT_EQ(row.load.payload, 16 * 2 * kBytes);
  const int ranks = all().size();
  EXPECT_EQ(row.load.wire, ranks == 1 ? 0 : 2 * ranks * kBytes);
  EXPECT_EQ(row.load.busiest_host, 0);
  EXPECT_DOUBLE_EQ(row.algbw(), kBytes / row.seconds.mean);
  EXPECT_DOUBLE_EQ(row.busbw(), 2 * row.algbw());
}

TEST(Measure, AnAllReduceHasTheBusBandwidthOfNcclTestsAtAnySize) {
  const Row row = row_of("complete", "auto", "all_reduce", 4);
  EXPECT_DOUBLE_EQ(row.busbw(), row.algbw() * 2 * (16 - 1) / 16);
}

TEST(Measure, CountsTheBytesThatLeaveTheBusiestHost) {
  if (all().size() != 8) return;
  constexpr int64_t kSize = 8 << 10;
  const auto on_two_hosts = [](const char* topology, const char* operation) {
    const Case each{topology, /*workers=*/8, /*ranks=*/8, "host", "mpi", operation, kSize, /*hosts=*/2};
    return measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
  };
  EXPECT_EQ(on_two_hosts("ring", "gossip").load.busiest_host, 2 * kSize);
  EXPECT_EQ(on_two_hosts("star", "exchange").load.busiest_host, 4 * kSize);
  // Each of 4 ranks sends 4 remote ranks an eighth of its vector, and then an eighth of the sum.
  EXPECT_EQ(on_two_hosts("complete", "all_reduce").load.busiest_host, 4 * kSize);
  EXPECT_EQ(on_two_hosts("complete", "all_reduce:bf16").load.busiest_host, 2 * kSize);
  const Row library = on_two_hosts("complete", "all_reduce_library");
  EXPECT_FALSE(library.load.busiest_host);
  EXPECT_TRUE(std::isnan(library.limit_share));
}

TEST(Measure, ReordersTheRanksOnEveryTransport) {
  if (all().size() != 8) return;
  for (const std::string& transport : exchange::transport_names(/*on_device=*/false)) {
    Case each{"binary_tree", /*workers=*/8, /*ranks=*/8, "host", transport, "relay_sum", kBytes, /*hosts=*/2};
    const Row reordered = measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
    each.may_reorder_ranks = false;
    const Row kept = measure(each, all(), host_names(8, 4), Memory(), {.iterations = 1});
    expect_passed(reordered);
    EXPECT_TRUE(reordered.is_reordered && !kept.is_reordered) << transport;
    EXPECT_EQ(reordered.load.wire, kept.load.wire) << transport;
    EXPECT_LE(2 * reordered.load.busiest_host.value(), kept.load.busiest_host.value()) << transport;
  }
}

TEST(Measure, AllTransportsCountTheSameBytes) {
  std::vector<std::string> transports = exchange::transport_names(/*on_device=*/false);
  transports.push_back(kBaseline);
  for (const std::string& transport : transports) {
    const Load load = row_of("star", transport, "exchange", kBytes).load;
    EXPECT_EQ(load.payload, 2 * 15 * kBytes) << transport;
    EXPECT_EQ(load.busiest_worker, 15 * kBytes) << transport;
  }
}

TEST(Measure, PassingPointersHasNoBandwidthAndNoLimit) {
  const Row in_place = row_of("ring", "shared", "exchange", kBytes);
  EXPECT_TRUE(std::isnan(in_place.algbw()) && std::isnan(in_place.busbw()) && std::isnan(in_place.limit_share));
  for (const char* transport : {"mpi", kBaseline}) {
    const Row copied = row_of("ring", transport, "exchange", kBytes);
    EXPECT_EQ(copied.load.touched, 2 * copied.load.wire) << transport;
    EXPECT_EQ(copied.busbw() > 0, all().size() > 1) << transport;
    EXPECT_EQ(copied.limit_share > 0, all().size() > 1) << transport;
  }
}

TEST(Measure, EachOperationTouchesItsOwnBytes) {
  EXPECT_EQ(row_of("ring", "auto", "gossip", kBytes).load.touched, 2 * 16 * kBytes);
  EXPECT_EQ(row_of("complete", "auto", "all_reduce", kBytes).load.touched, (16 + all().size()) * kBytes);
  // 2 of a chain's 30 messages go to its ends.
  EXPECT_EQ(row_of("chain", "auto", "relay_sum", kBytes).load.touched, 2 * (16 + 28) * kBytes);
  const Load sign = row_of("ring", "auto", "gossip:sign", kBytes).load;  // with error feedback
  EXPECT_EQ(sign.touched, 16 * (5 * kBytes + sign.busiest_worker));      // the busiest worker sends its message twice
}

TEST(Measure, OverlapComputesDuringTheExchange) {
  const Row row = row_of("ring", "mpi", "overlap", kBytes);
  expect_passed(row);
  EXPECT_GE(row.seconds.minimum, row.compute);
  EXPECT_TRUE(row.hidden_share >= 0 && row.hidden_share <= 1) << row.hidden_share;
  EXPECT_TRUE(std::isnan(row.busbw()));
}

TEST(Plan, TheDefaultRunCoversEverySchemeOverSizes) {
  if (all().size() != 1) return;
  for (const int ranks : {1, 2, 12, 128}) {
    std::map<std::string, int> sizes;  // [series on the most ranks]
    const std::vector<Case> cases = plan_cases({}, host_names(ranks, 16));
    for (Case each : cases) {
      EXPECT_NO_THROW(validate_case(each, ranks)) << each.name();
      EXPECT_EQ(std::ranges::count(cases, each), 1) << each.name();
      EXPECT_EQ(each.hosts, (ranks + 15) / 16) << each.name();
      if (each.ranks >= std::min(ranks, 32)) ++sizes[each.topology + "/" + each.transport + "/" + each.operation];
      each.operation = split_argument(each.operation).name;
      EXPECT_EQ(std::ranges::count(cases, each), 1) << "no float32 row beside a codec: " << each.name();
    }
    for (const char* series : {"ring/auto/gossip", "ring/neighbours/gossip", "social_network/neighbours/gossip",
                               "binary_tree/auto/relay_sum", "complete/auto/all_reduce",
                               "complete/auto/all_reduce_library", "ring/auto/gossip:sign"})
      EXPECT_GE(sizes[series], 3) << series << " on " << ranks;
    // Codecs run on 32 ranks, which are then spread over 8 hosts.
    EXPECT_EQ(sizes.contains("complete/auto/all_reduce:int8:group=4"), ranks == 128);
  }
}

TEST(Plan, HasOneWorkerPerRankUnlessTheGraphNeedsOthers) {
  const auto planned = [](const char* operation, const char* topology, int ranks) {
    const Selection selection{.operations = {operation}, .topologies = {topology}};
    const Case first = plan_cases(selection, host_names(ranks, ranks)).at(0);
    return fmt::format("{}/n{}/r{}", first.topology, first.workers, first.ranks);
  };
  EXPECT_EQ(planned("exchange", "ring", 2), "ring/n2/r2");
  EXPECT_EQ(planned("all_reduce", "social_network", 3), "complete/n3/r3");
  EXPECT_EQ(planned("gossip", "ring", 2), "ring/n4/r2");
  EXPECT_EQ(planned("gossip", "ring", 17), "ring/n17/r17");
  EXPECT_EQ(planned("gossip", "torus", 2), "torus/n9/r2");
  EXPECT_EQ(planned("gossip", "social_network", 2), "social_network/n32/r2");
  EXPECT_EQ(planned("gossip", "social_network", 64), "social_network/n32/r32");
  EXPECT_EQ(planned("relay_sum", "chain", 2), "chain/n4/r2");
  EXPECT_EQ(planned("relay_sum", "ring@lazy", 8), "spanning_tree:ring/n8/r8");
}

TEST(Plan, TimesMpiAndNcclOnAllGpus) {
  std::map<std::string, std::set<std::string>> rows;  // [transport]
  for (const Case& each : plan_cases({.memory = {"device"}}, host_names(8, 4))) {
    EXPECT_TRUE(each.on_device());
    if (each.ranks == 8) rows[each.transport].insert(each.operation + " " + size_text(each.bytes));
  }
  EXPECT_TRUE(rows["nccl"].contains("all_reduce_library 16 MiB"));
  EXPECT_EQ(rows["nccl"], rows["mpi"]);
}

TEST(Plan, FewerRanksFillTheFirstHostsHoweverTheLauncherHasDealtThem) {
  const std::vector<std::string> hosts = {"a", "b", "c", "a", "b", "c"};
  std::vector<std::vector<int>> chosen;
  for (const Case& each : plan_cases({.operations = {"all_reduce"}, .ranks = {2, 4}, .sizes = {4}}, hosts))
    chosen.push_back(choose_ranks(each, hosts));
  EXPECT_EQ(chosen, (std::vector<std::vector<int>>{{0, 3}, {0, 1, 3, 4}}));
  EXPECT_EQ(choose_ranks({.ranks = 4, .hosts = 3}, host_names(12, 4)), (std::vector{0, 1, 4, 8}));
}

TEST(Row, HasAP99OnlyOfAHundredSingleRounds) {
  Row row{.config = {}, .seconds = {.p99 = 2, .samples = 100}, .rounds_per_sample = 1};
  EXPECT_EQ(row.p99(), 2);
  row.rounds_per_sample = 2;
  EXPECT_TRUE(std::isnan(row.p99()));
  row.rounds_per_sample = 1;
  row.seconds.samples = 99;
  EXPECT_TRUE(std::isnan(row.p99()));
}

TEST(Row, IsNoisyIfItsMedianIsDisturbed) {
  Row row{.config = {}, .seconds = {.minimum = 1, .p50 = 1.5, .p99 = 100}, .cpu_share = 0.97};
  EXPECT_EQ(why_noisy(row), "");
  row.seconds.p50 = 68;
  EXPECT_EQ(why_noisy(row), "the median is 68.0 times the minimum");
  row.cpu_share = 0.5;
  EXPECT_EQ(why_noisy(row), "a rank ran for only 50 % of the time");
}

TEST(Sizes, AreTakenAsOsuAndNcclTestsTakeThem) {
  using Sizes = std::vector<int64_t>;
  EXPECT_EQ(parse_sizes("4:32"), (Sizes{4, 8, 16, 32}));
  EXPECT_EQ(parse_sizes("1K:1MB:32"), (Sizes{1024, 32768}));
  EXPECT_EQ(parse_sizes("4 kB:8k"), (Sizes{4000, 8000}));
  EXPECT_EQ(parse_sizes("1MiB:1G:1024"), (Sizes{1 << 20, 1 << 30}));
  for (const char* text : {"", "6", "8:4", "4:8:1", "4:", "4:8:2:2", "1Mb"})
    EXPECT_THROW(parse_sizes(text), Error) << text;
  EXPECT_EQ(parse_case("ring/n16/r1/host/auto/gossip/1M").name(), "ring/n16/r1/host/auto/gossip/1MiB");
  EXPECT_EQ(size_text(1500) + ", " + size_text(256'000), "1500 B, 256 KB");
}

/// Rows of a link with 10 us and 1 GB/s.
std::vector<Row> series_of(const std::string& sizes) {
  std::vector<Row> rows;
  for (const int64_t bytes : parse_sizes(sizes)) {
    Row& row = rows.emplace_back();
    row.status = Status::passed;
    row.load = {.payload = bytes, .busiest_worker = bytes, .touched = bytes};
    row.seconds.p50 = 1e-5 + 1e-9 * static_cast<double>(bytes);
  }
  return rows;
}

TEST(LinearFit, IsNotDominatedByTheLargestSize) {
  std::vector<Row> rows = series_of("4:16M:4");
  EXPECT_NEAR(fit_series(rows)->latency, 1e-5, 5e-8);
  EXPECT_NEAR(fit_series(rows)->bandwidth, 1e9, 5e6);
  rows.back().seconds.p50 *= 2;  // plain least squares would halve the bandwidth
  EXPECT_NEAR(fit_series(rows)->latency, 1e-5, 3e-7);
  EXPECT_NEAR(fit_series(rows)->bandwidth, 1e9, 1.5e8);
  EXPECT_NEAR(fit_series(rows)->worst_factor, 1.8, 0.1);
}

TEST(LinearFit, ReportsOnlyWhatTheSizesShow) {
  EXPECT_TRUE(std::isnan(fit_series(series_of("4:64"))->bandwidth));
  EXPECT_TRUE(std::isnan(fit_series(series_of("1M:16M"))->latency));
  EXPECT_FALSE(fit_series(series_of("4:8")));
  std::vector<Row> rows = series_of("4:1M");
  rows.back().load.touched = 0;
  EXPECT_FALSE(fit_series(rows));
}

/// Replaces each round of the case's operation with `replacement`, which may call the original.
using Replacement = std::function<void(Operation& original, CaseFixture& fixture, int64_t round, int slot)>;
class Altered : public Operation {
 public:
  Altered(CaseFixture& fixture, Replacement replacement)
      : fixture_(fixture), inner_(make_operation(fixture)), replacement_(std::move(replacement)) {}
  void run(int64_t round, int slot) override { replacement_(*inner_, fixture_, round, slot); }
  std::string check(int64_t round, int slot) override { return inner_->check(round, slot); }
  int64_t touched_bytes() const override { return inner_->touched_bytes(); }

 private:
  CaseFixture& fixture_;
  std::unique_ptr<Operation> inner_;
  Replacement replacement_;
};

Row altered_gossip(const std::string& topology, int64_t bytes, const Replacement& replacement) {
  return row_of(topology, "auto", "gossip", bytes,
                {[&](CaseFixture& fixture) { return std::make_unique<Altered>(fixture, replacement); }});
}

TEST(Measure, ASampleCoversWholePeriods) {
  static constexpr double kDelay = 0.01;  // in one round of four, so the median round has none
  const Row row = altered_gossip("base", kBytes, [](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
    gossip.run(round, slot);
    if (round % 4 == 0) std::this_thread::sleep_for(std::chrono::duration<double>(kDelay));
    fixture.meter.seconds.decode += round % 4 == 0 ? 4 : 0;
  });
  EXPECT_EQ(row.rounds_per_sample, 4);
  EXPECT_GE(row.seconds.minimum, kDelay / 4);
  EXPECT_DOUBLE_EQ(row.decode, 1);
}

TEST(Measure, AnOperationThatCountsNoBytesHasNoBandwidth) {
  const Row row = altered_gossip("ring", kBytes, [](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
    gossip.run(round, slot);
    for (const auto& [edge, bytes] : fixture.meter.ledger.edges()) {
      exchange::EdgeBytes& entry = fixture.meter.ledger.on(edge.from, edge.to);
      entry = {entry.payload - bytes.payload, entry.wire - bytes.wire};
    }
  });
  EXPECT_TRUE(row.has_times() && std::isnan(row.algbw()) && std::isnan(row.busbw()));
}

TEST(Measure, AnExceptionOnAllRanksCostsOnlyItsRow) {
  const Row failed = altered_gossip("ring", kBytes, [](Operation&, CaseFixture&, int64_t, int) { fail("broken"); });
  EXPECT_EQ(failed.status, Status::failed);
  EXPECT_EQ(failed.reason, "broken");
  const Row large =
      altered_gossip("ring", kBytes, [](Operation&, CaseFixture&, int64_t, int) { throw std::bad_alloc(); });
  EXPECT_EQ(large.status, Status::skipped);
  EXPECT_EQ(large.reason, "out of memory");
}

TEST(Measure, AWrongResultHasNoTimeOnAnyRank) {
  const std::pair<const char*, std::function<void(float*)>> corruptions[] = {
      {"element 2499 is", [](float* x) { x[2499] = std::nextafter(x[2499], 1e9f); }},
      {"element 7 is nan", [](float* x) { x[7] = NAN; }},
      {"element 0 is", [](float* x) { std::copy(x + 1, x + 2500, x); }}};  // shifted by one element
  for (const auto& [description, corrupt] : corruptions) {
    const Row row = altered_gossip("ring", kBytes,
                                   [&how = corrupt](Operation& gossip, CaseFixture& fixture, int64_t round, int slot) {
                                     gossip.run(round, slot);
                                     if (round == 5 && fixture.placement.hosts(15)) how(fixture.results(slot)(15));
                                   });
    EXPECT_EQ(row.status, Status::incorrect);
    EXPECT_NE(row.reason.find("round 5, worker 15: " + std::string(description)), std::string::npos) << row.reason;
    for (const auto& [name, value] : row.columns()) {
      const double* const number = std::get_if<double>(&value);
      EXPECT_TRUE(!number || std::isnan(*number) || name.ends_with("_bytes")) << name;
    }
  }
}

/// A skipped round leaves the previous result in place. The changing inputs must expose this.
TEST(Measure, StaleDataAreFound) {
  const Row row = altered_gossip("ring", 4 * 100'000, [](Operation& gossip, CaseFixture&, int64_t round, int slot) {
    if (round != 6) gossip.run(round, slot);  // on all ranks
  });
  EXPECT_EQ(row.status, Status::incorrect);
  EXPECT_NE(row.reason.find("round 6"), std::string::npos) << row.reason;
}

}  // namespace skewbench::bench_comm::comm_bench_mpi_test
