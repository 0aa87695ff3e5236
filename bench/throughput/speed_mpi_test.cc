// Tests that an implausibly low peak fails every row, on every rank.
// ranks: 2
#include <gtest/gtest.h>

#include <string>

#include "bench/throughput/speed.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/models/models.h"
#include "comm/exchange/testing/mpi_test_main.h"

namespace skewbench::train::speed_mpi_test {

constexpr double kTooLow = 1;  // FLOP/s; any machine exceeds it, also with sanitizers

int count(const std::string& text, const std::string& word) {
  int found = 0;
  for (std::size_t at = text.find(word); at != std::string::npos; at = text.find(word, at + 1)) ++found;
  return found;
}

template <class Measure>
void expect_invalid(int rows, Measure measure, std::size_t others = 0) {
  testing::internal::CaptureStdout();
  EXPECT_FALSE(measure());
  const std::string text = testing::internal::GetCapturedStdout();
  if (exchange::test_communicator()->rank() != 0) return;
  EXPECT_EQ(count(text, "INVALID"), rows) << text;
  EXPECT_EQ(count(text, "PASSED"), static_cast<int>(others)) << text;
}

TEST(Speed, WholeStepsAboveThePeakAreMistrusted) {
  const SpeedOptions options{.batch = 4, .repetitions = 1, .workers_per_rank = 2};
  expect_invalid(
      4, [&] { return measure_training(options, kTooLow, *exchange::test_communicator()); }, algorithm_table().size());
}

TEST(Speed, NetworksAboveThePeakAreMistrusted) {
  expect_invalid(8, [] { return measure_models({.batch = 4, .repetitions = 1}, kTooLow); });
}

// 784 x 10 weights and batch 1000: 31.36 MFLOP, and 4 x (2 x 794,000 + 10 x 7,850) = 6,666,000 bytes.
TEST(Speed, TheRooflineOfADeviceIsTheLargerOfItsTwoBounds) {
  const Architecture logistic = make_architecture("logistic", {.input = {28, 28, 1}, .classes = 10, .norm = "none"});
  const auto row = [&](double flops_peak, double bytes_peak) {
    testing::internal::CaptureStdout();
    EXPECT_TRUE(print_device_row("logistic", logistic, 1000, 16, 1e-3, flops_peak, bytes_peak));
    return testing::internal::GetCapturedStdout();
  };
  EXPECT_EQ(row(1e11, 1e12), "PASSED logistic                       16    1.000    1000000       31   31.4 % c\n");
  EXPECT_TRUE(row(1e11, 1e10).ends_with("66.7 % m\n"));
  expect_invalid(1, [&] { return print_device_row("logistic", logistic, 1000, 16, 1e-3, kTooLow, 1e12); });
}

TEST(Speed, EveryModelHasANormAndImagesThatItAccepts) {
  for (const Named& model : list_models()) {
    const ModelConfig network = model_configs(model.name).front();
    EXPECT_EQ(network.model, model.name);
    EXPECT_NO_THROW(make_architecture(network.model, {.input = network.input, .norm = network.norm})) << network.name();
  }
}

}  // namespace skewbench::train::speed_mpi_test
