#include "kernels/conv2d/conv2d.h"

#include <numeric>

#include "kernels/base/lanes.h"
#include "kernels/testing/test_arrays.h"

namespace skewbench::conv2d::conv2d_test {

using namespace test_arrays;
template <class T>
using Array = AlignedVector<T>;

// --- the reference -------------------------------------------------------------------------------------------------

TEST(Conv2dRef, HandComputed) {
  // x = [1 2; 3 4], one channel, filter 2x2 = [1 10; 100 1000], pad 1, stride 1: a 3x3 output.
  const Problem problem{2, 2, 1, 1, 2, 2, 1, 1};
  const float x[] = {1, 2, 3, 4}, filter[] = {1, 10, 100, 1000}, bias[] = {0.5f};
  float y[9];
  run_ref(Forward{problem, 1, x, filter, bias, y});
  const float want[] = {1000.5f, 2100.5f, 200.5f, 3010.5f, 4321.5f, 402.5f, 30.5f, 43.5f, 4.5f};
  EXPECT_TRUE(same_bits(y, want));

  const float dy[] = {1, 0, 0, 0, 1, 0, 0, 0, 2};  // y[0,0] = 1000 x[0,0]; y[1,1] uses all of x; y[2,2] = 1 x[1,1]
  float dx[4], dfilter[4], dbias[1];
  run_ref(BackwardInput{problem, 1, dy, filter, dx});
  const float want_dx[] = {1001, 10, 100, 1002};
  EXPECT_TRUE(same_bits(dx, want_dx));
  run_ref(BackwardFilter{problem, 1, x, dy, dfilter, dbias});
  const float want_dfilter[] = {1 + 2 * 4, 2, 3, 4 + 1}, want_dbias[] = {4};
  EXPECT_TRUE(same_bits(dfilter, want_dfilter));
  EXPECT_TRUE(same_bits(dbias, want_dbias));
}

TEST(Conv2dRef, DeltaFilterShifts) {
  // A 3x3 filter with a single 1 at (0, 2) for k == c shifts every channel one row down and one column left.
  const Problem problem{5, 7, 2, 2, 3, 3, 1, 1};
  const auto x = normals<float>(problem.x_size(2), 0);
  Array<float> filter(std::size_t(problem.filter_size())), y(std::size_t(problem.y_size(2)));
  for (std::size_t k = 0; k < 2; ++k) filter[((k * 3 + 0) * 3 + 2) * 2 + k] = 1;
  run_ref(Forward{problem, 2, x.data(), filter.data(), nullptr, y.data()});
  for (int64_t n = 0; n < 2; ++n)
    for (int64_t p = 0; p < 5; ++p)
      for (int64_t q = 0; q < 7; ++q)
        for (int64_t c = 0; c < 2; ++c) {
          const float want = p > 0 && q < 6 ? x[std::size_t(((n * 5 + p - 1) * 7 + q + 1) * 2 + c)] : 0.0f;
          ASSERT_EQ(y[std::size_t(((n * 5 + p) * 7 + q) * 2 + c)], want) << n << ' ' << p << ' ' << q << ' ' << c;
        }
}

TEST(Conv2dRef, MinimumFlopsExcludePadding) {
  for (const Problem& problem :
       {Problem{5, 4, 2, 3, 3, 3, 2, 1}, Problem{4, 6, 3, 2, 1, 1, 2, 0}, Problem{3, 9, 1, 2, 5, 4, 1, 3}}) {
    const int64_t n = 2;
    const Array<double> x(std::size_t(problem.x_size(n)), 1), filter(std::size_t(problem.filter_size()), 1);
    Array<double> y(std::size_t(problem.y_size(n)));  // with all-ones inputs, the product count per output
    run_ref(BasicForward<double>{problem, n, x.data(), filter.data(), nullptr, y.data()});
    EXPECT_EQ(problem.min_flops_forward(n), 2 * std::accumulate(y.begin(), y.end(), 0.0));
  }
}

TEST(Conv2dRef, GradientsMatchCentralDifferences) {
  for (const Problem& problem :
       {Problem{5, 4, 2, 3, 3, 3, 2, 1}, Problem{4, 6, 3, 2, 1, 1, 2, 0}, Problem{6, 5, 1, 2, 5, 5, 1, 2}}) {
    const int64_t n = 2;
    auto x = normals<double>(problem.x_size(n), 0), filter = normals<double>(problem.filter_size(), 1);
    auto bias = normals<double>(problem.k, 2);
    const auto dy = normals<double>(problem.y_size(n), 3);
    Array<double> y(dy.size()), dx(x.size()), dfilter(filter.size()), dbias(bias.size());
    auto loss = [&] {
      run_ref(BasicForward<double>{problem, n, x.data(), filter.data(), bias.data(), y.data()});
      return dot(y, dy);
    };
    run_ref(BasicBackwardInput<double>{problem, n, dy.data(), filter.data(), dx.data()});
    run_ref(BasicBackwardFilter<double>{problem, n, x.data(), dy.data(), dfilter.data(), dbias.data()});
    EXPECT_TRUE(gradient_matches(loss, x, dx));
    EXPECT_TRUE(gradient_matches(loss, filter, dfilter));
    EXPECT_TRUE(gradient_matches(loss, bias, dbias));
  }
}

// --- the host version ----------------------------------------------------------------------------------------------

struct Case {
  int64_t n;
  Problem problem;  // h w c k r s stride pad
};

const Case kCases[] = {
    // all extents 1, then image sizes near the filter size
    {1, {1, 1, 1, 1, 1, 1, 1, 0}},
    {3, {1, 1, 17, 16, 1, 1, 1, 0}},
    {1, {3, 3, 1, 1, 3, 3, 1, 0}},
    {1, {1, 1, 3, 5, 3, 3, 1, 1}},
    {2, {2, 3, 2, 2, 3, 3, 2, 1}},
    {1, {5, 5, 1, 16, 5, 5, 1, 0}},
    {3, {5, 5, 1, 16, 5, 5, 1, 2}},
    {1, {7, 1, 3, 32, 1, 1, 1, 0}},
    {1, {1, 31, 4, 16, 1, 3, 1, 0}},
    {2, {4, 9, 5, 7, 3, 5, 1, 2}},
    // strides that do and do not divide
    {3, {5, 7, 3, 16, 3, 3, 2, 1}},
    {1, {8, 8, 16, 17, 3, 3, 2, 1}},
    {1, {7, 7, 17, 32, 3, 3, 2, 0}},
    {2, {9, 6, 16, 16, 1, 1, 2, 0}},
    {1, {14, 14, 32, 16, 5, 5, 2, 2}},
    {1, {11, 11, 3, 32, 5, 5, 3, 1}},
    {8, {7, 7, 16, 32, 1, 1, 2, 0}},
    // channels at, below and above the width of a register
    {1, {5, 5, 16, 16, 3, 3, 1, 1}},
    {1, {5, 5, 15, 16, 3, 3, 1, 1}},
    {1, {5, 5, 16, 15, 3, 3, 1, 1}},
    {2, {5, 5, 17, 17, 3, 3, 1, 1}},
    {1, {7, 7, 32, 33, 3, 3, 1, 1}},
    {1, {7, 7, 31, 64, 3, 3, 1, 1}},
    {1, {5, 5, 64, 64, 3, 3, 1, 1}},
    {8, {5, 5, 13, 11, 3, 3, 1, 1}},
    {1, {4, 4, 48, 80, 1, 1, 1, 0}},
    // 3x3 with at least 16 channels, and less than or exactly one block of outputs
    {1, {1, 5, 16, 16, 3, 3, 1, 1}},
    {2, {2, 3, 17, 32, 3, 3, 1, 1}},
    // Winograd with 4x4 input patches: strips of 48 that end mid-image, and a strip of three patches
    {9, {6, 6, 32, 16, 3, 3, 1, 1}},
    {3, {34, 2, 16, 32, 3, 3, 1, 1}},
    {2, {10, 12, 16, 16, 3, 3, 1, 0}},
    {1, {8, 8, 16, 16, 3, 3, 1, 2}},
    // with 6x6 input patches: strips of 24, and a single patch
    {3, {16, 16, 32, 16, 3, 3, 1, 1}},
    {1, {4, 4, 16, 32, 3, 3, 1, 1}},
    {2, {10, 14, 16, 16, 3, 3, 1, 0}},
    {2, {6, 10, 16, 16, 3, 3, 1, 2}},
    // 5x5 with 8x8 input patches: LeNet on CIFAR-10 with a strip that ends mid-image, other paddings,
    // and sides that it leaves to oneDNN
    {2, {16, 16, 32, 32, 5, 5, 1, 2}},
    {7, {8, 8, 32, 64, 5, 5, 1, 2}},
    {1, {12, 16, 16, 32, 5, 5, 1, 0}},
    {1, {8, 8, 32, 16, 5, 5, 1, 4}},
    {1, {4, 4, 16, 16, 5, 5, 1, 2}},
    {1, {8, 9, 16, 16, 5, 5, 1, 2}},
    // pairs of channel blocks followed by a single one, with one strip and with several; long strips
    {1, {8, 8, 48, 80, 3, 3, 1, 1}},
    {3, {12, 12, 48, 48, 3, 3, 1, 1}},
    {7, {12, 12, 80, 64, 3, 3, 1, 1}},
    // input channels whose last block overlaps: AlexNet's second layer, and three blocks
    {2, {16, 16, 24, 64, 5, 5, 1, 2}},
    {3, {6, 6, 40, 16, 3, 3, 1, 1}},
    // a row of patches that is longer than a strip
    {1, {8, 108, 16, 16, 3, 3, 1, 1}},
    // the same edges with 32 channels, whose tiles are twice as wide with AVX-512
    {9, {6, 6, 32, 32, 3, 3, 1, 1}},
    {1, {2, 6, 32, 64, 3, 3, 1, 1}},
    {1, {4, 4, 64, 32, 3, 3, 1, 1}},
    {1, {8, 8, 32, 32, 5, 5, 1, 4}},
    // Winograd for wide layers: less and more than a tile of patches, several patches an image, other paddings,
    // and too few channels
    {1, {4, 4, 128, 160, 3, 3, 1, 1}},
    {5, {4, 8, 160, 128, 3, 3, 1, 1}},
    {9, {2, 2, 128, 128, 3, 3, 1, 1}},
    {1, {6, 4, 128, 160, 3, 3, 1, 0}},
    {1, {2, 4, 128, 128, 3, 3, 1, 2}},
    {1, {2, 2, 96, 128, 3, 3, 1, 1}},
    // few input channels: first layers, all remainders of a row of outputs
    {1, {28, 28, 1, 32, 5, 5, 1, 2}},
    {3, {28, 28, 1, 16, 5, 5, 1, 2}},
    {2, {14, 13, 1, 48, 5, 5, 1, 2}},
    {1, {32, 32, 3, 16, 3, 3, 1, 1}},
    {2, {15, 29, 3, 16, 3, 3, 1, 1}},
    {1, {9, 31, 3, 64, 3, 3, 1, 1}},
    {3, {9, 17, 2, 32, 3, 3, 1, 0}},
    {1, {12, 23, 4, 16, 3, 3, 2, 1}},
    {1, {10, 21, 4, 32, 5, 5, 1, 2}},
    {1, {28, 28, 1, 31, 5, 5, 1, 2}},
    {1, {16, 16, 3, 96, 7, 7, 2, 3}},
    {1, {13, 19, 3, 16, 1, 1, 1, 0}},
    {32, {7, 7, 1, 16, 3, 3, 1, 1}},
    {1, {6, 40, 4, 16, 2, 3, 1, 1}},
    // samples in lanes: LeNet-5; full and partial groups of eight, odd channels, rows shorter than a transposed block
    {9, {28, 28, 1, 6, 5, 5, 1, 2}},
    {16, {14, 14, 6, 16, 5, 5, 1, 0}},
    {13, {9, 11, 3, 7, 5, 5, 2, 1}},
    {8, {2, 3, 1, 1, 5, 5, 1, 2}},
    {1, {12, 12, 7, 15, 5, 5, 1, 4}},
    // batches, and inner layers of the models
    {8, {14, 14, 8, 8, 3, 3, 1, 1}},
    {32, {4, 4, 16, 16, 3, 3, 1, 1}},
    {1, {14, 14, 32, 32, 5, 5, 1, 2}},
    {2, {7, 7, 32, 64, 5, 5, 1, 2}},
    {1, {32, 32, 16, 16, 3, 3, 1, 1}},
    {1, {32, 32, 16, 32, 3, 3, 2, 1}},
    {1, {16, 16, 32, 64, 1, 1, 2, 0}},
    {2, {8, 8, 64, 64, 3, 3, 1, 1}},
};

class Conv2dHost : public ::testing::TestWithParam<Case> {};

std::string name_of(const ::testing::TestParamInfo<Case>& info) {
  const auto& [n, f] = info.param;
  return fmt::format("n{}h{}w{}c{}k{}r{}s{}st{}pad{}", n, f.h, f.w, f.c, f.k, f.r, f.s, f.stride, f.pad);
}
INSTANTIATE_TEST_SUITE_P(Shapes, Conv2dHost, ::testing::ValuesIn(kCases), name_of);

std::vector<Case> drawn() {
  std::vector<Case> list;
  for (int64_t i = 0; i < random_case_count(8, 400); ++i) {
    Draw draw(i);
    const int64_t r = draw.from(1, 5), s = draw.from(1, 5), pad = draw.from(0, std::min(r, s) - 1);
    const int64_t h = draw.from(std::max<int64_t>(1, r - 2 * pad), 24),
                  w = draw.from(std::max<int64_t>(1, s - 2 * pad), 24);
    list.push_back({draw.from(1, 5), {h, w, draw.from(1, 40), draw.from(1, 40), r, s, draw.from(1, 3), pad}});
  }
  return list;
}
INSTANTIATE_TEST_SUITE_P(Drawn, Conv2dHost, ::testing::ValuesIn(drawn()),
                         [](const auto& drawn_case) { return fmt::format("case{}", drawn_case.index); });

double error_of(const Problem& problem) {
  const HostKernel* const own = host_kernel_for(problem);
  return own ? own->error : HostKernel{}.error;
}

/// Compares results for integer inputs: exactly, or with a tolerance for versions that are inexact on integers.
::testing::AssertionResult right(const Problem& problem, std::span<const float> got, std::span<const float> want) {
  const Comparison result = compare(got, want, error_of(problem) > 4 ? 0.01 : 0, 0);
  return (result.ok ? ::testing::AssertionSuccess() : ::testing::AssertionFailure()) << result.summary;
}

struct Inputs {
  Array<float> x, filter, bias, dy;
};

/// All outputs of a layer, in guarded NaN-filled arrays that are checked for stray writes.
struct Outputs {
  Guarded<float> y, dx, dfilter, dbias;
  Outputs(const Problem& problem, int64_t n, int64_t shift = 0)
      : y(problem.y_size(n), shift), dx(problem.x_size(n), shift), dfilter(problem.filter_size(), shift),
        dbias(problem.k, shift) {}
};

Outputs host_outputs(const Problem& problem, HostPlan* plan, int64_t n, const Inputs& in, int64_t shift = 0) {
  Outputs out(problem, n, shift);
  const Inputs before = in;
  if (plan) plan->parameters_changed();
  run_host(Forward{problem, n, in.x.data(), in.filter.data(), in.bias.data(), out.y.data(), false, plan});
  run_host(BackwardInput{problem, n, in.dy.data(), in.filter.data(), out.dx.data(), plan});
  run_host(BackwardFilter{problem, n, in.x.data(), in.dy.data(), out.dfilter.data(), out.dbias.data(), plan});
  for (const Guarded<float>* array : {&out.y, &out.dx, &out.dfilter, &out.dbias}) EXPECT_TRUE(array->guards_intact());
  EXPECT_TRUE(before.x == in.x && before.filter == in.filter && before.bias == in.bias && before.dy == in.dy);
  return out;
}

Outputs reference_outputs(const Problem& problem, int64_t n, const Inputs& in) {
  Outputs out(problem, n);
  run_ref(Forward{problem, n, in.x.data(), in.filter.data(), in.bias.data(), out.y.data()});
  run_ref(BackwardInput{problem, n, in.dy.data(), in.filter.data(), out.dx.data()});
  run_ref(BackwardFilter{problem, n, in.x.data(), in.dy.data(), out.dfilter.data(), out.dbias.data()});
  return out;
}

TEST_P(Conv2dHost, ExactOnIntegers) {
  const auto& [n, problem] = GetParam();
  const Inputs in{small_integers<float>(problem.x_size(n), 3, 0), small_integers<float>(problem.filter_size(), 2, 1),
                  small_integers<float>(problem.k, 9, 2), small_integers<float>(problem.y_size(n), 3, 3)};
  HostPlan plan(problem, true, false);
  const Outputs got = host_outputs(problem, &plan, n, in, 1), want = reference_outputs(problem, n, in);
  EXPECT_TRUE(right(problem, got.y.span(), want.y.span()));
  EXPECT_TRUE(right(problem, got.dx.span(), want.dx.span()));
  EXPECT_TRUE(right(problem, got.dfilter.span(), want.dfilter.span()));
  EXPECT_TRUE(right(problem, got.dbias.span(), want.dbias.span()));
}

/// Gives all taps of a pair of channels their largest magnitude.
/// Winograd's filter gradient computes them from the same sums.
void share_among_taps(const Problem& problem, float* magnitude) {
  const int64_t taps = problem.r * problem.s;
  for (int64_t k = 0; k < problem.k; ++k)
    for (int64_t c = 0; c < problem.c; ++c) {
      float* const pair = magnitude + k * taps * problem.c + c;
      float largest = 0;
      for (int64_t tap = 0; tap < taps; ++tap) largest = std::max(largest, pair[tap * problem.c]);
      for (int64_t tap = 0; tap < taps; ++tap) pair[tap * problem.c] = largest;
    }
}

TEST_P(Conv2dHost, WithinBoundAndDeterministic) {
  const auto& [n, problem] = GetParam();
  const Inputs in{normals<float>(problem.x_size(n), 0), normals<float>(problem.filter_size(), 1),
                  normals<float>(problem.k, 2), normals<float>(problem.y_size(n), 3)};
  const Inputs absolute{magnitudes(in.x), magnitudes(in.filter), magnitudes(in.bias), magnitudes(in.dy)};
  HostPlan plan(problem, true, false);
  const Outputs got = host_outputs(problem, &plan, n, in), again = host_outputs(problem, nullptr, n, in);
  const Outputs want = reference_outputs(problem, n, in);
  Outputs magnitude = reference_outputs(problem, n, absolute);
  const HostKernel* const own = host_kernel_for(problem);
  if (own && own->flop_reduction > 1 && problem.r == 3) share_among_taps(problem, magnitude.dfilter.data());
  for (auto member : {&Outputs::y, &Outputs::dx, &Outputs::dfilter, &Outputs::dbias}) {
    EXPECT_TRUE(within((got.*member).span(), (want.*member).span(), (magnitude.*member).span(), error_of(problem)));
    EXPECT_TRUE(same_bits((again.*member).span(), (got.*member).span()));
  }
}

TEST(Conv2dHostUse, WideFilterGradientOfRepeatedSamplesIsWithinItsBound) {
  constexpr int64_t kCopies = 128;  // a power of two, so that the mean over them is exact
  for (const auto& [kernel, side] : {std::pair{&winograd_wide_2x2, 2}, {&winograd_wide_4x4, 4}}) {
    const Problem problem{side, side, 128, 128, 3, 3, 1, 1};
    const Inputs one{normals<float>(problem.x_size(1), 0), normals<float>(problem.filter_size(), 1),
                     normals<float>(problem.k, 2), normals<float>(problem.y_size(1), 3)};
    AlignedVector<float> x, dy;
    for (int64_t copy = 0; copy < kCopies; ++copy) {
      x.insert(x.end(), one.x.begin(), one.x.end());
      for (const float slope : one.dy) dy.push_back(slope / kCopies);
    }
    Guarded<float> got(problem.filter_size());
    kernel->backward_filter(problem, kCopies, x.data(), dy.data(), got.data(), nullptr);
    const Outputs want = reference_outputs(problem, 1, one);
    Outputs magnitude = reference_outputs(problem, 1, {magnitudes(one.x), one.filter, one.bias, magnitudes(one.dy)});
    share_among_taps(problem, magnitude.dfilter.data());
    EXPECT_TRUE(within(got.span(), want.dfilter.span(), magnitude.dfilter.span(), kernel->error * (1 + kCopies / 4)));
  }
}

// Without bias, with ReLU.
TEST_P(Conv2dHost, ReluAndNoBias) {
  const auto& [n, problem] = GetParam();
  const Inputs in{small_integers<float>(problem.x_size(n), 3, 4), small_integers<float>(problem.filter_size(), 2, 5),
                  small_integers<float>(problem.k, 9, 6), small_integers<float>(problem.y_size(n), 3, 7)};
  Outputs want = reference_outputs(problem, n, in);

  Guarded<float> y(problem.y_size(n)), dfilter(problem.filter_size());
  run_host(Forward{problem, n, in.x.data(), in.filter.data(), nullptr, y.data(), true});
  for (int64_t i = 0; i < problem.y_size(n); ++i)
    want.y.data()[i] = std::max(want.y.data()[i] - in.bias[std::size_t(i % problem.k)], 0.0f);
  EXPECT_TRUE(right(problem, y.span(), want.y.span()));
  run_host(BackwardFilter{problem, n, in.x.data(), in.dy.data(), dfilter.data(), nullptr});
  EXPECT_TRUE(right(problem, dfilter.span(), want.dfilter.span()));
  EXPECT_TRUE(y.guards_intact() && dfilter.guards_intact());
}

// --- repeated calls on one layer -----------------------------------------------------------------------------------

TEST(Conv2dHostUse, BatchSizesShareOneFilterAndNewFiltersAreSeen) {
  for (const Problem& problem : {Problem{8, 8, 32, 32, 3, 3, 1, 1}, Problem{2, 2, 128, 128, 3, 3, 1, 1},
                                 Problem{9, 9, 1, 16, 5, 5, 1, 2}, Problem{6, 6, 5, 7, 3, 3, 1, 1}}) {
    HostPlan plan(problem, true, false);
    for (uint32_t round = 0; round < 2; ++round)
      for (int64_t n : {3, 1, 8, 3}) {
        const Inputs in{small_integers<float>(problem.x_size(n), 3, round),
                        small_integers<float>(problem.filter_size(), 2, 10 + round),
                        small_integers<float>(problem.k, 5, round),
                        small_integers<float>(problem.y_size(n), 3, 20 + round)};
        const Outputs got = host_outputs(problem, &plan, n, in), want = reference_outputs(problem, n, in);
        EXPECT_TRUE(right(problem, got.y.span(), want.y.span()));
        EXPECT_TRUE(right(problem, got.dx.span(), want.dx.span()));
        EXPECT_TRUE(right(problem, got.dfilter.span(), want.dfilter.span()));
      }
  }
}

// With AVX-512, oneDNN prefers other filter layouts for one sample than for several.
// Threads meet the sizes in different orders.
const Problem kLayersOfOnednn[] = {{14, 14, 32, 32, 5, 5, 1, 2}, {7, 7, 32, 64, 5, 5, 1, 2},
                                   {16, 16, 16, 32, 3, 3, 2, 1}, {8, 8, 32, 64, 1, 1, 2, 0},
                                   {4, 4, 64, 96, 1, 1, 1, 0},   {12, 12, 3, 24, 7, 7, 1, 3}};
const std::vector<int64_t> kOrdersOfBatchSizes[] = {{1, 2, 8, 9, 33}, {33, 9, 8, 2, 1}, {8, 1, 33, 2, 9}};

TEST(Conv2dHostUse, EarlierBatchSizesChangeNoKernel) {
  for (const Problem& problem : kLayersOfOnednn)
    for (const std::vector<int64_t>& order : kOrdersOfBatchSizes) {
      HostPlan plan(problem, true, false);
      for (const int64_t n : order) {
        SCOPED_TRACE(
            fmt::format("h{}c{}k{}: {} samples, starting with {}", problem.h, problem.c, problem.k, n, order[0]));
        const HostPlan::KernelNames got = plan.kernel_names(n), alone = HostPlan(problem, true, false).kernel_names(n);
        EXPECT_EQ(got.forward, alone.forward);
        EXPECT_EQ(got.backward_input, alone.backward_input);
        EXPECT_EQ(got.backward_filter, alone.backward_filter);
      }
    }
}

TEST(Conv2dHostUse, EarlierBatchSizesChangeNoBit) {
  for (const Problem& problem : kLayersOfOnednn)
    for (const std::vector<int64_t>& order : kOrdersOfBatchSizes) {
      HostPlan plan(problem, true, false);
      for (const int64_t n : order) {
        // A new filter each time, so that a stale copy in any layout shows.
        const auto stream = static_cast<uint32_t>(n);
        const Inputs in{normals<float>(problem.x_size(n), 0), normals<float>(problem.filter_size(), stream),
                        normals<float>(problem.k, 2), normals<float>(problem.y_size(n), 3)};
        const Outputs got = host_outputs(problem, &plan, n, in), alone = host_outputs(problem, nullptr, n, in);
        for (auto member : {&Outputs::y, &Outputs::dx, &Outputs::dfilter, &Outputs::dbias})
          EXPECT_TRUE(same_bits((got.*member).span(), (alone.*member).span()))
              << n << " samples, starting with " << order[0];
      }
    }
}

TEST(Conv2dHostUse, WinogradTakes16Channels) {
  if (!lanes::kHasAvx2) GTEST_SKIP() << "needs AVX2";
  EXPECT_EQ(host_kernel_for({32, 32, 16, 16, 3, 3, 1, 1}), &winograd_4x4);
  EXPECT_EQ(host_kernel_for({8, 8, 16, 48, 5, 5, 1, 2}), &winograd_4x4_5x5);
  EXPECT_EQ(host_kernel_for({16, 16, 24, 64, 5, 5, 1, 2}), &winograd_4x4_5x5);
  EXPECT_NE(host_kernel_for({32, 32, 16, 24, 3, 3, 1, 1}), &winograd_4x4);
}

TEST(Conv2dHostUse, PropagatesNan) {
  const Problem problem{8, 8, 3, 16, 3, 3, 1, 1};
  auto x = normals<float>(problem.x_size(1), 0);
  const auto filter = normals<float>(problem.filter_size(), 1);
  x[0] = std::nanf("");
  Array<float> y(std::size_t(problem.y_size(1)));
  run_host(Forward{problem, 1, x.data(), filter.data(), nullptr, y.data()});
  EXPECT_TRUE(std::isnan(y[0]));
}

// --- invalid arguments ---------------------------------------------------------------------------------------------

TEST(Conv2dErrors, MessagesGiveTheReason) {
  auto make = [](Problem problem) { return refusal([&] { HostPlan(problem, true, false); }); };
  EXPECT_EQ(make({0, 5, 1, 1, 3, 3, 1, 1}),
            "convolution: extents must be positive, got h=0 w=5 c=1 k=1 r=3 s=3 stride=1");
  EXPECT_EQ(make({5, 5, 1, 1, 3, 3, 1, 3}), "convolution: pad=3 must be at least 0 and below the filter's r=3 and s=3");
  EXPECT_EQ(make({2, 5, 1, 1, 5, 5, 1, 1}), "convolution: a 5x5 filter does not fit into a 2x5 image with pad=1");
  EXPECT_EQ(make({5, 5, int64_t{1} << 31, 1, 3, 3, 1, 1}), "convolution: extent 2147483648 is not below 2^31");
  EXPECT_NE(make({1 << 16, 1 << 16, 1, 1, 3, 3, 1, 1}).find("2^31 elements"), std::string::npos);

  const Problem problem{5, 5, 1, 1, 3, 3, 1, 1};
  HostPlan plan(problem, true, false);
  float values[25] = {}, out[25];
  const auto error = [](const auto& arguments) { return refusal([&] { run_host(arguments); }); };
  const std::string mismatch = "convolution: the plan belongs to a different layer";
  EXPECT_EQ(error(Forward{problem, 1, values, values, nullptr, out, false, &plan}), mismatch);
  EXPECT_EQ(error(BackwardInput{{4, 4, 1, 1, 3, 3, 1, 1}, 1, values, values, out, &plan}), mismatch);
  EXPECT_EQ(error(BackwardFilter{problem, 1, values, values, out, nullptr, &plan}), mismatch);
  EXPECT_EQ(error(Forward{problem, 0, values, values, values, out}), "convolution: batch size 0 must be positive");
  EXPECT_EQ(refusal([&] { run_ref(Forward{{5, 5, 1, 1, 3, 3, 1, 1}, -1, values, values, nullptr, out}); }),
            "convolution: batch size -1 must be positive");
}

}  // namespace skewbench::conv2d::conv2d_test
