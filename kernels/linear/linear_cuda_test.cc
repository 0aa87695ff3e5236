// Compares every CUDA version and direction with the reference: sizes near tile edges, split depths,
// and channel counts with and without 16-byte accesses.
#include "kernels/linear/linear_versions.h"

#include "kernels/testing/product_tests.h"

namespace skewbench::linear::linear_cuda_test {

using namespace product_tests;

struct Case {
  int64_t n, c, k;
  Problem problem{c, k};
};
// Each extent is the depth of one direction. The cases cover 1, just below and above one step of 16,
// and split depths (256 or more). They also cover remainders 1, 2 and 3 mod 4, and n mod 16 > 8.
const Case kCases[] = {{1, 1, 1},    {45, 38, 43}, {5, 3, 7},    {17, 16, 15}, {8, 64, 10},
                       {64, 12, 64}, {68, 20, 65}, {66, 67, 21}, {21, 68, 66}, {4, 260, 8},
                       {4, 8, 260},  {260, 8, 4},  {3, 259, 5},  {5, 3, 259},  {259, 5, 3}};

std::vector<Case> cases() {
  std::vector<Case> list(std::begin(kCases), std::end(kCases));
  for (int64_t i = 0; i < test_arrays::random_case_count(2, 100); ++i) {
    test_arrays::Draw draw(i);
    list.push_back({draw.from(1, 140), draw.from(1, 140), draw.from(1, 140)});
  }
  return list;
}

Sizes sizes(const Case& at) { return {at.n * at.c, at.c * at.k, at.k, at.n * at.k}; }
std::string text(const Case& at) { return fmt::format("n={} c={} k={}", at.n, at.c, at.k); }

const Shapes<Case> kShapes{.all = cases(),
                           .random = {{36, 20, 68}, {9, 260, 33}, {9, 33, 260}, {260, 33, 9}},
                           .extra = {{8, 12, 4}, {4, 256, 8}, {256, 4, 8}},
                           .unpadded = {{34, 9, 3}},  // with rows in the second half of a tile
                           .quads = {68, 20, 60},
                           .turns = {17, 18, 19}};
const bool kAdded[] = {
    add_tests("LinearForward", forward_versions(), kShapes, {&Inputs::x, &Inputs::filter}),
    add_tests("LinearBackwardInput", backward_input_versions(), kShapes, {&Inputs::dy, &Inputs::filter}),
    add_tests("LinearBackwardWeights", backward_weights_versions(), kShapes, {&Inputs::x, &Inputs::dy})};

TEST(LinearCuda, DefaultsAreAccurateAndFallBack) {
  const float x = 0;
  float y = 0;
  EXPECT_STREQ(device::preferred_version(forward_versions(), Forward{{64, 10}, 8, &x, &x, nullptr, &y}).name,
               "async_copies");
  EXPECT_STREQ(device::preferred_version(backward_input_versions(), BackwardInput{{64, 10}, 8, &x, &x, &y}).name,
               "async_copies");
  EXPECT_STREQ(
      device::preferred_version(backward_weights_versions(), BackwardWeights{{64, 10}, 8, &x, &x, &y, nullptr}).name,
      "async_copies");
  EXPECT_STREQ(
      device::preferred_version(forward_versions(), Forward{{1, 1}, int64_t{1} << 40, &x, &x, nullptr, &y}).name,
      "direct");
}

TEST(LinearCuda, RejectsInvalidArguments) {
  const float x = 0;
  float y = 0;
  const auto why_not = [&](const Problem& problem, int64_t n, const char* variant_name = "async_copies") {
    return device::find_version(forward_versions(), variant_name).why_not(Forward{problem, n, &x, &x, nullptr, &y});
  };
  EXPECT_EQ(why_not({64, 10}, 1), "");
  EXPECT_EQ(why_not({0, 3}, 1), "linear: c=0 and k=3 must be positive and below 2^31");
  EXPECT_EQ(why_not({64, 10}, 0), "batch size 0 must be positive");
  EXPECT_EQ(why_not({16, 1}, int64_t{1} << 47), "n=140737488355328 c=16 k=1: the bytes of an array exceed 64 bits");
  EXPECT_EQ(why_not({1, 1}, int64_t{1} << 37),
            "n=137438953472 c=1 k=1: 2147483648 blocks, a grid has 2147483647 at most");
  EXPECT_EQ(why_not({1, 1}, (int64_t{1} << 37) - 64), "");
  EXPECT_EQ(why_not({1, 1}, int64_t{1} << 37, "direct"), "");
  EXPECT_EQ(backward_input_versions()[0].why_not({{64, 10}, 1, nullptr, &x, &y}),
            "dy is 0x0, not a valid float pointer");
  EXPECT_EQ(backward_weights_versions()[1].why_not({{64, 10}, 1, &x, &x, nullptr, nullptr}),
            "dweights is 0x0, not a valid float pointer");
}

}  // namespace skewbench::linear::linear_cuda_test
