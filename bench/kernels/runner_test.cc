// Tests of the runner on the host. Correct variants are timed; incorrect ones fail the run.
#include "bench/kernels/runner.h"

#include <gtest/gtest.h>

#include <thread>

#include "base/error.h"
#include "bench/kernels/operations.h"
#include "bench/throughput/clock.h"

namespace skewbench::bench_kernels::runner_test {

constexpr int64_t kCount = 64;

void write_twice(const Addresses& at) {
  for (int64_t i = 0; i < kCount; ++i) at.at(1)[i] = 2 * at.at(0)[i];
}

/// A benchmark for y = 2 x between a correct variant and `other`.
Benchmark twice(const std::string& shape, std::function<void(const Addresses&)> other) {
  Benchmark bench;
  bench.operation = "twice/forward";
  bench.shape = shape;
  bench.bytes_written = 4 * kCount;
  bench.bytes_read = 4 * kCount;
  bench.arrays = {{.name = "x", .bytes = 4 * kCount, .content = Array::normals},
                  {.name = "y", .bytes = 4 * kCount, .is_written = true, .tolerance = 1e-6}};
  bench.fill = [](Benchmark& c) {
    c.generate_inputs();
    write_twice(c.allocate_expected());
  };
  bench.on_host("right", "", write_twice);
  bench.on_host("other", "", std::move(other));
  return bench;
}

struct Outcome {
  bool is_correct = false;
  std::vector<Row> rows;
};

/// Whether the row's result is right. A busy machine can make any row NOISY.
bool is_verified(const Row& row) { return row.verdict == "PASSED" || row.verdict == "NOISY"; }

constexpr Peaks kNoLimit{1e30, 1e30, 0};

Outcome run(Benchmark bench, const Peaks& peaks = kNoLimit, double min_time_s = 1e-5) {
  Outcome outcome;
  RunOptions options;
  options.cold = false;
  options.on_device = false;
  options.min_time_s = min_time_s;
  Runner runner(options, peaks, {}, [&](const Row& row) { outcome.rows.push_back(row); });
  runner.add(std::move(bench));
  outcome.is_correct = runner.run();
  return outcome;
}

TEST(Runner, IncorrectVariantIsNotTimed) {
  const Outcome outcome = run(twice("wrong", [](const Addresses& at) { at.at(1)[5] = 1; }));
  EXPECT_FALSE(outcome.is_correct);
  ASSERT_EQ(outcome.rows.size(), 2u);
  EXPECT_TRUE(is_verified(outcome.rows[0]));
  EXPECT_TRUE(outcome.rows[0].is_timed);
  EXPECT_GT(outcome.rows[0].seconds.p50, 0);
  EXPECT_EQ(outcome.rows[1].verdict, "INCORRECT");
  EXPECT_FALSE(outcome.rows[1].is_timed);
  EXPECT_NE(outcome.rows[1].reason.find("y: element 0"), std::string::npos) << outcome.rows[1].reason;
}

TEST(Runner, ChecksAgainAfterTiming) {
  int calls = 0;
  const Outcome outcome = run(twice("late", [&](const Addresses& at) {
    for (int64_t i = 0; i < kCount; ++i) at.at(1)[i] = (++calls > 3 * kCount ? 3 : 2) * at.at(0)[i];
  }));
  EXPECT_FALSE(outcome.is_correct);
  EXPECT_NE(outcome.rows[1].reason.find("after timing"), std::string::npos) << outcome.rows[1].reason;
}

TEST(Runner, AnErrorIsARowAndRatiosReferToTheFirst) {
  EXPECT_EQ(run(twice("error", [](const Addresses&) { fail("no more"); })).rows[1].verdict, "FAILED");
  const Outcome outcome = run(twice("same", write_twice));
  EXPECT_TRUE(outcome.is_correct);
  EXPECT_EQ(outcome.rows[0].ratio, 0);
  EXPECT_GT(outcome.rows[1].ratio, 0);
  EXPECT_EQ(outcome.rows[1].ratio_to, "right");
  EXPECT_EQ(outcome.rows[1].name, "twice/forward/same/n:1/host/other/hot");
}

TEST(Runner, RatiosReferToTheFastestBaselineThatIsRight) {
  Benchmark bench = twice("libraries", write_twice);
  const auto add = [&](const char* version, int milliseconds, bool is_right) {
    bench.add_baseline({false, "onednn", version}).run = [=](const Addresses& at, device::Stream) {
      if (is_right) write_twice(at);
      std::this_thread::sleep_for(std::chrono::milliseconds(milliseconds));
    };
  };
  add("slow", 4, true);
  add("fast", 1, true);
  add("wrong", 0, false);
  add("medium", 2, true);
  const std::vector<Row> rows = run(std::move(bench)).rows;
  ASSERT_EQ(rows.size(), 6u);
  const Row fastest =
      std::min({rows[0], rows[1], rows[3]}, [](auto& a, auto& b) { return a.seconds.p50 < b.seconds.p50; });
  for (const Row& row : rows) {
    const bool is_ours = row.back_end != "onednn";
    EXPECT_EQ(row.ratio_to, is_ours ? "onednn." + fastest.version : "");
    EXPECT_EQ(row.ratio, is_ours ? fastest.seconds.p50 / row.seconds.p50 : 0);
  }
}

TEST(Runner, NothingStandsInForAMissingBaseline) {
  Benchmark bench = twice("missing", write_twice);
  bench.add_baseline({false, "pytorch"}).pytorch_call = "never started";
  const Outcome outcome = run(std::move(bench));
  EXPECT_TRUE(outcome.is_correct);
  EXPECT_EQ(outcome.rows[0].verdict, "SKIPPED");
  EXPECT_NE(outcome.rows[0].reason.find("make python"), std::string::npos);
  for (const Row& row : outcome.rows) EXPECT_EQ(row.ratio, 0) << row.name;
}

// The claimed 1e12 FLOPs far exceed a peak of 1e9. The runner remeasures the peak once before it rejects the row.
TEST(Runner, ARowAboveThePeaksIsMistrusted) {
  Benchmark bench = twice("impossible", write_twice);
  bench.flops = 1e12;
  const Outcome outcome = run(bench, {1e30, 1e9, 0, [] { return Peaks{1e30, 2e9, 0}; }});
  EXPECT_FALSE(outcome.is_correct);
  EXPECT_EQ(outcome.rows[0].verdict, "INVALID");
  EXPECT_NE(outcome.rows[0].reason.find("the measured peak is too low"), std::string::npos) << outcome.rows[0].reason;
  EXPECT_TRUE(run(bench, {1e30, 1e9, 0, [] { return kNoLimit; }}).is_correct);
}

TEST(Runner, TakesAtLeastFiveSamples) {
  const Outcome outcome = run(twice("slow", [](const Addresses& at) {
    write_twice(at);
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }));
  ASSERT_TRUE(is_verified(outcome.rows[1]));
  EXPECT_EQ(outcome.rows[1].seconds.samples, 5);
}

// The calls take 1 ms, but the second sample takes 300: one call checks the result,
// and two choose the length of a sample.
TEST(Runner, ARowWhoseTimesVaryWidelyIsNoisyButRight) {
  int calls = 0;
  const Outcome outcome = run(twice("disturbed", [&](const Addresses& at) {
    write_twice(at);
    std::this_thread::sleep_for(std::chrono::milliseconds(++calls == 5 ? 300 : 1));
  }));
  EXPECT_TRUE(outcome.is_correct);
  EXPECT_EQ(outcome.rows[1].verdict, "NOISY");
  EXPECT_TRUE(outcome.rows[1].is_timed);
  for (const Row& row : outcome.rows) EXPECT_EQ(row.verdict == "PASSED", row.seconds.cv <= 0.5) << row.name;
}

// At most 10,000 calls fit into the time, and fewer on a busy machine.
// Finding the number of samples takes a few attempts.
TEST(Runner, EveryCallOfASampleCountsTowardsTheMinimumTime) {
  int calls = 0;
  const auto brief = [&](const Addresses& at) {
    const double end = train::now() + 2e-7;
    write_twice(at);
    ++calls;
    while (train::now() < end) continue;
  };
  EXPECT_TRUE(run(twice("brief", brief), kNoLimit, 2e-3).is_correct);
  EXPECT_LT(calls, 60'000);
}

TEST(Runner, FreesThePreviousBenchmark) {
  const auto idle = [](const Addresses&) {};
  RunOptions options;
  options.cold = false;
  options.on_device = false;
  options.min_time_s = 1e-6;
  Runner runner(options, kNoLimit, {}, [](const Row&) {});
  Benchmark* before = nullptr;
  int64_t kept = 0, benchmarks = 0;
  for (const char* shape : {"first", "second", "third"}) {
    Benchmark bench = twice(shape, idle);
    bench.fill = [&, fill = bench.fill](Benchmark& current) {
      if (before)
        for (const Array& array : before->arrays)
          kept += static_cast<int64_t>(array.before.capacity() + array.want.capacity());
      before = &current;
      ++benchmarks;
      fill(current);
    };
    runner.add(std::move(bench));
  }
  runner.run();
  EXPECT_EQ(benchmarks, 3);
  EXPECT_EQ(kept, 0);
}

TEST(Runner, SkipsUnsupportedProblemsWithAReason) {
  Benchmark bench = twice("skipped", [](const Addresses&) {});
  bench.variants[1].why_not = "too odd";
  const Outcome outcome = run(std::move(bench));
  EXPECT_TRUE(outcome.is_correct);
  EXPECT_EQ(outcome.rows[1].verdict, "SKIPPED");
  EXPECT_EQ(outcome.rows[1].reason, "too odd");
}

TEST(Operations, ConvolutionsAndNormsHaveBaselinesEverywhere) {
  for (const Shape& shape : read_shapes("bench/kernels/shapes")) {
    if (shape.operation != "conv2d" && shape.operation != "group_norm" && shape.operation != "batch_norm") continue;
    for (const Benchmark& bench : make_benchmarks(shape, 2))
      for (const bool on_device : {false, true})
        EXPECT_TRUE(std::ranges::find(bench.variants, on_device, &Variant::on_device)->is_baseline()) << bench.name();
  }
}

// Every host implementation matches its reference on LeNet's shapes.
TEST(Operations, EveryVariantOfLeNetIsRight) {
  RunOptions options;
  options.cold = false;
  options.on_device = false;
  options.min_time_s = 1e-6;
  int rows = 0;
  Runner runner(options, kNoLimit, {}, [&](const Row& row) {
    ++rows;
    const bool is_library = row.back_end == "onednn" || row.back_end == "pytorch";
    EXPECT_TRUE(is_verified(row) || (is_library && row.verdict == "SKIPPED")) << row.name << ": " << row.reason;
  });
  for (const Shape& shape : read_shapes("bench/kernels/shapes"))
    if (shape.model.starts_with("lenet"))
      for (const int64_t n : {1, 5})
        for (Benchmark& bench : make_benchmarks(shape, n)) runner.add(std::move(bench));
  EXPECT_TRUE(runner.run());
  EXPECT_GT(rows, 20);
}

}  // namespace skewbench::bench_kernels::runner_test
