// Tests that the meter and the timeline agree. Times are compared only with each other.
#include "comm/exchange/phase_timer.h"

#include <gtest/gtest.h>

namespace skewbench::exchange::phase_timer_test {

double length_of(const PhaseSpan& span) { return span.end - span.start; }

void let_time_pass() {
  const double end = timer_seconds() + 1e-5;
  while (timer_seconds() < end) {
  }
}

TEST(PhaseTimer, AnInnerPhaseIsTakenOutOfTheOuterOneOnlyOnTheSameMeter) {
  const Timeline timeline(3);
  Meter meter, other;
  {
    const PhaseTimer outer(meter, Phase::compute);
    for (Meter* const each : {&meter, &other}) {
      const PhaseTimer inner(*each, Phase::wait);
      let_time_pass();
    }
  }
  const std::vector<PhaseSpan>& spans = timeline.spans();
  ASSERT_EQ(spans.size(), 3u);
  EXPECT_STREQ(phase_name(spans[2].phase), "compute");
  EXPECT_EQ(meter.seconds.wait, length_of(spans[0]));
  EXPECT_EQ(other.seconds.wait, length_of(spans[1]));
  EXPECT_EQ(meter.seconds.compute, length_of(spans[2]) - length_of(spans[0]));
  EXPECT_FALSE(timeline.has_dropped_spans());
}

TEST(Timeline, KeepsTheFirstSpansWhileTheMeterGoesOn) {
  const Timeline timeline(2);
  Meter meter;
  for (const Phase phase : {Phase::encode, Phase::decode, Phase::mix}) {
    const PhaseTimer timer(meter, phase);
    let_time_pass();
  }
  ASSERT_EQ(timeline.spans().size(), 2u);
  EXPECT_EQ(meter.seconds.decode, length_of(timeline.spans()[1]));
  EXPECT_TRUE(timeline.has_dropped_spans());
  EXPECT_GT(meter.seconds.mix, 0);
}

}  // namespace skewbench::exchange::phase_timer_test
