// Tests the reference on hand-computed and degenerate input, and the host's product against it bit for bit.
#include "kernels/low_rank/low_rank.h"

#include <gtest/gtest.h>

#include <cmath>
#include <numeric>
#include <vector>

#include "kernels/testing/test_arrays.h"

namespace skewbench::low_rank::low_rank_test {

using Floats = std::vector<float>;

Floats orthonormalised(Floats vectors, int64_t count, const float* fallbacks = nullptr) {
  run_host(Orthonormalise{count, std::ssize(vectors) / count, vectors.data(), fallbacks});
  return vectors;
}

TEST(LowRank, HandComputedProducts) {
  const Floats a = {1, 2, 3, 4}, b = {1, 0, 2, 5, 1, -1};
  Floats out(6);
  run_ref(Product{2, 2, 3, row_major(a.data(), 2), row_major(b.data(), 3), out.data()});
  EXPECT_EQ(out, (Floats{11, 2, 0, 23, 4, 2}));
  run_ref(Product{2, 2, 3, row_major(a.data(), 2).transposed(), row_major(b.data(), 2).transposed(), out.data()});
  EXPECT_EQ(out, (Floats{1, 17, -2, 2, 24, -2}));
}

TEST(LowRank, TheHostHasTheBitsOfTheReference) {
  constexpr int64_t kRows = 3, kTerms = 37;
  for (const int64_t columns : {1, 7, 8, 43}) {
    const auto a = test_arrays::normals<float>(kRows * kTerms, 1), b = test_arrays::normals<float>(kTerms * columns, 2);
    for (const auto left : {row_major(a.data(), kTerms), row_major(a.data(), kRows).transposed()})
      for (const auto right : {row_major(b.data(), columns), row_major(b.data(), kTerms).transposed()}) {
        Floats got(static_cast<std::size_t>(kRows * columns), NAN), want = got;
        run_host(Product{kRows, kTerms, columns, left, right, got.data()});
        run_ref(Product{kRows, kTerms, columns, left, right, want.data()});
        EXPECT_EQ(got, want) << columns << " columns";
      }
  }
}

TEST(LowRank, HandComputedGramSchmidt) {
  for (const float scale : {1.f, 0x1p-140f, 0x1p120f})  // the squares do not fit into a float
    EXPECT_EQ(orthonormalised({scale, scale, scale, scale, 5, 1, 5, 1}, 2), (Floats{.5, .5, .5, .5, .5, -.5, .5, -.5}));
}

TEST(LowRank, NearlyParallelVectorsBecomeOrthogonal) {
  constexpr std::size_t kLength = 300;
  const auto noise = test_arrays::normals<float>(2 * kLength, 3);
  Floats v(noise.begin(), noise.end());
  for (std::size_t i = 0; i < kLength; ++i) v[kLength + i] = v[i] + 1e-5f * v[kLength + i];
  v = orthonormalised(v, 2);
  const float* const second = v.data() + kLength;
  EXPECT_NEAR(std::inner_product(second, second + kLength, second, 0.0), 1, 1e-6);
  EXPECT_NEAR(std::inner_product(second, second + kLength, v.data(), 0.0), 0, 1e-6);
}

TEST(LowRank, DependentVectorsBecomeTheirSparesOrZero) {
  EXPECT_EQ(orthonormalised({0, 0, 0, 2}, 2), (Floats{0, 0, 0, 1}));
  EXPECT_EQ(orthonormalised({3, 4, 0.3f, 0.4f}, 2), (Floats{0.6f, 0.8f, 0, 0})) << "only rounding error is left";
  const Floats fallbacks = {0, 2, 3, 3};
  EXPECT_EQ(orthonormalised({0, 0, 0, 0}, 2, fallbacks.data()), (Floats{0, 1, 1, 0}));
  EXPECT_EQ(orthonormalised({7, 0, 5, 0}, 2, fallbacks.data()), (Floats{1, 0, 0, 1}));
  EXPECT_EQ(orthonormalised({1, 1, 2, 2}, 2, fallbacks.data()).back(), 0) << "the spare is dependent too";
}

TEST(LowRank, GramSchmidtHidesNoDivergence) {
  const Floats fallbacks = {1, 0};
  for (const float bad : {NAN, INFINITY}) EXPECT_TRUE(std::isnan(orthonormalised({bad, 1}, 1, fallbacks.data())[0]));
}

}  // namespace skewbench::low_rank::low_rank_test
