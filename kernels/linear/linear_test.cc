#include "kernels/linear/linear.h"

#include "kernels/testing/test_arrays.h"

namespace skewbench::linear::linear_test {

using namespace test_arrays;
template <class T>
using Array = AlignedVector<T>;

TEST(LinearRef, HandComputed) {
  const Problem problem{2, 3};
  const float x[] = {1, 2, 3, 4}, weights[] = {1, 0, 0, 1, 10, 100}, bias[] = {0.5f, 0.25f, 0},
              dy[] = {1, 2, 3, 0, 0, 1};
  float y[6], dx[4], dweights[6], dbias[3];
  run_ref(Forward{problem, 2, x, weights, bias, y});
  run_ref(BackwardInput{problem, 2, dy, weights, dx});
  run_ref(BackwardWeights{problem, 2, x, dy, dweights, dbias});
  const float want_y[] = {1.5f, 2.25f, 210, 3.5f, 4.25f, 430}, want_dx[] = {31, 302, 10, 100};
  const float want_dweights[] = {1, 2, 2, 4, 6, 10}, want_dbias[] = {1, 2, 4};
  EXPECT_TRUE(same_bits(y, want_y));
  EXPECT_TRUE(same_bits(dx, want_dx));
  EXPECT_TRUE(same_bits(dweights, want_dweights));
  EXPECT_TRUE(same_bits(dbias, want_dbias));
}

TEST(LinearRef, GradientsMatchCentralDifferences) {
  const Problem problem{5, 3};
  const int64_t n = 4;
  auto x = normals<double>(n * 5, 0), weights = normals<double>(15, 1), bias = normals<double>(3, 2);
  const auto dy = normals<double>(n * 3, 3);
  Array<double> y(dy.size()), dx(x.size()), dweights(15), dbias(3);
  auto loss = [&] {
    run_ref(BasicForward<double>{problem, n, x.data(), weights.data(), bias.data(), y.data()});
    return dot(y, dy);
  };
  run_ref(BasicBackwardInput<double>{problem, n, dy.data(), weights.data(), dx.data()});
  run_ref(BasicBackwardWeights<double>{problem, n, x.data(), dy.data(), dweights.data(), dbias.data()});
  EXPECT_TRUE(gradient_matches(loss, x, dx));
  EXPECT_TRUE(gradient_matches(loss, weights, dweights));
  EXPECT_TRUE(gradient_matches(loss, bias, dbias));
}

struct Case {
  int64_t n, c, k;
};

class LinearHost : public ::testing::TestWithParam<Case> {};

std::string name_of(const ::testing::TestParamInfo<Case>& info) {
  return fmt::format("n{}c{}k{}", info.param.n, info.param.c, info.param.k);
}
INSTANTIATE_TEST_SUITE_P(Shapes, LinearHost,
                         ::testing::Values(Case{1, 1, 1}, Case{1, 7, 1}, Case{1, 1, 7}, Case{3, 1, 10}, Case{8, 16, 16},
                                           Case{32, 64, 10}, Case{7, 63, 11}, Case{31, 65, 9}, Case{1, 576, 64},
                                           Case{32, 576, 64}, Case{8, 1024, 64}, Case{33, 17, 33}, Case{5, 257, 129},
                                           Case{32, 784, 200}, Case{2, 15, 48}, Case{128, 64, 100}),
                         name_of);

struct Inputs {
  Array<float> x, weights, bias, dy;
};
struct Outputs {
  Guarded<float> y, dx, dweights, dbias;
  explicit Outputs(const Case& at, int64_t shift = 0)
      : y(at.n * at.k, shift), dx(at.n * at.c, shift), dweights(at.c * at.k, shift), dbias(at.k, shift) {}
};

Outputs host_outputs(const Case& at, const Inputs& in, int64_t shift) {
  Outputs out(at, shift);
  const Inputs before = in;
  run_host(Forward{{at.c, at.k}, at.n, in.x.data(), in.weights.data(), in.bias.data(), out.y.data()});
  run_host(BackwardInput{{at.c, at.k}, at.n, in.dy.data(), in.weights.data(), out.dx.data()});
  run_host(BackwardWeights{{at.c, at.k}, at.n, in.x.data(), in.dy.data(), out.dweights.data(), out.dbias.data()});
  for (const Guarded<float>* array : {&out.y, &out.dx, &out.dweights, &out.dbias}) EXPECT_TRUE(array->guards_intact());
  EXPECT_TRUE(before.x == in.x && before.weights == in.weights && before.bias == in.bias && before.dy == in.dy);
  return out;
}

Outputs reference_outputs(const Case& at, const Inputs& in) {
  const Problem problem{at.c, at.k};
  Outputs out(at);
  run_ref(Forward{problem, at.n, in.x.data(), in.weights.data(), in.bias.data(), out.y.data()});
  run_ref(BackwardInput{problem, at.n, in.dy.data(), in.weights.data(), out.dx.data()});
  run_ref(BackwardWeights{problem, at.n, in.x.data(), in.dy.data(), out.dweights.data(), out.dbias.data()});
  return out;
}

TEST_P(LinearHost, ExactOnIntegers) {
  const Case at = GetParam();
  const Inputs in{small_integers<float>(at.n * at.c, 5, 0), small_integers<float>(at.c * at.k, 5, 1),
                  small_integers<float>(at.k, 5, 2), small_integers<float>(at.n * at.k, 5, 3)};
  const Outputs got = host_outputs(at, in, 1), want = reference_outputs(at, in);
  for (auto member : {&Outputs::y, &Outputs::dx, &Outputs::dweights, &Outputs::dbias})
    EXPECT_TRUE(same_numbers((got.*member).span(), (want.*member).span()));
}

TEST_P(LinearHost, WithinBoundAndDeterministic) {
  const Case at = GetParam();
  const Inputs in{normals<float>(at.n * at.c, 0), normals<float>(at.c * at.k, 1), normals<float>(at.k, 2),
                  normals<float>(at.n * at.k, 3)};
  const Inputs absolute{magnitudes(in.x), magnitudes(in.weights), magnitudes(in.bias), magnitudes(in.dy)};
  const Outputs got = host_outputs(at, in, 0), again = host_outputs(at, in, 0), want = reference_outputs(at, in),
                magnitude = reference_outputs(at, absolute);
  for (auto member : {&Outputs::y, &Outputs::dx, &Outputs::dweights, &Outputs::dbias}) {
    EXPECT_TRUE(within((got.*member).span(), (want.*member).span(), (magnitude.*member).span()));
    EXPECT_TRUE(same_bits((again.*member).span(), (got.*member).span()));
  }
}

TEST_P(LinearHost, ReluAndNoBias) {
  const Case at = GetParam();
  const Inputs in{small_integers<float>(at.n * at.c, 5, 4), small_integers<float>(at.c * at.k, 5, 5),
                  Array<float>(std::size_t(at.k)), small_integers<float>(at.n * at.k, 5, 6)};
  Outputs want = reference_outputs(at, in);
  for (int64_t i = 0; i < at.n * at.k; ++i) want.y.data()[i] = std::max(want.y.data()[i], 0.0f);
  Outputs got(at);
  run_host(Forward{{at.c, at.k}, at.n, in.x.data(), in.weights.data(), nullptr, got.y.data(), true});
  EXPECT_TRUE(same_numbers(got.y.span(), want.y.span()));
  run_host(BackwardWeights{{at.c, at.k}, at.n, in.x.data(), in.dy.data(), got.dweights.data(), nullptr});
  EXPECT_TRUE(same_numbers(got.dweights.span(), want.dweights.span()));
}

TEST(LinearHostUse, PropagatesNan) {
  const float x[] = {1, std::nanf(""), 1}, weights[] = {1, 1, 1, 1, 1, 1};
  float y[2];
  run_host(Forward{{3, 2}, 1, x, weights, nullptr, y, true});
  EXPECT_TRUE(std::isnan(y[0]) && std::isnan(y[1]));
}

TEST(LinearErrors, MessagesGiveTheReason) {
  float values[4] = {};
  EXPECT_EQ(refusal([&] { run_host(Forward{{0, 3}, 1, values, values, values, values}); }),
            "linear: c=0 and k=3 must be positive and below 2^31");
  EXPECT_EQ(refusal([&] { run_host(Forward{{2, 2}, -2, values, values, values, values}); }),
            "linear: batch size -2 must be positive");
}

}  // namespace skewbench::linear::linear_test
