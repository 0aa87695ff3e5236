// Percentiles and intervals of samples, and rows in all their formats.
#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <numeric>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "bench/harness/results.h"
#include "bench/harness/sample_stats.h"
#include "kernels/testing/temporary_folder.h"

namespace skewbench::harness::harness_test {

TEST(SampleStats, Percentiles) {
  std::vector<double> samples(100);
  std::iota(samples.rbegin(), samples.rend(), 1.0);
  const SampleStats stats = summarise(samples);
  EXPECT_EQ(stats.minimum, 1);
  EXPECT_EQ(stats.p50, 50);
  EXPECT_EQ(stats.p95, 95);
  EXPECT_EQ(stats.p99, 99);
  EXPECT_NEAR(stats.mean, 50.5, 1e-9);
  EXPECT_NEAR(stats.cv, std::sqrt(101 * 100 / 12.0) / 50.5, 1e-9);
  EXPECT_EQ(summarise({2.0}).p95, 2);
  EXPECT_EQ(summarise({2.0}).cv, 0);
}

/// Binomial tables give the 40th of 100 and the 6th of 20 samples, from either end.
TEST(SampleStats, ConfidenceIntervalOfTheMedian) {
  for (const auto& [count, low] : {std::pair{100, 40}, {20, 6}, {6, 1}, {3, 1}, {1, 1}}) {
    std::vector<double> samples(static_cast<std::size_t>(count));
    std::iota(samples.begin(), samples.end(), 1.0);
    EXPECT_EQ(summarise(samples).low, low);
    EXPECT_EQ(summarise(samples).high, count + 1 - low);
  }
}

TEST(Share, OnlyPaddingMayExceedThePeak) {
  EXPECT_EQ(why_timing_invalid(0.55, 0.5), "");
  EXPECT_EQ(why_timing_invalid(1.1, 0.99), "");
  EXPECT_EQ(why_timing_invalid(1.74, 1.48),
            "174.0 % of the peak, 148.0 % without the work that it may skip: the measured peak is too low");
  EXPECT_EQ(why_timing_invalid(1.03, 1.03), "103.0 % of the peak: the measured peak is too low");
  EXPECT_NE(why_timing_invalid(1, std::numeric_limits<double>::quiet_NaN()), "");
}

TEST(Results, EveryFormatHasTheColumns) {
  const TemporaryFolder folder;
  const std::string name = folder.path("deeper/rows");
  const double none = std::numeric_limits<double>::quiet_NaN();
  Results results(name, {{"host", "here"}, {"latency_s", 0.5}});
  results.add({{"case", "a \"quoted\" row"}, {"samples", int64_t{3}}, {"t_p50_s", 0.1}});
  results.add({{"case", "b"}, {"samples", int64_t{0}}, {"t_p50_s", none}});
  EXPECT_EQ(hdf5::read_text(hdf5::open_input(name + ".h5"), "incomplete"), "yes") << "what a kill would leave";
  results.finish();
  EXPECT_EQ(file_bytes(name + ".jsonl"),
            "{\"schema\": 1, \"host\": \"here\", \"latency_s\": 0.5}\n"
            "{\"case\": \"a \\\"quoted\\\" row\", \"samples\": 3, \"t_p50_s\": 0.10000000000000001}\n"
            "{\"case\": \"b\", \"samples\": 0}\n");
  EXPECT_EQ(file_bytes(name + ".csv"), "case,samples,t_p50_s\n\"a \"\"quoted\"\" row\",3,0.10000000000000001\nb,0,\n");

  const hdf5::Handle file =
      hdf5::take(H5Fopen((name + ".h5").c_str(), H5F_ACC_RDONLY, H5P_DEFAULT), H5Fclose, "opening");
  EXPECT_EQ(hdf5::read_text(file, "host"), "here");
  const hdf5::Handle column = hdf5::take(H5Dopen2(file, "rows/t_p50_s", H5P_DEFAULT), H5Dclose, "opening the column");
  double times[2] = {};
  hdf5::check(H5Dread(column, H5T_NATIVE_DOUBLE, H5S_ALL, H5S_ALL, H5P_DEFAULT, times), "reading");
  EXPECT_EQ(times[0], 0.1);
  EXPECT_TRUE(std::isnan(times[1]));
  EXPECT_FALSE(hdf5::read_text(file, "incomplete"));
  EXPECT_THROW(Results("/proc/no/such/folder/x", {}), Error);
}

TEST(Results, HaveNoFormulaInTheirCsv) {
  const TemporaryFolder folder;
  Results results(folder.path("rows"), {});
  results.add({{"model", "=1+1"}, {"change", -0.5}});
  results.finish();
  EXPECT_EQ(file_bytes(folder.path("rows.csv")), "model,change\n'=1+1,-0.5\n");
}

TEST(Results, OverwriteNothing) {
  for (const std::string suffix : {".h5", ".csv", ".jsonl", ".running.txt"}) {
    TemporaryFolder folder;
    const std::string path = folder.write("rows" + suffix, "mine");
    EXPECT_THROW(Results(folder.path("rows"), {}), Error) << suffix;
    EXPECT_EQ(file_bytes(path), "mine");
  }
}

TEST(Results, OfTwoRunsOnlyTheFirstWithARowGetsTheName) {
  const TemporaryFolder folder;
  Results first(folder.path("rows"), {}), second(folder.path("rows"), {});
  first.add({{"case", "first"}});
  EXPECT_THROW(second.add({{"case", "second"}}), Error);
  first.finish();
  EXPECT_EQ(file_bytes(folder.path("rows.csv")), "case\nfirst\n");
}

TEST(Results, KeepATextThatIsTooLongForAnAttribute) {
  const TemporaryFolder folder;
  const std::string text(70'000, 'x');
  Results(folder.path("rows"), {{"argv", text}}).finish();
  const hdf5::Handle file = hdf5::open_input(folder.path("rows.h5"));
  const hdf5::Handle set = hdf5::take(H5Dopen2(file, "argv", H5P_DEFAULT), H5Dclose, "opening the text");
  EXPECT_EQ(H5Tget_size(hdf5::Handle(H5Dget_type(set), H5Tclose)), text.size() + 1);
}

}  // namespace skewbench::harness::harness_test
