// Tests both forms of local response normalisation: hand-computed values, central differences,
// and host against reference.
#include "kernels/local_response_norm/local_response_norm.h"

#include "kernels/testing/test_arrays.h"

namespace skewbench::local_response_norm::local_response_norm_test {

using test_arrays::Guarded;
using test_arrays::normals;

TEST(LocalResponseNorm, HandComputedAcrossChannels) {
  // alpha / size = 1: scales are 1 + (1 + 4), 1 + (1 + 4 + 9), 1 + (4 + 9); beta 1 divides by them.
  const Problem problem{.h = 1, .w = 1, .c = 3, .size = 3, .alpha = 3, .beta = 1, .form = Form::across_channels};
  const double x[] = {1, 2, 3};
  double y[3], scale[3];
  run_ref(BasicForward<double>{problem, 1, x, y, scale});
  const double want_scale[] = {6, 15, 14}, want[] = {1.0 / 6, 2.0 / 15, 3.0 / 14};
  EXPECT_TRUE(compare(scale, want_scale, 0, 0).ok);
  EXPECT_TRUE(compare(y, want, 1e-16, 1e-15).ok);
}

TEST(LocalResponseNorm, HandComputedWithinAChannel) {
  // A row of three pixels with two channels. The 3 x 3 window divides by 9 even at the border, and alpha / 9 = 1.
  const Problem problem{.h = 1, .w = 3, .c = 2, .size = 3, .alpha = 9, .beta = 1, .form = Form::within_channel};
  const double x[] = {1, 10, 2, 20, 3, 30};
  double y[6], scale[6];
  run_ref(BasicForward<double>{problem, 1, x, y, scale});
  const double want_scale[] = {6, 501, 15, 1401, 14, 1301};
  EXPECT_TRUE(compare(scale, want_scale, 0, 0).ok);
  EXPECT_NEAR(y[3], 20.0 / 1401, 1e-16);
}

TEST(LocalResponseNorm, GradientsMatchCentralDifferences) {
  for (Form form : {Form::across_channels, Form::within_channel}) {
    const Problem problem{.h = 3, .w = 4, .c = 5, .size = 3, .alpha = 0.7f, .beta = 0.75f, .form = form};
    auto x = normals<double>(120, 1);
    const auto dy = normals<double>(120, 2);
    AlignedVector<double> y(120), scale(120), dx(120);
    const auto loss = [&] {
      run_ref(BasicForward<double>{problem, 2, x.data(), y.data(), scale.data()});
      return test_arrays::dot(y, dy);
    };
    loss();
    run_ref(BasicBackward<double>{problem, 2, x.data(), y.data(), scale.data(), dy.data(), dx.data()});
    EXPECT_TRUE(test_arrays::gradient_matches(loss, x, dx));
  }
}

void expect_host_matches(const Problem& problem, int64_t n) {
  SCOPED_TRACE(fmt::format("h {} w {} c {} size {}", problem.h, problem.w, problem.c, problem.size));
  const int64_t size = n * problem.h * problem.w * problem.c;
  auto x = normals<float>(size, 1);
  for (float& value : x) value *= 3;
  const auto dy = normals<float>(size, 2);
  const AlignedVector<double> x_double(x.begin(), x.end()), dy_double(dy.begin(), dy.end());
  Guarded<float> y(size), scale(size), dx(size);
  AlignedVector<double> want_y(x.size()), want_scale(x.size()), want_dx(x.size());
  run_host(Forward{problem, n, x.data(), y.data(), scale.data()});
  run_host(Backward{problem, n, x.data(), y.data(), scale.data(), dy.data(), dx.data()});
  run_ref(BasicForward<double>{problem, n, x_double.data(), want_y.data(), want_scale.data()});
  run_ref(BasicBackward<double>{problem, n, x_double.data(), want_y.data(), want_scale.data(), dy_double.data(),
                                want_dx.data()});
  // The sum of size^2 positive terms, the power and the product each add a few roundings.
  // The gradient subtracts two terms of that size (|x| < 15, and each ratio in the window is below 15 / scale).
  const double relative = (static_cast<double>(problem.size * problem.size) + 12) * 0x1p-24;
  const auto expect_close = [&](const Guarded<float>& got, const AlignedVector<double>& want, double absolute,
                                const char* what) {
    const Comparison comparison =
        compare(AlignedVector<double>(got.span().begin(), got.span().end()), want, absolute, relative);
    EXPECT_TRUE(comparison.ok && got.guards_intact()) << what << ": " << comparison.summary;
  };
  expect_close(y, want_y, 0, "y");
  expect_close(scale, want_scale, 0, "scale");
  expect_close(dx, want_dx, 8 * relative, "dx");
}

TEST(LocalResponseNorm, HostAgainstReference) {
  for (Form form : {Form::across_channels, Form::within_channel})
    for (float beta : {0.75f, 0.5f})
      for (int64_t size : {1, 3, 5, 7})
        for (int64_t c : {1, 2, 5, 16, 17, 32})
          for (int64_t h : {1, 2, 7})
            expect_host_matches({.h = h, .w = h + 2, .c = c, .size = size, .alpha = 0.7f, .beta = beta, .form = form},
                                2);
}

TEST(LocalResponseNorm, RejectsAnEvenSize) {
  EXPECT_THROW(check({.h = 2, .w = 2, .c = 2, .size = 2}), Error);
  EXPECT_THROW(check({.h = 0, .w = 2, .c = 2}), Error);
  EXPECT_NO_THROW(check({.h = 2, .w = 2, .c = 2, .size = 5}));
}

}  // namespace skewbench::local_response_norm::local_response_norm_test
