// Tests group norm with hand-computed values and central differences. Compares the host version with the reference for
// full and partial registers, large means and fused forms. Also covers aliasing and determinism.
#include "kernels/group_norm/group_norm_cases.h"

namespace skewbench::group_norm::group_norm_test {

using namespace cases;

TEST(GroupNorm, HandComputed) {
  // One pixel, two groups of two channels: (1, 3) -> mean 2, variance 1; (10, 10) -> variance 0.
  const Problem problem{.pixels = 1, .c = 4, .groups = 2, .eps = 3, .relu = true, .add = true};
  const double x[] = {1, 3, 10, 10}, gamma[] = {2, 2, 1, 1}, beta[] = {0, 1, 5, -5}, residual[] = {0.5, 0, 0, 0};
  double y[4], mean[2], rstd[2];
  run_ref(BasicForward<double>{problem, 1, x, gamma, beta, residual, y, mean, rstd});
  EXPECT_EQ(mean[0], 2);
  EXPECT_EQ(rstd[0], 0.5);  // 1 / sqrt(1 + 3): eps is inside the root, the variance divided by 2
  EXPECT_EQ(mean[1], 10);
  EXPECT_DOUBLE_EQ(rstd[1], 1 / std::sqrt(3.0));
  EXPECT_EQ(std::vector<double>(y, y + 4), (std::vector<double>{0, 2, 5, 0}));  // relu(-1 + .5), 1 + 1, 5, relu(-5)
}

TEST(GroupNorm, GradientsMatchCentralDifferences) {
  for (int flags = 0; flags < 8; ++flags) {
    const Problem p = problem(3, 6, 2, flags);
    auto x = normals<double>(36, 1), residual = normals<double>(36, 2), gamma = normals<double>(6, 3),
         beta = normals<double>(6, 4);
    const auto dy = normals<double>(36, 5);
    Doubles y(36), mean(4), rstd(4), dx(36), dresidual(36), dgamma(6), dbeta(6);
    const auto loss = [&] {
      run_ref(BasicForward<double>{p, 2, x.data(), gamma.data(), beta.data(), residual.data(), y.data(), mean.data(),
                                   rstd.data()});
      return dot(y, dy);
    };
    loss();
    run_ref(BasicBackward<double>{p, 2, x.data(), y.data(), dy.data(), gamma.data(), mean.data(), rstd.data(),
                                  dx.data(), dresidual.data(), dgamma.data(), dbeta.data()});
    EXPECT_TRUE(gradient_matches(loss, x, dx)) << flags;
    EXPECT_TRUE(!p.add || gradient_matches(loss, residual, dresidual)) << flags;
    EXPECT_TRUE(!p.affine || gradient_matches(loss, gamma, dgamma)) << flags;
    EXPECT_TRUE(!p.affine || gradient_matches(loss, beta, dbeta)) << flags;
  }
}

struct OnHost {
  OnHost(const Case& at, const Expected& e)
      : y(at.size(), 1), mean(at.groups()), rstd(at.groups()), dx(at.size(), 1), dresidual(at.size()),
        dgamma(at.problem.c), dbeta(at.problem.c) {
    const Floats x = e.x, dy = e.dy;
    run_host(Forward{at.problem, at.n, e.x.data(), e.gamma.data(), e.beta.data(), e.residual.data(), y.data(),
                     mean.data(), rstd.data()});
    run_host(Backward{at.problem, at.n, e.x.data(), e.y.data(), e.dy.data(), e.gamma.data(), e.mean.data(),
                      e.rstd.data(), dx.data(), dresidual.data(), dgamma.data(), dbeta.data()});
    const auto same = [](const Floats& a, const Floats& b) {
      return std::memcmp(a.data(), b.data(), a.size() * sizeof(float)) == 0;
    };
    EXPECT_TRUE(same(x, e.x) && same(dy, e.dy));
    for (const auto* output : {&y, &mean, &rstd, &dx, &dresidual, &dgamma, &dbeta})
      EXPECT_TRUE(output->guards_intact());
  }
  Guarded<float> y, mean, rstd, dx, dresidual, dgamma, dbeta;
};

void expect_host(const Case& at) {
  SCOPED_TRACE(at.text());
  const Expected e(at);
  const OnHost got(at, e);
  // The host subtracts the mean as a float, which adds half an ulp of the mean relative to the spread.
  e.expect_forward(at, got.y.span(), got.mean.span(), got.rstd.span(), 8 + std::fabs(at.mean) / at.spread);
  e.expect_backward(at, got.dx.span(), got.dresidual.span(), got.dgamma.span(), got.dbeta.span());
}

// c / groups of 1, 8, 16, 17 and 32; rows that fill registers, and tails of every kind.
const Problem kShapes[] = {problem(1024, 16, 2), problem(256, 32, 2), problem(64, 64, 2), problem(49, 64, 2),
                           problem(196, 32, 2),  problem(7, 16, 1),   problem(1, 16, 2),  problem(16, 1, 1),
                           problem(35, 3, 3),    problem(64, 8, 1),   problem(33, 34, 2), problem(17, 17, 1),
                           problem(5, 96, 3),    problem(13, 5, 5),   problem(9, 112, 7), problem(3, 20, 2),
                           problem(100, 48, 3)};

TEST(GroupNorm, HostAgainstReference) {
  for (const Problem& p : kShapes)
    for (const int64_t n : {1, 3})
      for (int flags = 0; flags < 8; ++flags) expect_host({problem(p.pixels, p.c, p.groups, flags), n});
}

TEST(GroupNorm, AMeanThatDwarfsTheSpread) {
  for (const Problem& p : kShapes)
    if (p.pixels * p.c / p.groups >= 16) expect_host({p, 2, 1e4, 1});
}

TEST(GroupNorm, AConstantInputGivesTheShift) {
  // 1234.567 * 512 needs more bits than a float has. A one-pass float mean would be off by several ulps,
  // amplified by 1 / sqrt(eps) = 316.
  const Case at{problem(1024, 32, 2)};
  Expected e(at);
  e.x.assign(e.x.size(), 1234.567f);
  const OnHost got(at, e);
  for (std::size_t i = 0; i < e.x.size(); ++i) ASSERT_EQ(got.y.span()[i], e.beta[i % 32]);
  for (const float rstd : got.rstd.span()) EXPECT_NEAR(rstd, 1 / std::sqrt(1e-5), 1e-4);
}

TEST(GroupNorm, NanStaysVisible) {
  const Case at{problem(49, 32, 2, 3)};
  Expected e(at);
  e.x[100] = std::nanf("");  // channel 4: group 0
  const OnHost got(at, e);
  for (std::size_t i = 0; i < 49 * 32; ++i) ASSERT_EQ(std::isnan(got.y.span()[i]), i % 32 < 16) << i;
  EXPECT_TRUE(std::isnan(got.rstd.span()[0]));
}

TEST(GroupNorm, OutputsMayOverwriteInputs) {
  for (const Case& at : {Case{problem(49, 32, 2, 7), 2}, Case{problem(35, 3, 3, 7), 2}}) {
    const Expected e(at);
    const OnHost apart(at, e);
    Floats mean = e.mean, rstd = e.rstd, dgamma = e.dgamma, dbeta = e.dbeta, x = e.x, residual = e.residual, dy = e.dy,
           other(x.size());
    run_host(Forward{at.problem, 2, x.data(), e.gamma.data(), e.beta.data(), e.residual.data(), x.data(), mean.data(),
                     rstd.data()});
    EXPECT_TRUE(same_bits(x, apart.y.span()));
    run_host(Forward{at.problem, 2, e.x.data(), e.gamma.data(), e.beta.data(), residual.data(), residual.data(),
                     mean.data(), rstd.data()});
    EXPECT_TRUE(same_bits(residual, apart.y.span()));
    const auto backward = [&](float* dx, float* dresidual) {
      dy = e.dy;
      run_host(Backward{at.problem, 2, e.x.data(), e.y.data(), dy.data(), e.gamma.data(), e.mean.data(), e.rstd.data(),
                        dx, dresidual, dgamma.data(), dbeta.data()});
    };
    backward(dy.data(), other.data());
    EXPECT_TRUE(same_bits(dy, apart.dx.span())) << "dx aliases dy";
    backward(other.data(), dy.data());
    EXPECT_TRUE(same_bits(other, apart.dx.span())) << "dresidual aliases dy";
  }
}

TEST(GroupNorm, IsDeterministic) {
  const Case at{problem(49, 64, 2, 7), 3};
  const Expected e(at);
  const OnHost a(at, e), b(at, e);
  EXPECT_TRUE(same_bits(a.y.span(), b.y.span()) && same_bits(a.dx.span(), b.dx.span()) &&
              same_bits(a.dgamma.span(), b.dgamma.span()));
}

TEST(GroupNorm, RejectsChannelsThatDoNotDivide) {
  EXPECT_THROW(check({.pixels = 4, .c = 5, .groups = 2}), Error);
  EXPECT_THROW(check({.pixels = 0, .c = 4, .groups = 2}), Error);
  EXPECT_THROW(check({.pixels = 4, .c = 4, .groups = 2, .eps = 0}), Error);
  EXPECT_NO_THROW(check({.pixels = 4, .c = 4, .groups = 4}));
}

}  // namespace skewbench::group_norm::group_norm_test
