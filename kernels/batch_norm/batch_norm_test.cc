// Tests batch norm with hand-computed values and central differences. Compares the host version with the reference for
// full and partial chunks and registers, and for means much larger than the spread.
#include "kernels/batch_norm/batch_norm_cases.h"

namespace skewbench::batch_norm::batch_norm_test {

using namespace cases;

// --- the reference -------------------------------------------------------------------------------------------------

TEST(BatchNormRef, HandComputed) {
  // Channel 0: 1, 3 (mean 2, variance 1); channel 1: 5, 5 (variance 0, so y = beta). eps = 3: rstd = 1/2 and 1/sqrt(3).
  const Problem problem{2, 3.0};
  const float x[] = {1, 5, 3, 5}, gamma[] = {4, 9}, beta[] = {10, 7};
  float y[4], mean[2], variance[2];
  run_ref(ForwardTraining{problem, 2, x, gamma, beta, nullptr, y, mean, variance});
  const float want[] = {8, 7, 12, 7}, want_mean[] = {2, 5}, want_variance[] = {1, 0};
  EXPECT_TRUE(same_bits(y, want));
  EXPECT_TRUE(same_bits(mean, want_mean));
  EXPECT_TRUE(same_bits(variance, want_variance));
  EXPECT_EQ(Problem::unbiased_factor(2), 2);

  // dy = (1, 0): dbeta = 1, dgamma = -1/2, dx = 4/2 * (g - 1/2 - xhat * (-1/4)) with xhat = -1/2, +1/2.
  const float dy[] = {1, 0, 0, 0};
  float dx[4], dgamma[2], dbeta[2];
  run_ref(Backward{problem, 2, x, nullptr, dy, mean, variance, gamma, dx, nullptr, dgamma, dbeta});
  EXPECT_EQ(dx[0], 0.75f);
  EXPECT_EQ(dx[2], -0.75f);
  EXPECT_EQ(dgamma[0], -0.5f);
  EXPECT_EQ(dbeta[0], 1);
  run_ref(Backward{problem, 2, x, nullptr, dy, mean, variance, gamma, dx, nullptr, dgamma, dbeta, true});
  EXPECT_EQ(dx[0], 2);
  EXPECT_EQ(dx[2], 0);
  EXPECT_EQ(dgamma[0], -0.5f);
  EXPECT_EQ(dbeta[0], 1);
}

TEST(BatchNorm, BackwardPassesOnTheStatistics) {
  const float x[] = {1, 5, 3, 9}, dy[] = {1, 0, 0, 0}, gamma[] = {4, 9}, mean[] = {2, 7}, variance[] = {1, 4};
  const float unbiased[] = {2, 8};
  for (void (*const run)(const Backward&) : {run_ref<float>, +[](const Backward& a) { run_host(a); }}) {
    float dx[4], dgamma[2], dbeta[2], mean_out[2] = {}, variance_out[2] = {};
    run({{2}, 2, x, nullptr, dy, mean, variance, gamma, dx, nullptr, dgamma, dbeta, false, mean_out, variance_out, 2});
    EXPECT_TRUE(same_bits(mean_out, mean));
    EXPECT_TRUE(same_bits(variance_out, unbiased));
  }
}

TEST(BatchNormRef, GradientsMatchCentralDifferences) {
  for (bool relu : {false, true})
    for (bool frozen : {false, true}) {
      const int64_t rows = 7, c = 3;
      const Problem problem{c, 1e-3, relu};
      auto x = normals<double>(rows * c, 0), gamma = normals<double>(c, 1), beta = normals<double>(c, 2);
      const auto dy = normals<double>(rows * c, 3), given_mean = normals<double>(c, 4);
      const Doubles given_variance{0.5, 1.0, 2.0};
      Doubles y(dy.size()), dx(dy.size()), mean(given_mean), variance(given_variance), dgamma(3), dbeta(3);
      auto loss = [&] {
        if (frozen)
          run_ref(BasicForwardInference<double>{problem, rows, x.data(), mean.data(), variance.data(), gamma.data(),
                                                beta.data(), nullptr, y.data()});
        else
          run_ref(BasicForwardTraining<double>{problem, rows, x.data(), gamma.data(), beta.data(), nullptr, y.data(),
                                               mean.data(), variance.data()});
        return dot(y, dy);
      };
      loss();
      run_ref(BasicBackward<double>{problem, rows, x.data(), y.data(), dy.data(), mean.data(), variance.data(),
                                    gamma.data(), dx.data(), nullptr, dgamma.data(), dbeta.data(), frozen});
      EXPECT_TRUE(gradient_matches(loss, x, dx)) << relu << frozen;
      EXPECT_TRUE(gradient_matches(loss, gamma, dgamma)) << relu << frozen;
      EXPECT_TRUE(gradient_matches(loss, beta, dbeta)) << relu << frozen;
    }
}

// --- the host version ----------------------------------------------------------------------------------------------

struct OnHost {
  OnHost(const Case& at, const Expected& e)
      : y(at.size(), 1), mean(at.c, 1), variance(at.c, 1), dx(at.size(), 1), dgamma(at.c, 1), dbeta(at.c, 1),
        dresidual(at.size(), 1) {
    const float* const residual = at.add ? e.residual.data() : nullptr;
    const Floats x = e.x, dy = e.dy;
    if (e.frozen)
      run_host(ForwardInference{at.problem(), at.rows, e.x.data(), e.mean.data(), e.variance.data(), e.gamma.data(),
                                e.beta.data(), residual, y.data()});
    else
      run_host(ForwardTraining{at.problem(), at.rows, e.x.data(), e.gamma.data(), e.beta.data(), residual, y.data(),
                               mean.data(), variance.data()});
    run_host(Backward{at.problem(), at.rows, e.x.data(), e.y.data(), e.dy.data(), e.mean.data(), e.variance.data(),
                      e.gamma.data(), dx.data(), at.add ? dresidual.data() : nullptr, dgamma.data(), dbeta.data(),
                      e.frozen});
    const auto same = [](const Floats& a, const Floats& b) {
      return std::memcmp(a.data(), b.data(), a.size() * sizeof(float)) == 0;
    };
    EXPECT_TRUE(same(x, e.x) && same(dy, e.dy));
    for (const auto* output : {&y, &mean, &variance, &dx, &dgamma, &dbeta, &dresidual})
      EXPECT_TRUE(output->guards_intact());
  }
  Guarded<float> y, mean, variance, dx, dgamma, dbeta, dresidual;
};

TEST(BatchNormHost, EqualsTheReference) {
  struct Shape {
    int64_t rows, c;
    double mean = 0, spread = 1, eps = 1e-5;
  };
  const Shape shapes[] = {{1, 1},
                          {2, 3},
                          {3, 16},
                          {4, 17},
                          {5, 32},
                          {63, 16},
                          {64, 16},
                          {65, 16},
                          {127, 33},
                          {128, 64},
                          {129, 1},
                          {8 * 28 * 28, 32},
                          {3 * 49, 64},
                          {1024, 16},
                          {2048, 15},
                          {64, 100},
                          {1, 48, 1e4, 0.01, 1e-12},
                          {67, 16, 1e4, 0.01, 1e-12},
                          {4096, 16, 1e4, 0.01, 1e-12},
                          {999, 19, -1e4, 0.01, 1e-12},
                          {4096, 32, -1e4, 1},
                          {777, 16, 1e-3, 1e-6, 1e-12}};
  for (const auto& [rows, c, mean, spread, eps] : shapes)
    for (int flags = 0; flags < (rows < 200 ? 8 : 4); ++flags) {
      const Case at{rows, c, (flags & 1) != 0, (flags & 4) != 0, mean, spread, eps};
      SCOPED_TRACE(at.text());
      const Expected e(at, flags & 2);
      const OnHost got(at, e), again(at, e);
      EXPECT_TRUE(within(got.y.span(), e.y, e.y_size, 8));
      if (!e.frozen) e.expect_statistics(at, got.mean.span(), got.variance.span());
      e.expect_backward(got.dx.span(), got.dgamma.span(), got.dbeta.span());
      EXPECT_TRUE(!at.add || same_numbers(got.dresidual.span(), e.dresidual));
      EXPECT_TRUE(same_bits(again.y.span(), got.y.span()));
      if (!e.frozen) continue;
      Floats x = e.x;
      run_host(ForwardInference{at.problem(), rows, x.data(), e.mean.data(), e.variance.data(), e.gamma.data(),
                                e.beta.data(), at.add ? e.residual.data() : nullptr, x.data()});
      EXPECT_TRUE(same_bits(x, got.y.span())) << "in place";
    }
}

TEST(BatchNormHost, AConstantChannelGivesBetaExactly) {
  const Case at{200, 17};
  Expected e(at, false);
  e.x.assign(e.x.size(), 12345.678f);
  const OnHost got(at, e);
  for (std::size_t i = 0; i < e.x.size(); ++i) ASSERT_EQ(got.y.span()[i], e.beta[i % 17]);
  for (std::size_t j = 0; j < 17; ++j) EXPECT_TRUE(got.mean.span()[j] == 12345.678f && got.variance.span()[j] == 0);
}

TEST(BatchNormHost, AnOutlierInTheFirstRowDoesNoHarm) {
  const Case at{6400, 16, false, false, 0, 1};  // the first row is the pivot of a chunk's sums
  Expected e(at, false);
  std::fill_n(e.x.begin(), 16, 1e4f);
  e.compute(at);
  const OnHost got(at, e);
  // Subtracting sum(d)^2/64 from sum(d^2) leaves 1/64 of their size, which amplifies their rounding errors.
  EXPECT_TRUE(compare(got.variance.span(), e.variance, 0, 64 * 4 * kEpsilon).ok);
  EXPECT_TRUE(compare(got.mean.span(), e.mean, 1e-5, 0).ok);
}

TEST(BatchNormHost, ANaNStaysInItsChannelAndPassesTheRelu) {
  const Case at{8, 16, true};
  Expected e(at, false);
  e.x[5] = std::nanf("");
  const OnHost got(at, e);
  for (std::size_t i = 0; i < e.x.size(); ++i) EXPECT_EQ(std::isnan(got.y.span()[i]), i % 16 == 5) << i;
  EXPECT_TRUE(std::isnan(got.variance.span()[5]));
}

TEST(BatchNormErrors, MessagesGiveTheReason) {
  float v[4] = {};
  auto run = [&](Problem problem, int64_t rows) {
    return refusal([&] { run_host(ForwardTraining{problem, rows, v, v, v, nullptr, v, v, v}); });
  };
  EXPECT_EQ(run({0}, 1), "batch norm: c=0 and rows=1 must be positive");
  EXPECT_EQ(run({1}, 0), "batch norm: c=1 and rows=0 must be positive");
  EXPECT_EQ(run({1, 0.0}, 1), "batch norm: eps=0 must be finite and positive");
  EXPECT_EQ(run({1, std::nan("")}, 1), "batch norm: eps=nan must be finite and positive");
}

}  // namespace skewbench::batch_norm::batch_norm_test
