// Test cases shared by the host and CUDA tests: inputs, reference results in double,
// and magnitudes for the error bounds.
#pragma once

#include "kernels/batch_norm/batch_norm.h"
#include "kernels/testing/norm_tests.h"

namespace skewbench::batch_norm::cases {

using namespace norm_tests;

struct Case {
  int64_t rows, c;
  bool relu = false, add = false;
  double mean = 0.5, spread = 2;  // of x
  double eps = 1e-5;
  int64_t size() const { return rows * c; }
  Problem problem() const { return {c, eps, relu}; }
  std::string text() const {
    return fmt::format("rows {} c {} relu {} add {} mean {} spread {} eps {}", rows, c, relu, add, mean, spread, eps);
  }
};

// Expected values with batch statistics, or with given ones if frozen.
struct Expected {
  Expected(const Case& at, bool is_frozen)
      : frozen(is_frozen), x(normals<float>(at.size(), 1)), residual(normals<float>(at.size(), 2)),
        dy(normals<float>(at.size(), 3)), gamma(normals<float>(at.c, 4)), beta(normals<float>(at.c, 5)),
        mean(normals<float>(at.c, 8)), variance(normals<float>(at.c, 9)) {
    for (float& value : x) value = static_cast<float>(at.mean + at.spread * value);
    for (float& value : mean) value = static_cast<float>(at.mean + at.spread * value);
    for (float& value : variance) value = static_cast<float>(at.spread * at.spread * (0.5 + std::fabs(value)));
    compute(at);
  }

  void compute(const Case& at) {
    const Doubles added = to_double(residual);
    Doubles of_y(x.size()), of_dx(x.size()), of_mean = to_double(mean), of_variance = to_double(variance);
    if (frozen)
      run_ref(BasicForwardInference<double>{at.problem(), at.rows, to_double(x).data(), of_mean.data(),
                                            of_variance.data(), to_double(gamma).data(), to_double(beta).data(),
                                            at.add ? added.data() : nullptr, of_y.data()});
    else
      run_ref(BasicForwardTraining<double>{at.problem(), at.rows, to_double(x).data(), to_double(gamma).data(),
                                           to_double(beta).data(), at.add ? added.data() : nullptr, of_y.data(),
                                           of_mean.data(), of_variance.data()});
    // Backward uses these rounded values.
    y = to_float(of_y);
    mean = to_float(of_mean);
    variance = to_float(of_variance);
    Doubles of_dgamma(gamma.size()), of_dbeta(gamma.size());
    run_ref(BasicBackward<double>{at.problem(), at.rows, to_double(x).data(), to_double(y).data(), to_double(dy).data(),
                                  to_double(mean).data(), to_double(variance).data(), to_double(gamma).data(),
                                  of_dx.data(), nullptr, of_dgamma.data(), of_dbeta.data(), frozen});
    dx = to_float(of_dx);
    dgamma = to_float(of_dgamma);
    dbeta = to_float(of_dbeta);
    dresidual = dy;
    for (std::size_t i = 0; i < dresidual.size(); ++i)
      if (at.relu && !(y[i] > 0)) dresidual[i] = 0;
    magnitudes(at);
  }

  // Sums of absolute terms.
  void magnitudes(const Case& at) {
    y_size.assign(x.size(), 0);
    dx_size.assign(x.size(), 0);
    dgamma_size.assign(gamma.size(), 0);
    dbeta_size.assign(gamma.size(), 0);
    const auto xhat = [&](std::size_t i, std::size_t c) {
      return std::fabs((double(x[i]) - double(mean[c])) / std::sqrt(double(variance[c]) + at.eps));
    };
    const auto channels = gamma.size();
    for (std::size_t i = 0; i < x.size(); ++i) {
      const std::size_t c = i % channels;
      y_size[i] = static_cast<float>(std::fabs(double(gamma[c])) * (xhat(i, c) + 1) + std::fabs(double(beta[c])) +
                                     std::fabs(double(residual[i])));
      dbeta_size[c] += std::fabs(dresidual[i]);
      dgamma_size[c] += static_cast<float>(std::fabs(double(dresidual[i])) * xhat(i, c));
    }
    for (std::size_t i = 0; i < x.size(); ++i) {
      const std::size_t c = i % channels;
      const double means = frozen ? 0 : (double(dbeta_size[c]) + xhat(i, c) * double(dgamma_size[c])) / double(at.rows);
      const double scale = std::fabs(double(gamma[c])) / std::sqrt(double(variance[c]) + at.eps);
      dx_size[i] = static_cast<float>(scale * (std::fabs(double(dresidual[i])) + means));
    }
  }

  void expect_statistics(const Case& at, std::span<const float> got_mean, std::span<const float> got_variance) const {
    // The mean's error is its own rounding plus a few roundings of the spread.
    // The variance's comes from the sum of squares.
    EXPECT_TRUE(compare(got_mean, mean, 8 * kEpsilon * at.spread, kEpsilon).ok);
    EXPECT_TRUE(compare(got_variance, variance, 0, 16 * kEpsilon).ok);
  }
  void expect_backward(std::span<const float> got_dx, std::span<const float> got_dgamma,
                       std::span<const float> got_dbeta) const {
    EXPECT_TRUE(test_arrays::within(got_dx, dx, dx_size, 8));
    EXPECT_TRUE(test_arrays::within(got_dgamma, dgamma, dgamma_size, 4));
    EXPECT_TRUE(test_arrays::within(got_dbeta, dbeta, dbeta_size, 2));
  }

  bool frozen;
  Floats x, residual, dy, gamma, beta, mean, variance, y, dx, dresidual, dgamma, dbeta;
  Floats y_size, dx_size, dgamma_size, dbeta_size;
};

}  // namespace skewbench::batch_norm::cases
