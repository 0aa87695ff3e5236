// Tests the schedule and the estimates with which links are measured.
// ranks: 5
#include "bench/comm/links.h"

#include <gtest/gtest.h>

#include <map>
#include <regex>
#include <set>

#include "bench/comm/testing/measured_rows.h"

namespace skewbench::bench_comm::links_mpi_test {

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

}  // namespace skewbench::bench_comm::links_mpi_test
