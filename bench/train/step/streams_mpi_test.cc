// Tests stream buffers, waiting times and the clock against hand calculations,
// with one stream ten times slower than the other.
// ranks: 1 2
#include "bench/train/step/streams.h"

#include <gtest/gtest.h>

#include <map>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::streams_mpi_test {

Settings settings_of(const std::string& algorithm, const std::string& stream, const std::string& options = "") {
  return parse_case("train:synthetic:6x6x1,3,840,40/logistic/none/complete/n2/iid/" + algorithm +
                    "/seed1/latency=0/bandwidth=1e15/stream=" + stream + options);
}

/// Returns the recorded metrics after `steps` steps, as [name][worker].
std::map<std::string, std::vector<double>> after(int steps, const std::string& algorithm, const std::string& stream,
                                                 const std::string& options) {
  return train(settings_of(algorithm, stream, options), *exchange::test_communicator(),
               {.steps = steps, .evaluate = false})
      .recorded;
}

void expect_near(const std::vector<double>& got, const std::vector<double>& want) {
  ASSERT_EQ(got.size(), want.size());
  for (std::size_t i = 0; i < want.size(); ++i) EXPECT_NEAR(got[i], want[i], 1e-6) << "worker " << i;
}

// The slow worker's k-th batch of 20 is complete after 2 k seconds, and the step ends 20 ms later.
TEST(Streams, AnAllReduceWaitsForTheSlowest) {
  auto found = after(3, "all_reduce_sgd", "10,100", "/batch=20/sample-time=0.001");
  expect_near(found["virtual_seconds"], {6.02, 6.02});
  expect_near(found["stream_rate"], {10, 100});
  expect_near(found["samples_seen"], {60, 60});
  expect_near(found["buffered_samples"], {0, 602 - 60});
  expect_near(found["stream_wait"], {2 + 1.98 + 1.98, 0.2});
}

// One second yields 10 and 100 samples. The second worker needs 2 s for its batch, so steps end at 3, 5 and 7 s.
TEST(Streams, ScadlesTakesOneSecondOfSamples) {
  auto kept = after(3, "scadles", "10,100", "/sample-time=0.02"),
       truncated = after(3, "scadles:buffer=truncated", "10,100", "/sample-time=0.02");
  expect_near(kept["virtual_seconds"], {7, 7});
  expect_near(kept["samples_seen"], {30, 300});
  expect_near(kept["buffered_samples"], {70 - 30, 700 - 300});
  expect_near(kept["stream_wait"], {1, 1});
  expect_near(truncated["virtual_seconds"], {7, 7});
  expect_near(truncated["samples_seen"], {30, 300});
  expect_near(truncated["buffered_samples"], {20, 200});  // from the last 2 s
}

// A batch takes all buffered samples, but at least 8. While the slow worker waits 0.8 s for 8,
// the other one buffers 80.
TEST(Streams, ScadlesTakesAllThatHasArrived) {
  expect_near(after(1, "scadles:batch=arrived", "10,100", "/sample-time=0.01")["virtual_seconds"], {0.88, 0.88});
  auto found = after(2, "scadles:batch=arrived", "10,100", "/sample-time=0.01");
  expect_near(found["samples_seen"], {16, 88});
  expect_near(found["virtual_seconds"], {1.68, 1.68});
  expect_near(found["buffered_samples"], {0, 168 - 88});
}

TEST(Streams, SharedSamplesAreCountedOnceForEachReceiver) {
  auto found = after(3, "scadles:sharers=0.5,shared=0.25", "10,100", "");
  const double sample = 36 + 2.0 / 8;  // 6 x 6 bytes and a label of 3 classes
  double sent = 0;
  for (const double of_worker : found["injected_bytes"]) sent += of_worker;
  const double slow = std::ceil(3 * sample), quick = std::ceil(25 * sample);  // ceil(10 / 4) and 25 samples
  const std::vector<double> possible = {3 * slow, 2 * slow + quick, slow + 2 * quick, 3 * quick};
  EXPECT_TRUE(std::ranges::count(possible, sent) == 1) << sent;
}

TEST(Streams, RejectsRatesOutOfRange) {
  for (const char* rate : {"0", "-1", "7.9", "1025", "10,0", "nan"})
    EXPECT_NE(refusal([&] { settings_of("scadles", rate); }), "") << rate;
  EXPECT_EQ(refusal([&] { settings_of("scadles", "0"); }), "--stream must be from 8 to 1024, not 0");
  EXPECT_NE(refusal([&] { settings_of("scadles", "uniform39"); }), "");
}

// Means from the paper's table I. Clamping at 8 raises the mean of the slowest distribution.
TEST(Streams, PublishedDistributionsHaveTheirMeans) {
  for (const auto& [name, mean] :
       {std::pair{"uniform38", 38.8}, {"uniform300", 300.0}, {"normal64", 64.0}, {"normal256", 256.0}}) {
    const SpreadValues rates = parse_stream(name, 10000, 3);
    double sum = 0;
    for (int i = 0; i < 10000; ++i) {
      sum += rates(i);
      EXPECT_TRUE(rates(i) >= 8 && rates(i) <= 1024);
    }
    EXPECT_NEAR(sum / 10000, mean, 0.015 * mean) << name;
  }
}

}  // namespace skewbench::train::streams_mpi_test
