// Compares every CUDA version with the reference: bit for bit if all sums are exact,
// and otherwise within the documented bound.
#include <cmath>

#include "kernels/squared_distance/squared_distance.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::squared_distance::squared_distance_cuda_test {

using test_arrays::DeviceArray;
using test_arrays::run_version;

// Counts near warp and block sizes, and one with more blocks than the second kernel has threads.
constexpr int64_t kCounts[] = {1, 2, 31, 33, 255, 256, 257, 1000, 2047, 2049, 8 * 256 * 3, 8 * 256 * 257 + 3};

double run(const device::Version<Distance>& version, std::span<const float> a, std::span<const float> b) {
  const test_arrays::ExactInput<float> in_a(a), in_b(b);
  DeviceArray<double> out(1);
  run_version(version, "squared_distance", Distance{std::ssize(a), in_a.data(), in_b.data(), out.data()});
  EXPECT_TRUE(in_a.intact() && in_b.intact());
  EXPECT_TRUE(out.intact());
  return out.download()[0];
}

void expect_exact(std::span<const int64_t> counts, int limit) {
  for (const auto& version : distance_versions())
    for (const int64_t count : counts) {
      const auto a = test_arrays::small_integers<float>(count, limit, 1),
                 b = test_arrays::small_integers<float>(count, limit, 2);
      double want = 0;
      run_ref(Distance{count, a.data(), b.data(), &want});
      EXPECT_EQ(run(version, a, b), want) << version.name << ", " << count;
    }
}

TEST(SquaredDistanceCuda, IntegersAreExact) {
  NEEDS_DEVICE();
  expect_exact(kCounts, 1000);
  const test_arrays::FewBlocks few(3);
  expect_exact(std::vector<int64_t>{2500, 8 * 3 * 256}, 9);  // several grid-stride iterations, and exactly eight
}

TEST(SquaredDistanceCuda, AnyNumbersWithinTheBound) {
  NEEDS_DEVICE();
  for (const auto& version : distance_versions())
    for (const int64_t count : {257, 3001}) {
      const auto a = test_arrays::normals<float>(count, 3), b = test_arrays::normals<float>(count, 4);
      double want = 0;
      run_ref(Distance{count, a.data(), b.data(), &want});
      const double first = run(version, a, b);
      EXPECT_NEAR(first, want, static_cast<double>(count + 30) * 0x1p-53 * want) << version.name << ", " << count;
      EXPECT_EQ(first, run(version, a, b)) << "two runs";
    }
}

TEST(SquaredDistanceCuda, EqualAndNonFiniteVectors) {
  NEEDS_DEVICE();
  for (const auto& version : distance_versions()) {
    auto a = test_arrays::normals<float>(300, 7), b = a;
    EXPECT_EQ(run(version, a, b), 0) << version.name;
    b[299] = std::nextafter(b[299], 9.0f);
    EXPECT_GT(run(version, a, b), 0) << version.name;
    b[0] = NAN;
    EXPECT_TRUE(std::isnan(run(version, a, b))) << version.name;
    EXPECT_NE(version.why_not({0, nullptr, nullptr, nullptr}), "") << "no elements";
  }
}

}  // namespace skewbench::squared_distance::squared_distance_cuda_test
