// Checks that the probe kernels do the work that they report, and that device timing works.
#include "bench/kernels/peaks.h"

#include <cmath>

#include "bench/kernels/operations.h"
#include "bench/kernels/timer.h"
#include "kernels/device/capabilities.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::bench_kernels::peaks_cuda_test {

using test_arrays::DeviceArray;

TEST(PeaksCuda, TheTriadReadsAndWritesEveryElement) {
  NEEDS_DEVICE();
  for (const int64_t count : {4, 1024, 4100}) {
    const auto x = test_arrays::small_integers<float>(count, 100, 0),
               y = test_arrays::small_integers<float>(count, 100, 1);
    const DeviceArray<float> a(x), b(y);
    DeviceArray<float> out(count);
    train::launch_triad(a.data(), b.data(), out.data(), count, nullptr);
    const auto got = out.download();
    for (std::size_t i = 0; i < got.size(); ++i) ASSERT_EQ(got[i], x[i] + 3 * y[i]) << i << " of " << count;
  }
}

TEST(PeaksCuda, EveryFusedMultiplyAddIsDone) {
  NEEDS_DEVICE();
  constexpr int kBlocks = 2, kThreads = 256, kRounds = 16, kChains = 8;
  DeviceArray<float> out(kBlocks * kThreads);
  EXPECT_EQ(train::launch_fma(out.data(), kBlocks, kRounds, nullptr), 2.0 * kChains * kRounds * kThreads * kBlocks);
  const auto got = out.download();
  for (std::size_t i = 0; i < got.size(); ++i) {
    float want = 0;
    for (int chain = 0; chain < kChains; ++chain) {
      auto value = static_cast<float>(i % kThreads + static_cast<std::size_t>(chain));
      for (int round = 0; round < kRounds; ++round) value = std::fma(value, 0.999f, 0.001f);
      want += value;
    }
    ASSERT_EQ(got[i], want) << i;
  }
}

// Each thread supplies 1 + lane / 1024 to the left matrix and 1/2 to the right one.
// A result element is therefore half the sum of a left row, which four lanes hold with two columns each.
TEST(PeaksCuda, EveryTensorProductIsDone) {
  NEEDS_DEVICE();
  if (const std::string reason = device::why_no_tf32(); !reason.empty()) GTEST_SKIP() << reason;
  constexpr int kBlocks = 2, kThreads = 256, kRounds = 3, kProducts = 4, kElements = 4;
  DeviceArray<float> out(kBlocks * kThreads);
  EXPECT_EQ(train::launch_tensor(out.data(), kBlocks, kRounds, nullptr),
            2.0 * 16 * 8 * 8 * kProducts * kRounds * (kThreads / 32) * kBlocks);
  const auto got = out.download();
  for (std::size_t i = 0; i < got.size(); ++i) {
    const std::size_t thread = i % kThreads, first = thread / 4 * 4;
    double row = 0;
    for (std::size_t lane = first; lane < first + 4; ++lane) row += 2 * (1 + static_cast<double>(lane) / 1024);
    ASSERT_FLOAT_EQ(got[i], static_cast<float>(kProducts * kElements * kRounds * row / 2)) << i;
  }
}

TEST(PeaksCuda, DelayKernelRunsEveryRound) {
  NEEDS_DEVICE();
  for (const int64_t rounds : {0, 1, 1000}) {
    DeviceArray<uint32_t> out(1);
    train::launch_hold(out.data(), rounds, nullptr);
    uint32_t want = 1;
    for (int64_t i = 0; i < rounds; ++i) want = want * 1664525u + 1013904223u;
    EXPECT_EQ(out.download()[0], want) << rounds;
  }
}

// Times are meaningless on emulated CUDA. This checks only that the timed calls run and stay correct.
TEST(PeaksCuda, ResultsAreCorrectBeforeAndAfterTiming) {
  NEEDS_DEVICE();
  for (const Shape& shape : read_shapes("bench/kernels/shapes")) {
    if (shape.name() != "lenet.loss") continue;
    for (Benchmark& bench : make_benchmarks(shape, 3)) {
      bench.fill(bench);
      for (const Variant& variant : bench.variants) {
        if (!variant.on_device || !variant.why_not.empty()) continue;
        NativeTimer timer(bench, variant, /*is_cold=*/false);
        EXPECT_EQ(timer.check(), "") << bench.name() << variant.name();
        EXPECT_GT(timer.sample(), 0);
        EXPECT_EQ(timer.check(), "");
      }
    }
  }
}

}  // namespace skewbench::bench_kernels::peaks_cuda_test
