// Tests a trace's text, and its replay against times by hand.
// python/tests/train/train_network_test.py compares replays with the clocks of real runs.
#include "comm/topology/comm_trace.h"

#include <gtest/gtest.h>

#include <sstream>

#include "base/error.h"

namespace skewbench::topology::comm_trace_test {

using Kind = CommTrace::Kind;
using Seconds = std::vector<double>;

const Network kNetwork(Link{.latency = 1, .bandwidth = 10});
const Route kDirect{Route::Kind::direct};

CommTrace parsed(const std::string& text) {
  std::istringstream lines(text);
  return CommTrace(lines);
}

/// Worker 0 computes in each step, and sends to worker 1 in every third.
void add_steps(CommTrace& comm_trace, int first, int last) {
  for (int step = first; step < last; ++step) {
    comm_trace.add({.kind = Kind::compute, .worker = 0, .seconds = 0.5});
    if (step % 3 == 2) {
      comm_trace.add({.kind = Kind::send, .worker = 0, .messages = {{1, 20}}});
      comm_trace.add({Kind::round});
    }
    comm_trace.end_step();
  }
}

TEST(CommTrace, KeepsEachKindOfStepOnceAndTheShortestCycle) {
  CommTrace comm_trace(2);
  comm_trace.set_model_bytes(40);
  add_steps(comm_trace, 0, 7);
  const std::string text =
      "timetable 2 40\nstep\ncompute 0 0.5\nstep\ncompute 0 0.5\nsend 0 1 20\nround\ncycle 0 0 1\n";
  EXPECT_EQ(comm_trace.text(), text);
  EXPECT_EQ(parsed(text).text(), text);
  // A message takes 2 s to leave, so the second one starts at 3.5 s and not at 3.
  EXPECT_EQ(parsed(text).replay(kNetwork, kDirect, {0, 2, 3, 6}), (Seconds{0, 1, 1.5 + 1 + 2, 3.5 + 1 + 2}));
}

TEST(CommTrace, GoesOnFromItsTextAfterAnyStep) {
  CommTrace whole(2);
  add_steps(whole, 0, 9);
  for (int stop = 1; stop < 9; ++stop) {
    CommTrace first(2);
    add_steps(first, 0, stop);
    CommTrace resumed = parsed(first.text());
    resumed.set_steps(stop);
    add_steps(resumed, stop, 9);
    EXPECT_EQ(resumed.text(), whole.text()) << stop;
  }
}

TEST(CommTrace, AStartedMeanTravelsWhileTheWorkersCompute) {
  const auto after = [](const std::string& events) {
    return parsed("timetable 2 40\nstep\n" + events + "cycle 0\n").replay(kNetwork, kDirect, {1})[0];
  };
  const double mean = 2 * (1 + 2);  // two rounds, each with a slice of 20 bytes
  EXPECT_EQ(after("mean 40\ncompute 1 4\n"), mean + 4);
  EXPECT_EQ(after("start_mean 40\ncompute 1 4\nawait\n"), mean);
  EXPECT_EQ(after("start_mean 40\ncompute 1 7\nawait\n"), 7);
}

TEST(CommTrace, FastReplayAgreesWithTheExactOne) {
  const std::vector<int64_t> steps = {0, 1, 2, 7, 100, 101, 102, 3001};
  const std::string ring = "send 0 1 9000\nsend 1 2 500\nsend 2 0 70000\n";
  const std::vector<std::string> endings = {
      ring + "round\ncycle 0\n",                                   // waiting travels round the ring
      "round\n" + ring + "cycle 0\n",                              // messages outlast the cycle
      "send 0 1 9e6\nround\ncycle 0\n",                            // the clocks drift apart
      "await\nstart_mean 1e6\ncycle 0\n",                          // only the senders' clocks show the mean
      "step\n" + ring + "round\nstep\nmean 40\ncycle 0 1 0 2\n"};  // steps differ
  for (const char* name : {"ethernet", "regions", "edge"}) {
    RoutedNetwork routed(make_network(name, 3), kDirect, 3);
    for (const std::string& ending : endings) {
      const CommTrace comm_trace = parsed("timetable 3 40\nstep\ncompute 0 0.01\ncompute 2 0.002\n" + ending);
      const Seconds exact = comm_trace.replay(routed.network(), kDirect, steps);
      const Seconds fast = comm_trace.fast_replay(routed, {0, 1, 2}, steps);
      for (std::size_t at = 0; at < steps.size(); ++at)
        EXPECT_NEAR(fast[at], exact[at], 1e-9 * exact[at]) << name << ", step " << steps[at] << "\n" << ending;
    }
  }
}

TEST(CommTrace, FastReplaySkipsPeriods) {
  RoutedNetwork routed(kNetwork, kDirect, 2);
  const CommTrace comm_trace = parsed("timetable 2 40\nstep\nmean 40\ncycle 0\n");
  EXPECT_EQ(comm_trace.fast_replay(routed, {0, 1}, {1'000'000'000'000}), Seconds{6e12});
}

TEST(CommTrace, APlacementRenumbersTheWorkers) {
  RoutedNetwork routed(make_network("edge", 4), kDirect, 4);
  const CommTrace original =
      parsed("timetable 4 4\nstep\ncompute 0 1\nsend 0 2 900\nround\nmean_among 80 1 2\ncycle 0\n");
  const CommTrace moved = parsed("timetable 4 4\nstep\ncompute 1 1\nsend 1 3 900\nround\nmean_among 80 2 3\ncycle 0\n");
  EXPECT_EQ(original.fast_replay(routed, {1, 2, 3, 0}, {1}), moved.replay(routed.network(), kDirect, {1}));
  EXPECT_THROW(original.fast_replay(routed, {0, 1, 2, 2}, {1}), Error);
  EXPECT_THROW(original.fast_replay(routed, {0, 1, 2}, {1}), Error);
}

TEST(CommTrace, TheBestRouteSendsSmallVectorsInOneHopAndLargeOnesInSlices) {
  RoutedNetwork routed(kNetwork, {Route::Kind::best}, 4);
  EXPECT_DOUBLE_EQ(routed.collective_seconds(Collective::mean, 4), 1 + 3 * 0.4);
  EXPECT_DOUBLE_EQ(routed.collective_seconds(Collective::encoded_mean, 4), 2 * (1 + 3 * 0.1));  // has no choice
  EXPECT_DOUBLE_EQ(routed.collective_seconds(Collective::mean, 400), 2 * (1 + 3 * 10));
}

TEST(CommTrace, EveryEventRoundTrips) {
  const std::string text =
      "timetable 3 40\nstep\ncompute 1 0.5\nsend 2 0 8 1 16\nsend 1\nround\nmean 40\ngather 4\nstart_mean 20\nawait\n"
      "mean_among 40 0 2\nencoded_mean 12\nencoded_mean_among 12 40 1 2\ncycle 0\n";
  EXPECT_EQ(parsed(text).text(), text);
}

TEST(CommTrace, ABarSeparatesVectors) {
  const std::string text = "timetable 4 40\nstep\nsend 0 1 8 2 8 | 3 8 1 8\nround\ncycle 0\n";
  CommTrace recorded(4);
  recorded.set_model_bytes(40);
  recorded.add({.kind = Kind::send, .messages = {{1, 8}, {2, 8, /*is_copy=*/true}, {3, 8}, {1, 8}}});
  recorded.add({Kind::round});
  recorded.end_step();
  EXPECT_EQ(recorded.text(), text);
  EXPECT_EQ(parsed(text).text(), text);
}

TEST(CommTrace, RejectsMalformedText) {
  for (const char* text :
       {"", "timetable 2 4\nstep\nsend 0 1 8 x\ncycle 0\n", "timetable 0 4\n", "timetable 2 4\nround\ncycle 0\n",
        "timetable 2 4\nstep\ncycle 1\n", "timetable 2 4\nstep\ncycle\n", "timetable 2 4\nstep\ncompute 2 1\ncycle 0\n",
        "timetable 2 4\nstep\nsend 0 2 8\ncycle 0\n", "timetable 2 4\nstep\nsend 0 1\ncycle 0\n",
        "timetable 2 4\nstep\nmean -1\ncycle 0\n", "timetable 2 4\nstep\nmean x\ncycle 0\n",
        "timetable 2 4\nstep\nsleep 1\ncycle 0\n", "timetable 2 4\nstep\nround\n"})
    EXPECT_THROW(parsed(text), Error) << text;
}

}  // namespace skewbench::topology::comm_trace_test
