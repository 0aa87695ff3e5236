// Test cases shared by the host and CUDA tests: inputs, reference results in double,
// and magnitudes for the error bounds.
#pragma once

#include "kernels/group_norm/group_norm.h"
#include "kernels/testing/norm_tests.h"

namespace skewbench::group_norm::cases {

using namespace norm_tests;

/// The bits of `flags` are affine, relu and add.
inline Problem problem(int64_t pixels, int64_t c, int64_t groups, int flags = 1) {
  return {.pixels = pixels,
          .c = c,
          .groups = groups,
          .affine = (flags & 1) != 0,
          .relu = (flags & 2) != 0,
          .add = (flags & 4) != 0};
}

struct Case {
  Problem problem;
  int64_t n = 1;
  double mean = 0.5, spread = 2;  // of x
  int64_t size() const { return n * problem.pixels * problem.c; }
  int64_t groups() const { return n * problem.groups; }
  std::string text() const {
    return fmt::format("n {} pixels {} c {} groups {} affine {} relu {} add {} mean {} spread {}", n, problem.pixels,
                       problem.c, problem.groups, problem.affine, problem.relu, problem.add, mean, spread);
  }
};

struct Expected {
  explicit Expected(const Case& at)
      : x(normals<float>(at.size(), 1)), residual(normals<float>(at.size(), 2)), dy(normals<float>(at.size(), 3)),
        gamma(normals<float>(at.problem.c, 4)), beta(normals<float>(at.problem.c, 5)) {
    for (float& value : x) value = static_cast<float>(at.mean + at.spread * value);
    compute(at);
  }

  void compute(const Case& at) {
    const auto& p = at.problem;
    Doubles of_y(x.size()), of_dx(x.size()), of_dresidual(x.size()), of_mean(static_cast<std::size_t>(at.groups())),
        of_rstd(of_mean.size());
    run_ref(BasicForward<double>{p, at.n, to_double(x).data(), to_double(gamma).data(), to_double(beta).data(),
                                 to_double(residual).data(), of_y.data(), of_mean.data(), of_rstd.data()});
    // Backward uses these rounded values.
    y = to_float(of_y);
    mean = to_float(of_mean);
    rstd = to_float(of_rstd);
    Doubles of_dgamma(gamma.size()), of_dbeta(gamma.size());
    run_ref(BasicBackward<double>{p, at.n, to_double(x).data(), to_double(y).data(), to_double(dy).data(),
                                  to_double(gamma).data(), to_double(mean).data(), to_double(rstd).data(), of_dx.data(),
                                  of_dresidual.data(), of_dgamma.data(), of_dbeta.data()});
    dx = to_float(of_dx);
    dresidual = to_float(of_dresidual);
    dgamma = to_float(of_dgamma);
    dbeta = to_float(of_dbeta);
    magnitudes(at);
  }

  // Sums of absolute terms.
  void magnitudes(const Case& at) {
    const auto& p = at.problem;
    const int64_t k = p.c / p.groups;
    y_size.assign(x.size(), 0);
    dx_size.assign(x.size(), 0);
    dgamma_size.assign(gamma.size(), 0);
    dbeta_size.assign(gamma.size(), 0);
    std::vector<double> group_g(mean.size()), group_gx(mean.size());
    const auto visit = [&](auto body) {
      for (int64_t i = 0; i < at.size(); ++i) {
        const auto j = static_cast<std::size_t>(i), c = static_cast<std::size_t>(i % p.c);
        const auto group = static_cast<std::size_t>(i / (p.pixels * p.c) * p.groups + i % p.c / k);
        const double xhat = std::fabs((double(x[j]) - double(mean[group])) * double(rstd[group]));
        const double g = p.relu && !(y[j] > 0) ? 0 : std::fabs(double(dy[j]));
        body(j, c, group, xhat, g, p.affine ? std::fabs(double(gamma[c])) : 1.0);
      }
    };
    visit([&](std::size_t i, std::size_t c, std::size_t group, double xhat, double g, double scale) {
      y_size[i] = static_cast<float>(scale * (xhat + 1) + std::fabs(double(beta[c])) + std::fabs(double(residual[i])));
      dgamma_size[c] += static_cast<float>(g * xhat);
      dbeta_size[c] += static_cast<float>(g);
      group_g[group] += scale * g;
      group_gx[group] += scale * g * xhat;
    });
    const double size = static_cast<double>(p.pixels * k);
    visit([&](std::size_t i, std::size_t, std::size_t group, double xhat, double g, double scale) {
      dx_size[i] =
          static_cast<float>((scale * g + group_g[group] / size + xhat * group_gx[group] / size) * double(rstd[group]));
    });
  }

  void expect_forward(const Case& at, std::span<const float> got_y, std::span<const float> got_mean,
                      std::span<const float> got_rstd, double roundings = 8) const {
    EXPECT_TRUE(test_arrays::within(got_y, y, y_size, roundings));
    // The mean's error is its own rounding plus a few roundings of the spread.
    // rstd's comes from the sum of squares and the root.
    EXPECT_TRUE(compare(got_mean, mean, 8 * kEpsilon * at.spread, kEpsilon).ok);
    EXPECT_TRUE(compare(got_rstd, rstd, 0, 8 * kEpsilon).ok);
  }
  void expect_backward(const Case& at, std::span<const float> got_dx, std::span<const float> got_dresidual,
                       std::span<const float> got_dgamma, std::span<const float> got_dbeta) const {
    EXPECT_TRUE(test_arrays::within(got_dx, dx, dx_size, 8));
    EXPECT_TRUE(at.problem.add ? test_arrays::same_numbers(got_dresidual, dresidual)
                               : ::testing::AssertionResult(is_untouched(got_dresidual)));
    if (at.problem.affine) {
      EXPECT_TRUE(test_arrays::within(got_dgamma, dgamma, dgamma_size, 4));
      EXPECT_TRUE(test_arrays::within(got_dbeta, dbeta, dbeta_size, 2));
    } else {
      EXPECT_TRUE(is_untouched(got_dgamma) && is_untouched(got_dbeta));
    }
  }

  Floats x, residual, dy, gamma, beta, y, mean, rstd, dx, dresidual, dgamma, dbeta;
  Floats y_size, dx_size, dgamma_size, dbeta_size;
};

}  // namespace skewbench::group_norm::cases
