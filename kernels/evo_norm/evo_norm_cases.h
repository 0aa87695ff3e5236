// Test cases shared by the host and CUDA tests: inputs, reference results in double,
// and magnitudes for the error bounds.
#pragma once

#include "kernels/evo_norm/evo_norm.h"
#include "kernels/testing/norm_tests.h"

namespace skewbench::evo_norm::cases {

using namespace norm_tests;

// Bound in epsilon * magnitude: about ten roundings per term, which add up randomly.
inline constexpr double kFactor = 8;

struct Case {
  Problem problem;
  int64_t n = 1;
  double mean = 0.5, spread = 2;  // of x
  double apart = 0;               // the distance between the means of neighbouring groups
  int64_t size() const { return n * problem.pixels * problem.c; }
  std::string text() const {
    return fmt::format("n {} pixels {} c {} groups {} mean {} spread {} apart {}", n, problem.pixels, problem.c,
                       problem.groups, mean, spread, apart);
  }
};

struct Expected {
  explicit Expected(const Case& at)
      : x(normals<float>(at.size(), 1)), dy(normals<float>(at.size(), 2)), gamma(normals<float>(at.problem.c, 3)),
        beta(normals<float>(at.problem.c, 4)) {
    for (int64_t i = 0; i < at.size(); ++i) {
      float& value = x[static_cast<std::size_t>(i)];
      value = static_cast<float>(at.mean +
                                 at.apart * static_cast<double>(i % at.problem.c / (at.problem.c / at.problem.groups)) +
                                 at.spread * value);
    }
    compute(at);
  }

  void compute(const Case& at) {
    const auto& p = at.problem;
    Doubles of_y(x.size()), of_dx(x.size()), of_mean(static_cast<std::size_t>(at.n * p.groups)),
        of_rstd(of_mean.size());
    run_ref(BasicForward<double>{p, at.n, to_double(x).data(), to_double(gamma).data(), to_double(beta).data(),
                                 of_y.data(), of_mean.data(), of_rstd.data()});
    y = to_float(of_y);
    mean = to_float(of_mean);
    rstd = to_float(of_rstd);
    Doubles of_dgamma(gamma.size()), of_dbeta(gamma.size());
    run_ref(BasicBackward<double>{p, at.n, to_double(x).data(), to_double(dy).data(), to_double(gamma).data(),
                                  to_double(mean).data(), to_double(rstd).data(), of_dx.data(), of_dgamma.data(),
                                  of_dbeta.data()});
    dx = to_float(of_dx);
    dgamma = to_float(of_dgamma);
    dbeta = to_float(of_dbeta);
    magnitudes(at);
  }

  // Sums of absolute terms. An exponential's error grows with its exponent, so sigmoid terms are weighted by 1 + |x|.
  void magnitudes(const Case& at) {
    const auto& p = at.problem;
    const int64_t k = p.c / p.groups;
    y_size.assign(x.size(), 0);
    dx_size.assign(x.size(), 0);
    dgamma_size.assign(gamma.size(), 0);
    dbeta_size.assign(gamma.size(), 0);
    std::vector<double> group_sum(mean.size());
    const auto visit = [&](auto body) {
      for (int64_t i = 0; i < at.size(); ++i) {
        const auto c = static_cast<std::size_t>(i % p.c),
                   group = static_cast<std::size_t>(i / (p.pixels * p.c) * p.groups + i % p.c / k);
        const auto j = static_cast<std::size_t>(i);
        const double v = x[j], sigma = 1 / (1 + std::exp(-v)),
                     s = std::fabs(v) * sigma * (1 + std::fabs(v) * (1 - sigma));
        body(j, c, group, v, sigma, s, std::fabs(double(dy[j])), std::fabs(double(gamma[c])), double(rstd[group]));
      }
    };
    visit([&](std::size_t i, std::size_t c, std::size_t group, double, double, double s, double g, double scale,
              double r) {
      y_size[i] = static_cast<float>(s * r * scale + std::fabs(double(beta[c])));
      dgamma_size[c] += static_cast<float>(g * s * r);
      dbeta_size[c] += static_cast<float>(g);
      group_sum[group] += g * scale * s;
    });
    visit([&](std::size_t i, std::size_t, std::size_t group, double v, double sigma, double, double g, double scale,
              double r) {
      const double centred = std::fabs(v - double(mean[group])) + std::fabs(double(mean[group]));
      const double ds = sigma * (1 + std::fabs(v) * (1 - sigma)) * (1 + std::fabs(v) * (1 - sigma));
      dx_size[i] = static_cast<float>(g * scale * r * ds +
                                      centred * r * r * r / static_cast<double>(p.group_size() - 1) * group_sum[group]);
    });
  }

  void expect_forward(const Case& at, std::span<const float> got_y, std::span<const float> got_mean,
                      std::span<const float> got_rstd) const {
    EXPECT_TRUE(test_arrays::within(got_y, y, y_size, kFactor));
    EXPECT_TRUE(compare(got_mean, mean, 8 * kEpsilon * at.spread, kEpsilon).ok);
    EXPECT_TRUE(compare(got_rstd, rstd, 0, 8 * kEpsilon).ok);
  }
  void expect_backward(std::span<const float> got_dx, std::span<const float> got_dgamma,
                       std::span<const float> got_dbeta) const {
    EXPECT_TRUE(test_arrays::within(got_dx, dx, dx_size, kFactor));
    EXPECT_TRUE(test_arrays::within(got_dgamma, dgamma, dgamma_size, kFactor));
    EXPECT_TRUE(test_arrays::within(got_dbeta, dbeta, dbeta_size, kFactor));
  }

  Floats x, dy, gamma, beta, y, mean, rstd, dx, dgamma, dbeta;
  Floats y_size, dx_size, dgamma_size, dbeta_size;
};

}  // namespace skewbench::evo_norm::cases
