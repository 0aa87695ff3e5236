// Compares every CUDA version with the reference, bit for bit.
#include <cmath>

#include "kernels/low_rank/low_rank.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::low_rank::low_rank_cuda_test {

using test_arrays::DeviceArray, test_arrays::ExactInput, test_arrays::normals, test_arrays::run_version;
using Floats = std::vector<float>;

Strided<float> view(const float* data, int64_t rows, int64_t columns, bool is_transposed) {
  return is_transposed ? row_major(data, rows).transposed() : row_major(data, columns);
}

template <class Problem>
void run_alone(const device::Version<Group<Problem>>& version, const Problem& problem) {
  device::Array<Problem> uploaded(1);
  device::copy_to_device(uploaded.data(), &problem, sizeof problem, nullptr);
  run_version(version, "low_rank", Group<Problem>{uploaded.data(), 1, problem.bytes_written() / 4});
}

void expect_product(int64_t rows, int64_t terms, int64_t columns, bool transposes_a, bool transposes_b) {
  const auto a = normals<float>(rows * terms, 1), b = normals<float>(terms * columns, 2);
  const auto product = [&](const float* left, const float* right, float* out) {
    return Product{
        rows, terms, columns, view(left, rows, terms, transposes_a), view(right, terms, columns, transposes_b), out};
  };
  Floats want(static_cast<std::size_t>(rows * columns));
  run_ref(product(a.data(), b.data(), want.data()));
  for (const auto& version : product_versions()) {
    const ExactInput<float> in_a(a), in_b(b);
    DeviceArray<float> out(rows * columns);
    run_alone(version, product(in_a.data(), in_b.data(), out.data()));
    EXPECT_EQ(out.download(), want) << version.name << ", " << rows << "x" << terms << "x" << columns;
    EXPECT_TRUE(out.intact() && in_a.intact() && in_b.intact());
  }
}

TEST(LowRankCuda, ProductsHaveTheBitsOfTheReference) {
  NEEDS_DEVICE();
  const test_arrays::FewBlocks few(2);
  for (const bool transposes_a : {false, true})
    for (const bool transposes_b : {false, true}) {
      expect_product(1, 1, 1, transposes_a, transposes_b);
      expect_product(2, 71, 33, transposes_a, transposes_b);
      expect_product(35, 3, 31, transposes_a, transposes_b);  // three grid-stride iterations
    }
}

Floats on_device(const device::Version<Group<Orthonormalise>>& version, const Floats& given, int64_t count,
                 const float* fallbacks) {
  DeviceArray<float> vectors(std::ssize(given));
  test_arrays::to_device(vectors.data(), given);
  run_alone(version, Orthonormalise{count, vectors.size() / count, vectors.data(), fallbacks});
  EXPECT_TRUE(vectors.intact());
  return vectors.download();
}

TEST(LowRankCuda, GramSchmidtHasTheBitsOfTheReference) {
  NEEDS_DEVICE();
  constexpr int64_t kCount = 4;
  for (const auto& version : orthonormalise_versions())
    for (const int64_t length : {1, 33, 256, 600})
      for (const bool has_spares : {false, true}) {
        const auto random = normals<float>(kCount * length, 3), fallbacks = normals<float>(kCount * length, 4);
        Floats given(random.begin(), random.end());
        std::fill_n(given.begin() + length, length, 0.f);                // the second is zero
        std::copy_n(given.begin(), length, given.begin() + 2 * length);  // the third repeats the first
        Floats want = given;
        run_ref(Orthonormalise{kCount, length, want.data(), has_spares ? fallbacks.data() : nullptr});
        const ExactInput<float> in_spares(fallbacks);
        EXPECT_EQ(on_device(version, given, kCount, has_spares ? in_spares.data() : nullptr), want) << length;
        EXPECT_TRUE(in_spares.intact());
      }
}

TEST(LowRankCuda, GramSchmidtHidesNoDivergence) {
  NEEDS_DEVICE();
  for (const auto& version : orthonormalise_versions())
    for (const float bad : {NAN, INFINITY}) EXPECT_TRUE(std::isnan(on_device(version, {bad, 1}, 1, nullptr)[0]));
}

TEST(LowRankCuda, EmptyProblemsAreRejected) {
  for (const auto& version : product_versions()) EXPECT_NE(version.why_not({nullptr, 1, 0}), "");
  for (const auto& version : orthonormalise_versions()) EXPECT_NE(version.why_not({nullptr, 0, 1}), "");
}

}  // namespace skewbench::low_rank::low_rank_cuda_test
