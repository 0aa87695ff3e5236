// Tests batch renormalisation: hand-computed values, its reduction to batch norm, and its gradients with r and
// d held constant.
#include "kernels/batch_norm/batch_renorm.h"

#include "kernels/batch_norm/batch_norm.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::batch_norm::batch_renorm_test {

using test_arrays::normals;
using Doubles = AlignedVector<double>;

TEST(BatchRenormRef, HandComputed) {
  // eps 1. Channel 0: sigma 2, running sigma 1: r = 2, d = 3 - 1 = 2.
  // Channel 1: r = 1/4 and d = -5, clipped to 1/3 and -4.
  const float mean[] = {3, -4}, variance[] = {3, 0}, running_mean[] = {1, 16}, running_variance[] = {0, 15},
              gamma[] = {5, 3}, beta[] = {1, 2};
  float r[2], d[2], scale[2], shift[2], dgamma[2];
  run_ref(Renormalise{2, 1.0, {3, 4}, mean, variance, running_mean, running_variance, gamma, beta, r, d, scale, shift});
  EXPECT_TRUE(test_arrays::same_bits(r, (const float[]){2, 1 / 3.0f}));
  EXPECT_TRUE(test_arrays::same_bits(d, (const float[]){2, -4}));
  EXPECT_TRUE(test_arrays::same_bits(scale, (const float[]){10, 1}));
  EXPECT_TRUE(test_arrays::same_bits(shift, (const float[]){11, -10}));
  const float dscale[] = {7, 6}, dshift[] = {1, 2};
  run_ref(RenormaliseBackward{2, r, d, dscale, dshift, dgamma});
  EXPECT_TRUE(test_arrays::same_bits(dgamma, (const float[]){16, -6}));
}

// Checks y = gamma * (xhat * r + d) + beta and its central differences, with r and d fixed at their initial values.
TEST(BatchRenormRef, IsBatchNormWithAnotherScaleAndShift) {
  constexpr int64_t kRows = 7, c = 3;
  const Problem problem{c, 1e-3};
  Doubles x = normals<double>(kRows * c, 0), gamma = normals<double>(c, 1), beta = normals<double>(c, 2);
  const Doubles dy = normals<double>(kRows * c, 3), running_mean = normals<double>(c, 4),
                running_variance{0.5, 1.0, 2.0};
  Doubles y(x.size()), mean(c), variance(c), r(c), d(c), scale(c), shift(c), dx(x.size()), dscale(c), dgamma(c),
      dbeta(c);
  run_ref(BasicForwardTraining<double>{problem, kRows, x.data(), gamma.data(), beta.data(), nullptr, y.data(),
                                       mean.data(), variance.data()});
  run_ref(BasicRenormalise<double>{c,
                                   problem.eps,
                                   {1.2, 0.5},
                                   mean.data(),
                                   variance.data(),
                                   running_mean.data(),
                                   running_variance.data(),
                                   gamma.data(),
                                   beta.data(),
                                   r.data(),
                                   d.data(),
                                   scale.data(),
                                   shift.data()});
  const auto loss = [&] {
    Doubles ones(c, 1), zeros(c, 0), xhat(x.size()), unused(c), unused_too(c);
    run_ref(BasicForwardTraining<double>{problem, kRows, x.data(), ones.data(), zeros.data(), nullptr, xhat.data(),
                                         unused.data(), unused_too.data()});
    double sum = 0;
    for (std::size_t i = 0; i < x.size(); ++i) {
      y[i] = gamma[i % c] * (xhat[i] * r[i % c] + d[i % c]) + beta[i % c];
      sum += y[i] * dy[i];
    }
    return sum;
  };
  loss();
  Doubles through(x.size());
  run_ref(BasicForwardInference<double>{problem, kRows, x.data(), mean.data(), variance.data(), scale.data(),
                                        shift.data(), nullptr, through.data()});
  for (std::size_t i = 0; i < x.size(); ++i) EXPECT_NEAR(through[i], y[i], 1e-12);
  run_ref(BasicBackward<double>{problem, kRows, x.data(), nullptr, dy.data(), mean.data(), variance.data(),
                                scale.data(), dx.data(), nullptr, dscale.data(), dbeta.data()});
  run_ref(BasicRenormaliseBackward<double>{c, r.data(), d.data(), dscale.data(), dbeta.data(), dgamma.data()});
  EXPECT_TRUE(test_arrays::gradient_matches(loss, x, dx));
  EXPECT_TRUE(test_arrays::gradient_matches(loss, gamma, dgamma));
  EXPECT_TRUE(test_arrays::gradient_matches(loss, beta, dbeta));
}

}  // namespace skewbench::batch_norm::batch_renorm_test
