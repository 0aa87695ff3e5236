// Tests of a row's derived rates and of the comparison with the reference.
#include "bench/kernels/row.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>

#include "bench/kernels/arena.h"

namespace skewbench::bench_kernels::row_test {

TEST(Row, TheRooflineIsTheLargerBound) {
  Row row;
  row.is_cold = true;
  row.seconds.p50 = 2;
  row.flops = 4e9;
  row.min_bytes_read = 500'000'000;
  row.min_bytes_written = 500'000'000;
  derive_rates(row, {.bytes_per_second = 1e9, .flops_per_second = 8e9, .tensor_flops_per_second = 16e9}, false);
  EXPECT_EQ(row.bound, "memory");
  EXPECT_NEAR(row.roofline, 0.5, 1e-12);
  EXPECT_NEAR(row.gbps, 0.5, 1e-12);
  EXPECT_NEAR(row.gflops, 2, 1e-12);
  row.flops = 16e9;
  derive_rates(row, {.bytes_per_second = 1e9, .flops_per_second = 8e9, .tensor_flops_per_second = 16e9}, false);
  EXPECT_EQ(row.bound, "compute");
  EXPECT_NEAR(row.roofline, 1, 1e-12);
  derive_rates(row, {.bytes_per_second = 1e9, .flops_per_second = 8e9, .tensor_flops_per_second = 64e9}, true);
  EXPECT_EQ(row.bound, "memory");
}

TEST(Row, OnlyColdArraysComeFromMemory) {
  Row row;
  row.seconds.p50 = 1;
  row.min_bytes_read = 5'000'000'000;
  const Peaks peaks{.bytes_per_second = 1e9, .flops_per_second = 8e9};
  EXPECT_EQ(derive_rates(row, peaks, false), "");
  EXPECT_EQ(row.bound, "");
  EXPECT_EQ(row.roofline, 0);
  row.flops = 4e9;
  EXPECT_EQ(derive_rates(row, peaks, false), "");
  EXPECT_EQ(row.bound, "compute");
  EXPECT_NEAR(row.roofline, 0.5, 1e-12);
  row.is_cold = true;
  EXPECT_EQ(derive_rates(row, peaks, false), "500.0 % of the peak: the measured peak is too low");
}

TEST(Row, OnlyPaddingMayExceedThePeak) {
  Row row;
  row.seconds.p50 = 1;
  row.flops = 9e9;
  row.skippable_flops = 1e9;
  EXPECT_EQ(derive_rates(row, {.bytes_per_second = 1e9, .flops_per_second = 8e9}, false), "");
  EXPECT_NEAR(row.roofline, 1.125, 1e-12);
  EXPECT_EQ(derive_rates(row, {.bytes_per_second = 1e9, .flops_per_second = 6e9}, false),
            "150.0 % of the peak, 133.3 % without the work that it may skip: the measured peak is too low");
}

TEST(Row, OnlyCudnnMayExceedTheTensorCoreProbe) {
  Row row;
  row.seconds.p50 = 1;
  row.flops = 450e12;
  row.back_end = "hand";
  const Peaks peaks{.bytes_per_second = 3e12, .flops_per_second = 60e12, .tensor_flops_per_second = 300e12};
  EXPECT_NE(derive_rates(row, peaks, true), "");
  row.back_end = "vendor";
  EXPECT_EQ(derive_rates(row, peaks, true), "");
  EXPECT_NEAR(row.roofline, 1.5, 1e-12);
  EXPECT_NE(derive_rates(row, peaks, false), "") << "the FP32 peak still applies";
  row.is_cold = true;
  row.min_bytes_read = 4'000'000'000'000;
  EXPECT_NE(derive_rates(row, peaks, true), "") << "so does the bandwidth";
}

std::vector<std::byte> bytes_of(const std::vector<float>& values) {
  const auto* const begin = reinterpret_cast<const std::byte*>(values.data());
  return {begin, begin + 4 * values.size()};
}

TEST(Check, ReportsDifferencesFromTheReference) {
  Array array{.name = "y", .bytes = 12, .is_written = true, .tolerance = 1e-6, .want = bytes_of({1, 2, 3})};
  EXPECT_EQ(compare_array(array, bytes_of({1, 2, 3}), 1e-6), "");
  EXPECT_EQ(compare_array(array, bytes_of({1, 2, 3.000001f}), 1e-6), "");
  EXPECT_NE(compare_array(array, bytes_of({1, 2, 3.0001f}), 1e-6), "");
  EXPECT_EQ(compare_array(array, bytes_of({1, 2, 3.0001f}), 1e-4), "");
  EXPECT_NE(compare_array(array, bytes_of({1, std::numeric_limits<float>::quiet_NaN(), 3}), 1e9), "");
  array.is_exact = true;
  EXPECT_EQ(compare_array(array, bytes_of({1, 2, 3}), 1e-6), "");
  EXPECT_NE(compare_array(array, bytes_of({1, 2, 3.000001f}), 1e-6), "");
}

// The variant computes y = 2 x instead of y = x, or corrupts x.
TEST(Check, DetectsWrongOutputsAndCorruptedInputs) {
  Benchmark bench;
  constexpr int x = 0, y = 1;
  bench.arrays = {{.name = "x", .bytes = 40, .content = Array::normals},
                  {.name = "y", .bytes = 40, .is_written = true, .tolerance = 1e-6}};
  const float* const input = bench.generate_inputs().at(x);
  std::copy_n(input, 10, bench.allocate_expected().at(y));
  double factor = 1;
  bench.on_host("own", "copy", [&](const Addresses& at) {
    for (int i = 0; i < 10; ++i) at.at(y)[i] = static_cast<float>(factor * at.at(x)[i]);
  });
  const Variant& variant = bench.variants[0];
  Arena arena(bench, variant, 2, nullptr);
  EXPECT_NE(arena.check(), "") << "nothing has run yet";
  variant.run(arena.addresses(0), nullptr);
  EXPECT_EQ(arena.check(), "");
  arena.reset();
  EXPECT_NE(arena.check(), "");
  factor = 2;
  variant.run(arena.addresses(0), nullptr);
  EXPECT_NE(arena.check(), "");
  bench.variants[0].min_tolerance = 1;
  EXPECT_EQ(arena.check(), "") << "its own tolerance is wider";
  bench.variants[0].min_tolerance = 1e-9;
  EXPECT_NE(arena.check(), "");
  factor = 1;
  variant.run(arena.addresses(0), nullptr);
  arena.addresses(0).at(x)[3] = 0;
  EXPECT_EQ(arena.check(), "x is an input and was overwritten");
}

TEST(Check, ColdCopiesExceedTheCacheTwiceAndAreEqual) {
  Benchmark bench;
  constexpr int x = 0, y = 1;
  bench.arrays = {{.name = "x", .bytes = 40, .content = Array::normals},
                  {.name = "y", .bytes = 300, .is_written = true, .tolerance = 1e-6}};
  const float* const input = bench.generate_inputs().at(x);
  const int copies = cold_copies(bench, 1 << 20);
  EXPECT_EQ(copies, (2 << 20) / (256 + 512) + 1);
  EXPECT_EQ(cold_copies(bench, 0), 2);
  bench.on_host("own", "", [](const Addresses&) {});
  const Arena arena(bench, bench.variants[0], copies, nullptr);
  ASSERT_EQ(arena.copies(), copies);
  for (const int copy : {0, 1, 2, 1000, copies - 1}) {
    for (std::size_t i = 0; i < 10; ++i) EXPECT_EQ(arena.addresses(copy).at(x)[i], input[i]) << copy;
    for (int i = 0; i < 75; ++i) EXPECT_TRUE(std::isnan(arena.addresses(copy).at(y)[i])) << copy;
  }
  EXPECT_EQ(
      reinterpret_cast<std::byte*>(arena.addresses(1).at(x)) - reinterpret_cast<std::byte*>(arena.addresses(0).at(x)),
      256 + 512);
}

}  // namespace skewbench::bench_kernels::row_test
