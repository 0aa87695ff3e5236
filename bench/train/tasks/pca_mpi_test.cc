// Tests Krasulina's rule against a hand calculation and central differences,
// and all_reduce_sgd against a DM-Krasulina reference.
// ranks: 1 2
#include "bench/train/tasks/pca.h"

#include <gtest/gtest.h>

#include <cmath>
#include <numeric>

#include "bench/train/testing/short_run.h"
#include "comm/exchange/testing/mpi_test_main.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::train::pca_mpi_test {

using Vector = std::vector<double>;

TEST(Pca, MatchesItsFormula) {
  Pca task(2);
  const float z[] = {1, 2}, v[16] = {1, 1};  // z'v = 3, Cv = (3, 6), v'Cv / |v|^2 = 9/2
  float gradient[16];
  EXPECT_EQ(task.loss_and_gradient(v, {.count = 1, .samples = reinterpret_cast<const std::byte*>(z)}, gradient), 0.5);
  EXPECT_EQ(gradient[0], 1.5f);
  EXPECT_EQ(gradient[1], -1.5f);
}

/// g / |v|^2 is the gradient of -v'Cv / (2 |v|^2), which the leading component minimises.
TEST(Pca, DescendsTheRayleighQuotient) {
  const partitions::Dataset data = pca_dataset({"pca", pca_parameters(), "samples=40"}, 3);
  const auto* z = reinterpret_cast<const float*>(data.train.samples.data());
  Pca task(5);
  float start[16], gradient[16];
  task.initial_parameters(1, start);
  task.loss_and_gradient(start, {.count = 40, .samples = data.train.samples.data()}, gradient);
  Vector v(start, start + 5), expected;
  const double square = std::inner_product(v.begin(), v.end(), v.begin(), 0.0);
  for (int k = 0; k < 5; ++k) expected.push_back(gradient[k] / square);
  const auto quotient = [&] {
    double sum = 0;
    for (int i = 0; i < 40; ++i) sum -= std::pow(std::inner_product(v.begin(), v.end(), z + 5 * i, 0.0), 2) / 80;
    return sum / std::inner_product(v.begin(), v.end(), v.begin(), 0.0);
  };
  EXPECT_TRUE(test_arrays::gradient_matches(quotient, std::span(v), expected, 1e-6));
}

TEST(Pca, SamplesHaveTheirEigenvalues) {
  constexpr int kSamples = 100000;
  const partitions::Dataset data = pca_dataset({"pca", pca_parameters(), "samples=100000"}, 1);
  const auto* z = reinterpret_cast<const float*>(data.train.samples.data());
  for (int r = 0; r < 5; ++r)
    for (int c = 0; c <= r; ++c) {
      double covariance = 0;
      for (int i = 0; i < kSamples; ++i) covariance += static_cast<double>(z[5 * i + r]) * z[5 * i + c] / kSamples;
      // Four standard deviations at most.
      EXPECT_NEAR(covariance, r == c ? 0.2 * (r + 1) : 0, 4 * std::sqrt(2.0 / kSamples));
    }
}

/// Ten workers with batches of 10, gamma = 80, as published; a step is a thousandth of the epoch.
TEST(Pca, AllReduceMatchesDmKrasulina) {
  const Settings settings = parse_case(
      "train:pca:samples=100000/pca/none/complete/n10/iid/all_reduce_sgd/seed1/batch=10/lr=80/"
      "lr-schedule=inverse:0.001/momentum=0"
      "/weight-decay=0");
  const CaseData data = load_case(settings);
  const auto v_after = [&](int steps) {
    return train(settings, data, *exchange::test_communicator(),
                 {.steps = steps, .steps_per_epoch = 1000, .evaluate = false})
        .x[0];
  };
  StateTable state(0, 10);
  DataFeed feed(data.dataset, data.partition, state, settings.hyper.seed, {});
  float start[16];
  Pca(5).initial_parameters(1, start);
  Vector v(start, start + 5);
  for (int k = 1; k <= 50; ++k) {
    const double square = std::inner_product(v.begin(), v.end(), v.begin(), 0.0);
    Vector change(5);
    for (int i = 0; i < 10; ++i) {
      const auto* z = reinterpret_cast<const float*>(feed.draw(i, 10).samples);
      for (int b = 0; b < 10; ++b, z += 5) {
        const double along = std::inner_product(v.begin(), v.end(), z, 0.0);
        for (int e = 0; e < 5; ++e) change[e] += 80.0 / k / 100 * (along * z[e] - along * along / square * v[e]);
      }
    }
    for (int e = 0; e < 5; ++e) v[e] += change[e];
  }
  const std::vector<float> got = v_after(50), last = v_after(1000);
  for (int e = 0; e < 5; ++e) EXPECT_NEAR(got[e], v[e], 1e-4 * std::fabs(v[4]));
  const double others = std::inner_product(last.begin(), last.begin() + 4, last.begin(), 0.0);
  EXPECT_LT(others / (others + last[4] * last[4]), 1e-3);
}

}  // namespace skewbench::train::pca_mpi_test
