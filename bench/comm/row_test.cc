// Tests the statistics of a row and the fit of a series.
#include "bench/comm/row.h"

#include <gtest/gtest.h>

#include <cmath>

#include "bench/comm/measure.h"

namespace skewbench::bench_comm::row_test {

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

/// Rows of a link with 10 us and 1 GB/s.
std::vector<Row> series_of(const std::string& sizes) {
  std::vector<Row> rows;
  for (const int64_t bytes : parse_sizes(sizes)) {
    Row& row = rows.emplace_back();
    row.status = Status::passed;
    row.load = {.payload = bytes, .busiest_worker = bytes, .touched = bytes};
    row.seconds.mean = 1e-5 + 1e-9 * static_cast<double>(bytes);
  }
  return rows;
}

LinearFit fit_of(const std::vector<Row>& rows) { return fit_series(rows).value_or(LinearFit{}); }

TEST(LinearFit, IsNotDominatedByTheLargestSize) {
  std::vector<Row> rows = series_of("4:16M:4");
  EXPECT_NEAR(fit_of(rows).latency, 1e-5, 5e-8);
  EXPECT_NEAR(fit_of(rows).bandwidth, 1e9, 5e6);
  rows.back().seconds.mean *= 2;  // plain least squares would halve the bandwidth
  EXPECT_NEAR(fit_of(rows).latency, 1e-5, 3e-7);
  EXPECT_NEAR(fit_of(rows).bandwidth, 1e9, 1.5e8);
  EXPECT_NEAR(fit_of(rows).worst_factor, 1.8, 0.1);
}

TEST(LinearFit, HasTheBusbwOfTheLargestRows) {
  std::vector<Row> rows = series_of("4:1G:4");
  for (Row& row : rows) row.seconds.p50 = row.seconds.mean / 2;
  EXPECT_NEAR(fit_of(rows).bandwidth / rows.back().busbw(), 1, 0.01);
}

TEST(LinearFit, IsLeftOutIfARowIsNoisy) {
  for (const Status status : {Status::noisy, Status::unverified}) {
    std::vector<Row> rows = series_of("4:1M");
    rows[3].status = status;
    rows[3].reason = "more ranks than cores";
    EXPECT_FALSE(fit_series(rows));
  }
}

TEST(LinearFit, ReportsOnlyWhatTheSizesShow) {
  EXPECT_TRUE(std::isnan(fit_of(series_of("4:64")).bandwidth));
  EXPECT_TRUE(std::isnan(fit_of(series_of("1M:16M")).latency));
  EXPECT_FALSE(fit_series(series_of("4:8")));
  std::vector<Row> rows = series_of("4:1M");
  rows.back().load.touched = 0;
  EXPECT_FALSE(fit_series(rows));
}

}  // namespace skewbench::bench_comm::row_test
