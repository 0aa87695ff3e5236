// Tests the times of messages and collectives against values by hand, and the files that describe networks.
#include "comm/topology/timing.h"

#include <gtest/gtest.h>

#include <fstream>

#include "comm/topology/topology_cases.h"

namespace skewbench::topology::timing_test {

using Kind = Route::Kind;

Network network_of(const std::string& rows, int workers) {
  const std::string path = ::testing::TempDir() + "timing_test.csv";
  std::ofstream(path) << rows;
  return make_network(path, workers);
}

const std::string kHeader = "from,to,latency,bandwidth,slowdown\n";

TEST(Timing, AMessageTakesItsLatencyAndTheLongestOfThreeTimes) {
  const Network network = network_of(kHeader + "a,b,1s,10B/s\na,*,,20B/s\n*,b,,40B/s\n", 2);
  EXPECT_EQ(message_seconds(network, 0, 1, 100, 100, 100), 1 + 10);
  EXPECT_EQ(message_seconds(network, 0, 1, 100, 300, 100), 1 + 15);
  EXPECT_EQ(message_seconds(network, 0, 1, 100, 300, 800), 1 + 20);
}

TEST(Timing, LatenciesOverlapButBytesShareTheHub) {
  const Topology star = make_topology("star", 9);
  EXPECT_DOUBLE_EQ(step_seconds(Network(Link{1, 1e30}), star, 100, 0.5), 0.5 + 1);
  EXPECT_DOUBLE_EQ(step_seconds(Network(Link{1, 100}), star, 100, 0.5), 0.5 + 1 + 8);
}

TEST(Timing, ADirectedRingTakesItsMeanDelayUnlessALinkIsFull) {
  Topology ring = make_topology("ring", 3);
  ring.graphs = {Graph(3, {{0, 1}, {1, 2}, {2, 0}})};
  const Network network = network_of(kHeader + "a,b,1s,100B/s\nb,c,2s,100B/s\nc,a,9s,1B/s\n", 3);
  EXPECT_NEAR(step_seconds(network, ring, 1, 0), (1.01 + 2.01 + 10) / 3, 1e-9);
  EXPECT_NEAR(step_seconds(network, ring, 100, 0), 100, 1e-9);
}

TEST(Timing, RoutesOfAMeanByHand) {
  const Network network(Link{1, 10});
  const auto seconds = [&](int workers, Kind kind) {
    return time_collective(network, workers, Collective::mean, 1000, {kind}).seconds;
  };
  EXPECT_DOUBLE_EQ(seconds(10, Kind::ring), 18 + 180);
  EXPECT_DOUBLE_EQ(seconds(10, Kind::tree), 8 + 180);
  EXPECT_DOUBLE_EQ(seconds(10, Kind::hub), 2 + 1800);
  EXPECT_DOUBLE_EQ(seconds(10, Kind::fastest), 8 + 180);
  EXPECT_EQ(seconds(1, Kind::fastest), 0);
  EXPECT_DOUBLE_EQ(time_collective(network, 10, Collective::gather, 10, {Kind::tree}).seconds, 4 + 9);
  EXPECT_DOUBLE_EQ(time_collective(network, 10, Collective::gather, 10, {Kind::hub}).seconds, 2 + 9 + 81);
}

TEST(Timing, TheDirectRouteWaitsTwiceForItsSlowestMessage) {
  const auto seconds = [](const Network& network, int workers, Collective collective, double bytes) {
    return time_collective(network, workers, collective, bytes, parse_route("direct", workers)).seconds;
  };
  const Network uniform(Link{1, 10});
  EXPECT_DOUBLE_EQ(seconds(uniform, 10, Collective::mean, 1000), 2 * (1 + 90));
  EXPECT_DOUBLE_EQ(seconds(uniform, 10, Collective::gather, 10), 1 + 9);
  EXPECT_DOUBLE_EQ(seconds(uniform, 10'000'000, Collective::mean, 1e8), 2 * (1 + 9'999'999));
  EXPECT_EQ(seconds(uniform, 1, Collective::mean, 1000), 0);

  // Slices have 100 bytes, and each worker sends and receives two. Only the way from c to a is long.
  const std::string links = kHeader + "a,b,1s,100B/s\nb,c,1s,100B/s\na,c,1s,100B/s\nc,a,5s,25B/s\n";
  EXPECT_DOUBLE_EQ(seconds(network_of(links, 3), 3, Collective::mean, 300), 2 * (5 + 4));
  EXPECT_DOUBLE_EQ(seconds(network_of(links + "b,*,,10B/s\n", 3), 3, Collective::mean, 300), 2 * (1 + 20));
  EXPECT_DOUBLE_EQ(seconds(network_of(links + "*,a,,20B/s\n", 3), 3, Collective::mean, 300), 2 * (5 + 10));
}

TEST(Timing, TheDefaultIsNeverDirect) {
  const Network network(Link{1, 10});
  const TimedRoute standard = time_collective(network, 10, Collective::mean, 1000),
                   direct = time_collective(network, 10, Collective::mean, 1000, {Kind::direct});
  EXPECT_EQ(standard.route.name(), "tree");
  EXPECT_EQ(direct.route.name(), "direct");
  EXPECT_LT(direct.seconds, standard.seconds);
}

TEST(Timing, AHundredClientsPayTwoLatencies) {
  const TimedRoute best = time_collective(Network(Link{0.1, 1e30}), 100, Collective::mean, 1e6);
  EXPECT_EQ(best.route.name(), "hub:0");
  EXPECT_DOUBLE_EQ(best.seconds, 0.2);
}

TEST(Timing, TheBestHubIsInTheMiddleUnlessOneIsChosen) {
  const Network line = network_of(kHeader + "a,b,1s,1TB/s\nb,c,1s,1TB/s\na,c,2s,1TB/s\n", 3);
  EXPECT_EQ(time_collective(line, 3, Collective::mean, 1).route.name(), "hub:1");
  EXPECT_NEAR(time_collective(line, 3, Collective::mean, 1, parse_route("hub:2", 3)).seconds, 4, 1e-9);
  EXPECT_REJECTED(parse_route("hub:3", 3), "from 0 to 2, not 3");
  EXPECT_REJECTED(parse_route("rnig", 3), "did you mean 'ring'");
}

TEST(Network, WorkersAreDealtInTurnAndWrittenLinksReadBack) {
  const Network edge = make_network("edge", 12), copy = network_of(links_text(edge, 12), 12);
  EXPECT_EQ(edge.site_name(11), edge.site_name(2));
  for (int i = 0; i < 12; ++i) {
    EXPECT_EQ(copy.uplink(i), edge.uplink(i));
    EXPECT_EQ(copy.downlink(i), edge.downlink(i));
    EXPECT_EQ(copy.slowdown(i), edge.slowdown(i));
    EXPECT_EQ(copy.link(i, (i + 5) % 12).latency, edge.link(i, (i + 5) % 12).latency);
    EXPECT_EQ(copy.link(i, (i + 5) % 12).bandwidth, edge.link(i, (i + 5) % 12).bandwidth);
  }
}

TEST(Network, ARowServesBothDirectionsAndASiteHasItsFastestLink) {
  const Network network = network_of(
      "\xEF\xBB\xBF"
      "from,to,latency,bandwidth\r\n# measured\na, b, 2 ms, "
      "8Mbit/s\na,c,3ms,16Mbit/s\nc,a,4ms,1MB/s\nb,c,1ms,8kbit/s\na,a,1us,1TB/s",
      4);
  EXPECT_EQ(network.link(1, 0).latency, 2e-3);
  EXPECT_EQ(network.link(2, 3).latency, 4e-3);
  EXPECT_EQ(network.link(0, 3).bandwidth, 1e12);
  EXPECT_EQ(network.uplink(0), 2e6);
  EXPECT_EQ(network.downlink(0), 1e6);
}

TEST(Network, ANameWithACommaIsWrittenAsItIsRead) {
  const Network network = network_of("To;From;Bandwidth;Latency\nb;Portland, OR;8Mbit/s;2,5 ms\n", 2);
  const Network copy = network_of(links_text(network, 2), 2);
  EXPECT_EQ(copy.site_name(0), "Portland,OR/0");
  EXPECT_EQ(copy.link(0, 1).latency, 2.5e-3);
}

TEST(Network, RejectsInvalidFiles) {
  for (const auto& [rows, expected] : std::vector<std::pair<std::string, std::string>>{
           {"", "lists no link"},
           {"a,b,1ms,1Gbit/s\nb,c,1ms,1Gbit/s", "has no row for a,c"},
           {"a,b,1ms,1Gbit/s", "has no row for a,a, which joins two of the 3 workers"},
           {"a,b,1,1Gbit/s", "line 2: the latency must be a number with a unit"},
           {"a,b,1ms,1Gbps", "not '1Gbps'"},
           {"a,b,-1ms,1Gbit/s", "not '-1ms'"},
           {"a,b,nanms,1Gbit/s", "not 'nanms'"},
           {"a,b,1ms,0Gbit/s", "at least 1B/s"},
           {"a,b,1ms,1Gbit/s\na,b,2ms,1Gbit/s", "line 3: a,b has a row already"},
           {"a,b,1ms,1Gbit/s\nA,c,2ms,1Gbit/s", "line 3: the sites 'a' and 'A' differ only in letter case"},
           {"a,*,,1Gbit/s,#DIV/0!", "line 2: in column 'slowdown', #DIV/0! is a spreadsheet's error"},
           {"a,*,1ms,1Gbit/s", "omit '1ms'"},
           {"a,*,,1Gbit/s,-2", "must be positive, not -2"}}) {
    const std::string file = kHeader + rows;
    EXPECT_REJECTED(network_of(file, 3), expected);
  }
  EXPECT_REJECTED(network_of("a,b,1ms,1Gbit/s", 2), "the first row must be from,to,latency,bandwidth");
  EXPECT_REJECTED(make_network("gaya", 2), "did you mean 'gaia'");
}

}  // namespace skewbench::topology::timing_test
