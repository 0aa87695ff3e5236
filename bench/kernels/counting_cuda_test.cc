// Checks the counters of emulated kernels against hand-computed values, and bounds the work of convolutions.
#include "bench/kernels/counting.h"

#include "kernels/conv2d/conv2d_versions.h"
#include "kernels/elementwise/elementwise.h"
#include "kernels/testing/device_arrays.h"

namespace skewbench::bench_kernels::counting_cuda_test {

std::vector<LaunchCount> counts_of_relu(std::size_t version, int64_t count) {
  const test_arrays::DeviceArray<float> x(test_arrays::normals<float>(count, 1));
  test_arrays::DeviceArray<float> y(count);
  const elementwise::ReluForward arguments{count, x.data(), y.data()};
  return count_launches([&] {
    device::launch(elementwise::relu_forward_versions()[version - 1], "relu", arguments, nullptr, nullptr);
    device::wait(nullptr);
  });
}

TEST(CountingCuda, BytesOfAReluAreItsArrays) {
  NEEDS_DEVICE();
  if (!device::properties().is_on_cpu) GTEST_SKIP() << "a GPU counts nothing";
  for (const int64_t count : {1, 255, 1024, 1027}) {
    const auto single = counts_of_relu(1, count), quads = counts_of_relu(2, count);
    ASSERT_EQ(single.size(), 1u);
    ASSERT_EQ(quads.size(), 1u);
    for (const LaunchCount& launch : {single[0], quads[0]}) {
      EXPECT_EQ(launch.bytes_read, 4 * count);
      EXPECT_EQ(launch.bytes_written, 4 * count);
      EXPECT_EQ(launch.threads, 256);
      EXPECT_NE(launch.kernel.find("relu_forward_kernel"), std::string::npos);
    }
    EXPECT_EQ(single[0].blocks, (count + 255) / 256);
  }
}

// Instructions grow with the element count and shrink with vectorisation.
TEST(CountingCuda, InstructionsFollowTheWork) {
  NEEDS_DEVICE();
  if (!device::properties().is_on_cpu) GTEST_SKIP() << "a GPU counts nothing";
  const int64_t few = counts_of_relu(1, 1024)[0].instructions, many = counts_of_relu(1, 4096)[0].instructions;
  EXPECT_GT(few, 1024 * 5);
  EXPECT_EQ(many, 4 * few);
  EXPECT_LT(counts_of_relu(2, 4096)[0].instructions, many);
}

/// Bounds the multiply-adds and the requested bytes of a product, both relative to the minimum.
/// It must be a single launch.
template <class Arguments>
void expect_work(const Arguments& a, double max_products, double max_bytes) {
  const gemm::Plan cut = conv2d::plan_of<4>(a);
  for (const char* variant_name : {"async_copies", "tf32", "3xtf32"}) {
    SCOPED_TRACE(fmt::format("{} {}, {} channels", versions_of(a).name(), variant_name, a.problem.c));
    const auto launches = count_launches(
        [&] { test_arrays::run_version(device::find_version(versions_of(a), variant_name), "product", a); });
    ASSERT_EQ(launches.size(), 1u);
    const LaunchCount& launch = launches[0];
    EXPECT_EQ(launch.threads, cut.tile.threads);
    EXPECT_LE(double(launch.blocks * cut.tile.rows * cut.tile.columns * cut.split_depth) / (a.flops() / 2),
              max_products);
    EXPECT_LE(double(launch.bytes_read + launch.bytes_written) / double(a.bytes_read() + a.bytes_written()), max_bytes);
  }
}

// ResNet-20's 3x3 layers on one 8x8 image. Only the filter gradient multiplies zeros,
// where it rounds 144 and 288 taps up to whole tiles.
TEST(CountingCuda, ConvolutionsWasteLittle) {
  NEEDS_DEVICE();
  if (!device::properties().is_on_cpu) GTEST_SKIP() << "a GPU counts nothing";
  struct Limit {
    int64_t channels;
    double bytes, filter_products, filter_bytes;
  };
  for (const Limit& most :
       {Limit{16, 2.55, 192.0 / 144, 3.05}, Limit{32, 2.65, 320.0 / 288, 2.65}, Limit{64, 2.35, 1, 2.35}}) {
    const conv2d::Problem p{8, 8, most.channels, most.channels, 3, 3, 1, 1};
    const test_arrays::DeviceArray<float> in(test_arrays::normals<float>(p.filter_size(), 1));  // larger than an image
    test_arrays::DeviceArray<float> out(p.filter_size());
    expect_work(conv2d::Forward{p, 1, in.data(), in.data(), nullptr, out.data()}, 1, most.bytes);
    expect_work(conv2d::BackwardInput{p, 1, in.data(), in.data(), out.data()}, 1, most.bytes);
    expect_work(conv2d::BackwardFilter{p, 1, in.data(), in.data(), out.data(), nullptr}, most.filter_products,
                most.filter_bytes);
  }
}

TEST(CountingCuda, CountsResetBetweenCalls) {
  NEEDS_DEVICE();
  counts_of_relu(1, 100);
  EXPECT_TRUE(count_launches([] {}).empty());
}

}  // namespace skewbench::bench_kernels::counting_cuda_test
