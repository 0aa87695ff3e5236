// Compares every CUDA version and direction with the reference: edges of images, tiles and splits, strides,
// and channel counts with and without 16-byte accesses.
#include "kernels/conv2d/conv2d_versions.h"

#include "kernels/conv2d/conv2d.h"
#include "kernels/testing/product_tests.h"

namespace skewbench::conv2d::conv2d_cuda_test {

using namespace product_tests;

struct Case {
  int64_t n;
  Problem problem;  // h w c k r s stride pad
};

const Case kCases[] = {
    // all extents 1; image edges; strides that do and do not divide the image, or exceed it
    {1, {1, 1, 1, 1, 1, 1, 1, 0}},
    {2, {2, 3, 2, 2, 3, 3, 2, 1}},
    {1, {5, 7, 3, 5, 2, 3, 1, 1}},
    {2, {5, 4, 5, 7, 5, 5, 1, 2}},
    {3, {5, 5, 1, 4, 5, 5, 3, 2}},
    {1, {3, 3, 4, 4, 3, 3, 5, 1}},
    {2, {7, 7, 3, 8, 1, 1, 2, 0}},
    {1, {6, 6, 4, 4, 3, 3, 2, 1}},
    // more than one tile of 64 output channels, input channels or pixels
    {2, {6, 6, 8, 68, 3, 3, 2, 0}},
    {1, {4, 4, 68, 4, 1, 1, 1, 0}},
    {1, {1, 66, 5, 66, 1, 1, 1, 0}},
    {1, {6, 7, 37, 39, 1, 1, 1, 0}},
    // full tiles of 16 and 32 channels
    {1, {9, 8, 16, 16, 2, 2, 1, 1}},
    {1, {9, 8, 32, 32, 1, 2, 1, 0}},
    // split depths (256 or more): forward, input gradient without and with a stride, filter gradient
    {1, {5, 5, 32, 8, 3, 3, 1, 1}},
    {1, {5, 5, 8, 32, 3, 3, 1, 1}},
    {1, {6, 5, 4, 64, 3, 3, 2, 1}},
    {8, {6, 6, 4, 8, 3, 3, 1, 1}},
    {1, {17, 17, 1, 5, 3, 3, 1, 1}},
    // depths of one step (16) plus one
    {1, {17, 1, 17, 17, 1, 1, 1, 0}},
    // 16-byte accesses with image edges in both halves of a 64-pixel tile, in the first and in later steps
    {2, {4, 5, 4, 4, 2, 2, 1, 1}},
    {1, {5, 7, 4, 4, 3, 3, 1, 1}},
    // one output channel, so the filter array ends at the last tap; input gradient parts have 4 to 9 and 16 to 25 taps
    {1, {5, 5, 1, 1, 5, 5, 2, 2}},
    {1, {5, 5, 4, 1, 5, 5, 2, 0}},
    {1, {9, 9, 1, 1, 9, 9, 2, 0}},
    {1, {9, 9, 4, 1, 9, 9, 2, 0}},
};

std::vector<Case> cases() {
  std::vector<Case> list(std::begin(kCases), std::end(kCases));
  for (int64_t i = 0; i < test_arrays::random_case_count(3, 200); ++i) {
    test_arrays::Draw draw(i);
    const int64_t r = draw.from(1, 5), s = draw.from(1, 5), pad = draw.from(0, std::min(r, s) - 1);
    const int64_t h = draw.from(std::max<int64_t>(1, r - 2 * pad), 12),
                  w = draw.from(std::max<int64_t>(1, s - 2 * pad), 12);
    list.push_back({draw.from(1, 3), {h, w, draw.from(1, 20), draw.from(1, 20), r, s, draw.from(1, 3), pad}});
  }
  return list;
}

std::string text(const Case& at) {
  const auto& [n, f] = at;
  return fmt::format("n{}h{}w{}c{}k{}r{}s{}st{}pad{}", n, f.h, f.w, f.c, f.k, f.r, f.s, f.stride, f.pad);
}

Sizes sizes(const Case& at) {
  return {at.problem.x_size(at.n), at.problem.filter_size(), at.problem.k, at.problem.y_size(at.n)};
}

const Shapes<Case> kShapes{
    .all = cases(),
    // Split forward, in the input gradient, and in the filter gradient.
    .random = {{1, {5, 5, 32, 8, 3, 3, 1, 1}}, {1, {5, 4, 4, 64, 3, 3, 2, 1}}, {1, {17, 16, 3, 8, 2, 2, 1, 0}}},
    .extra = {{1, {3, 3, 4, 8, 3, 3, 1, 1}}, {1, {2, 2, 32, 4, 3, 3, 1, 1}}, {1, {16, 16, 1, 4, 1, 1, 1, 0}}},
    // 27, 36, 9 and 12 terms, which end in the first or second step. Every second case uses 16-byte accesses.
    .unpadded = {{1, {4, 5, 3, 5, 3, 3, 1, 0}},
                 {1, {4, 5, 4, 4, 3, 3, 1, 0}},
                 {1, {2, 5, 3, 5, 1, 3, 1, 0}},
                 {1, {2, 5, 4, 4, 1, 3, 1, 0}}},
    .quads = {1, {9, 8, 4, 12, 3, 3, 1, 1}},
    .turns = {1, {8, 8, 5, 7, 3, 3, 1, 1}}};
const bool kAdded[] = {
    add_tests("Conv2dForward", forward_versions(), kShapes, {&Inputs::x, &Inputs::filter}),
    add_tests("Conv2dBackwardInput", backward_input_versions(), kShapes, {&Inputs::dy}),
    add_tests("Conv2dBackwardFilter", backward_filter_versions(), kShapes, {&Inputs::x, &Inputs::dy})};

// 17 splits leave a group of one, and 19 a group of three. 258 need a third level. The second case has two tiles.
TEST(Conv2dCuda, SplitsAreAddedInATree) {
  NEEDS_DEVICE();
  const std::vector<Case> deep = {
      {17, {8, 16, 1, 3, 1, 1, 1, 0}}, {19, {8, 16, 68, 4, 1, 1, 1, 0}}, {258, {8, 16, 4, 4, 1, 1, 1, 0}}};
  for (const Case& at : deep)
    ASSERT_EQ(plan_of<4>(BackwardFilter{at.problem, at.n, nullptr, nullptr, nullptr, nullptr}).splits, at.n);
  exact_on_integers(device::find_version(backward_filter_versions(), "async_copies"), deep);
}

/// Skips on a device that does not support v5.
class Conv2dTf32 : public ::testing::Test {
  void SetUp() override {
    NEEDS_DEVICE();
    float value = 0;
    const Forward valid{{1, 1, 1, 1, 1, 1}, 1, &value, &value, nullptr, &value};
    const std::string reason = device::find_version(forward_versions(), "tf32").why_not(valid);
    if (!reason.empty()) GTEST_SKIP() << reason;
  }
};

/// v5 with a fixed tile. Most problems that select the large tile are too slow for the emulator.
template <class Arguments, int rows, int columns>
Version<Arguments> tf32_with_tile() {
  static constexpr gemm::TileSize kTile = gemm::tile_size(rows, columns);
  Version<Arguments> version = device::find_version(versions_of(Arguments{}), "tf32");
  version.workspace_bytes = [](const Arguments& a) {
    const int64_t pixels = a.n * a.problem.p() * a.problem.q();
    return plan(a, kTile).workspace_bytes() + device::column_sums_bytes(pixels, a.problem.k);
  };
  version.launch = [](const Arguments& a, void* workspace, device::Stream stream) {
    ASSERT_TRUE(has_aligned_operands(a));
    launch_aligned_tf32(a, plan(a, kTile), workspace, stream);
  };
  return version;
}

/// `split` is a case whose depth is split in this direction, and ends within a step.
template <class Arguments, int rows, int columns>
void check_tf32_tile(const Case& split) {
  SCOPED_TRACE(fmt::format("tile {} x {}", rows, columns));
  const Version<Arguments> version = tf32_with_tile<Arguments, rows, columns>();
  constexpr int64_t kRagged = std::max(rows, columns) + 4;
  const Case ragged{1, {1, kRagged + 1, kRagged, kRagged, 1, 1, 1, 0}};  // full and partial tiles; stages are reused
  const Case padded_and_strided{2, {5, 6, 8, 12, 3, 2, 2, 1}};
  const Case one_step{1, {2, 2, 4, 4, 1, 1, 2, 0}};  // three parts of the input gradient have no taps
  exact_on_integers(version, std::vector{padded_and_strided, ragged, split, one_step});
  within_bound_and_deterministic(version, std::vector{split});
  for (const auto operand : {&Inputs::x, &Inputs::dy})
    nan_propagates(version, Case{1, {1, 5, 4, 4, 1, 3, 1, 0}}, operand);
}

TEST_F(Conv2dTf32, EveryTileForward) {
  const Case split{1, {3, 4, 36, 8, 3, 3, 1, 1}};
  check_tf32_tile<Forward, 64, 16>(split);
  check_tf32_tile<Forward, 64, 32>(split);
  check_tf32_tile<Forward, 64, 64>(split);
  check_tf32_tile<Forward, 128, 128>(split);
}

TEST_F(Conv2dTf32, EveryTileBackwardInput) {
  const Case split{1, {3, 4, 8, 36, 3, 3, 1, 1}};
  check_tf32_tile<BackwardInput, 64, 16>(split);
  check_tf32_tile<BackwardInput, 64, 32>(split);
  check_tf32_tile<BackwardInput, 64, 64>(split);
  check_tf32_tile<BackwardInput, 128, 128>(split);
}

TEST_F(Conv2dTf32, EveryTileBackwardFilter) {
  const Case split{9, {5, 6, 4, 8, 3, 3, 1, 1}};
  check_tf32_tile<BackwardFilter, 16, 64>(split);
  check_tf32_tile<BackwardFilter, 32, 64>(split);
  check_tf32_tile<BackwardFilter, 64, 64>(split);
  check_tf32_tile<BackwardFilter, 128, 128>(split);
}

TEST(Conv2dCuda, LargeTilesNeedAlignedWideAndLongProducts) {
  alignas(16) const float x[2] = {};
  const Problem wide{8, 8, 256, 256, 3, 3, 1, 1}, narrow{32, 32, 64, 64, 3, 3, 1, 1};
  EXPECT_EQ(plan_of<5>(Forward{wide, 32, x, x, nullptr, nullptr}).tile.rows, 128);
  EXPECT_EQ(plan_of<5>(BackwardInput{wide, 32, x, x, nullptr}).tile.rows, 128);
  EXPECT_EQ(plan_of<5>(BackwardFilter{wide, 64, x, x, nullptr, nullptr}).tile.rows, 128);
  EXPECT_EQ(plan_of<5>(Forward{wide, 8, x, x, nullptr, nullptr}).tile.rows, 64);
  EXPECT_EQ(plan_of<5>(Forward{narrow, 64, x, x, nullptr, nullptr}).tile.rows, 64);
  EXPECT_EQ(plan_of<5>(BackwardFilter{narrow, 64, x, x, nullptr, nullptr}).tile.rows, 64);
  for (const auto& [a, b] : {std::pair{x + 1, x + 0}, std::pair{x + 0, x + 1}}) {
    EXPECT_EQ(plan_of<5>(Forward{wide, 64, a, b, nullptr, nullptr}).tile.rows, 64);
    EXPECT_EQ(plan_of<5>(BackwardInput{wide, 64, a, b, nullptr}).tile.rows, 64);
    EXPECT_EQ(plan_of<5>(BackwardFilter{wide, 64, a, b, nullptr, nullptr}).tile.rows, 64);
  }
}

// The 256 parts of stride 16 fill the grid, so the depth is not split. Only one of them has pixels.
TEST_F(Conv2dTf32, LaunchesTheLargeTileThatItPlans) {
  const Case at{70, {1, 1, 68, 260, 1, 1, 16, 0}};
  ASSERT_EQ(plan_of<5>(BackwardInput{at.problem, at.n, nullptr, nullptr, nullptr}).tile.rows, 128);
  exact_on_integers(device::find_version(backward_input_versions(), "tf32"), std::vector{at});
}

// The first case has pixels that no tap reaches. The second is split.
TEST(Conv2dCuda, InputGradientAccumulates) {
  NEEDS_DEVICE();
  for (const Case& at : {Case{2, {5, 5, 3, 8, 1, 1, 2, 0}}, Case{1, {4, 4, 8, 32, 3, 3, 1, 1}}}) {
    const Inputs in = integers(sizes(at));
    Array want = reference<BackwardInput>(at, in, {}), of_reference = in.x;
    for (std::size_t i = 0; i < want.size(); ++i) want[i] += in.x[i];
    run_ref(BackwardInput{at.problem, at.n, in.dy.data(), in.filter.data(), of_reference.data(), nullptr, true});
    EXPECT_EQ(of_reference, want);
    for (const auto& version : backward_input_versions()) {
      if (std::string_view(version.name).ends_with("tf32") && !device::why_no_tf32().empty()) continue;
      DeviceArray<float> dy(in.dy), filter(in.filter), dx(in.x);
      test_arrays::run_version(version, "product",
                               BackwardInput{at.problem, at.n, dy.data(), filter.data(), dx.data(), nullptr, true});
      EXPECT_TRUE(same_numbers(dx.download(), want)) << text(at) << " " << version.name;
    }
  }
}

TEST(Conv2dCuda, DefaultsAreAccurateAndFallBack) {
  const float x = 0;
  float y = 0;
  const Problem problem{8, 8, 3, 16, 3, 3, 1, 1};
  EXPECT_STREQ(device::preferred_version(forward_versions(), Forward{problem, 1, &x, &x, nullptr, &y}).name,
               "async_copies");
  EXPECT_STREQ(device::preferred_version(backward_input_versions(), BackwardInput{problem, 1, &x, &x, &y}).name,
               "async_copies");
  EXPECT_STREQ(
      device::preferred_version(backward_filter_versions(), BackwardFilter{problem, 1, &x, &x, &y, nullptr}).name,
      "async_copies");
  const Problem pixels{1, 1, 1, 1, 1, 1, 1, 0};
  EXPECT_STREQ(
      device::preferred_version(forward_versions(), Forward{pixels, int64_t{1} << 40, &x, &x, nullptr, &y}).name,
      "direct");
}

TEST(Conv2dCuda, RejectsInvalidArguments) {
  const float x = 0;
  float y = 0;
  const auto why_not = [&](const Problem& problem, int64_t n, const char* variant_name = "async_copies") {
    return device::find_version(forward_versions(), variant_name).why_not(Forward{problem, n, &x, &x, nullptr, &y});
  };
  EXPECT_EQ(why_not({8, 8, 3, 16, 3, 3, 1, 1}, 1), "");
  EXPECT_EQ(why_not({0, 5, 1, 1, 3, 3, 1, 1}, 1),
            "convolution: extents must be positive, got h=0 w=5 c=1 k=1 r=3 s=3 stride=1");
  EXPECT_EQ(why_not({8, 8, 3, 16, 3, 3, 1, 1}, 0), "batch size 0 must be positive");
  EXPECT_EQ(why_not({int64_t{1} << 28, 1, 1, 1, 1, 1, 1, 0}, 1),
            "h=268435456 w=1 stride=1: extents must be below 2^28, an image below 2^29 pixels, the stride below 2^15");
  EXPECT_EQ(why_not({8, 8, 1, 1, 1, 1, int64_t{1} << 15, 0}, 1, "direct"),
            "h=8 w=8 stride=32768: extents must be below 2^28, an image below 2^29 pixels, the stride below 2^15");
  EXPECT_EQ(why_not({1 << 15, 1 << 14, 1, 1, 1, 1, 1, 0}, 1),
            "h=32768 w=16384 stride=1: extents must be below 2^28, an image below 2^29 pixels, the stride below 2^15");
  EXPECT_EQ(why_not({1, 1, 1 << 29, 1, 1, 1, 1, 0}, 1), "c=536870912 k=1 r=1 s=1: r s c and r s k must be below 2^29");
  EXPECT_EQ(why_not({1, 1, 1, 1 << 27, 2, 2, 1, 1}, 1), "c=1 k=134217728 r=2 s=2: r s c and r s k must be below 2^29");
  EXPECT_EQ(why_not({1, 1, (1 << 29) - 1, 1, 1, 1, 1, 0}, 1), "");
  EXPECT_EQ(why_not({8, 8, 4, 4, 3, 3, 1, 1}, int64_t{1} << 50, "direct"),
            "n=1125899906842624 h=8 w=8 c=4 k=4: the bytes of an array exceed 64 bits");
  EXPECT_EQ(why_not({1, 1, 1, 1, 1, 1, 1, 0}, int64_t{1} << 37),
            "n=137438953472 h=1 w=1 c=1 k=1: 2147483648 blocks, a grid has 2147483647 at most");
  EXPECT_EQ(why_not({1, 1, 1, 1, 1, 1, 1, 0}, (int64_t{1} << 37) - 64), "");
  EXPECT_EQ(why_not({1, 1, 1, 1, 1, 1, 1, 0}, int64_t{1} << 37, "direct"), "");
  EXPECT_EQ(backward_input_versions()[0].why_not({{8, 8, 3, 16, 3, 3, 1, 1}, 1, nullptr, &x, &y}),
            "dy is 0x0, not a valid float pointer");
  EXPECT_EQ(backward_filter_versions()[2].why_not({{8, 8, 3, 16, 3, 3, 1, 1}, 1, &x, &x, nullptr, nullptr}),
            "dfilter is 0x0, not a valid float pointer");
}

}  // namespace skewbench::conv2d::conv2d_cuda_test
