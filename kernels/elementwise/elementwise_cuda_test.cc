// Compares every CUDA version with the reference bit for bit, for counts near quad, warp and block sizes,
// and unaligned where supported. Repeats with a single block, so that unrolled loops run up to sixteen iterations.
#include "kernels/elementwise/elementwise.h"

#include "kernels/testing/device_arrays.h"

namespace skewbench::elementwise::elementwise_cuda_test {

using namespace test_arrays;

constexpr int64_t kCounts[] = {1, 3, 4, 5, 31, 255, 256, 257, 1023, 1024, 1025, 4099};
// Iterations of a single block, at 256 or 1,024 elements each.
constexpr int64_t kIterations[] = {1, 2, 5, 6, 7, 8, 9, 11};

/// Calls check(count, shift) with a normal grid, and with a single block that needs several iterations.
template <class Check>
void for_sizes(Check check) {
  for (const int64_t count : kCounts)
    for (const int64_t shift : {0, 1}) check(count, shift);
  const FewBlocks one(1);
  for (const int64_t turns : kIterations)
    for (const int64_t elements : {256, 1024}) check(turns * elements - 3, int64_t{0});
}

// Standard normals with some zeros (the ReLU's kink) and one NaN, which every version must propagate.
AlignedVector<float> values(int64_t count, uint32_t stream) {
  auto result = normals<float>(count, stream);
  for (std::size_t i = stream; i < result.size(); i += 7) result[i] = 0;
  if (count > 4) result[4] = std::nanf("");
  return result;
}

::testing::AssertionResult same_bytes(const std::vector<float>& got, const AlignedVector<float>& want) {
  for (std::size_t i = 0; i < want.size(); ++i)
    if (std::memcmp(&got[i], &want[i], 4) != 0 && !(std::isnan(got[i]) && std::isnan(want[i])))
      return ::testing::AssertionFailure() << "element " << i << ": " << got[i] << " instead of " << want[i];
  return ::testing::AssertionSuccess();
}

// Compares every version with the reference. arguments(count, a, b, out) builds the struct; unary operations ignore b.
template <class Arguments, class Make>
void expect_reference(const device::Versions<Arguments>& versions, Make arguments) {
  for (const auto& version : versions)
    for_sizes([&](int64_t count, int64_t shift) {
      const auto a = values(count, 1), b = values(count, 2);
      AlignedVector<float> want(a.size());
      run_ref(arguments(count, a.data(), b.data(), want.data()));
      const DeviceArray<float> in_a(a, shift), in_b(b, shift);
      DeviceArray<float> out(count, shift);
      const Arguments on_device = arguments(count, in_a.data(), in_b.data(), out.data());
      if (!version.why_not(on_device).empty()) return;
      run_version(version, versions.name(), on_device);
      EXPECT_TRUE(same_bytes(out.download(), want)) << version.name << ", " << count;
      EXPECT_TRUE(in_a.intact() && in_b.intact() && out.intact());
    });
}

TEST(ElementwiseCuda, ReluForward) {
  NEEDS_DEVICE();
  expect_reference(relu_forward_versions(),
                   [](int64_t count, auto x, auto, auto y) { return ReluForward{count, x, y}; });
}

TEST(ElementwiseCuda, ReluBackward) {
  NEEDS_DEVICE();
  expect_reference(relu_backward_versions(), [](auto... a) { return ReluBackward{a...}; });
}

TEST(ElementwiseCuda, Add) {
  NEEDS_DEVICE();
  expect_reference(add_versions(), [](auto... a) { return Add{a...}; });
}

TEST(ElementwiseCuda, ImageToReal) {
  NEEDS_DEVICE();
  const auto check = [](const auto& version, int64_t pixels, int64_t channels) {
    const int64_t count = pixels * channels;
    std::vector<uint8_t> images(static_cast<std::size_t>(count));
    for (std::size_t i = 0; i < images.size(); ++i) images[i] = static_cast<uint8_t>(i * 89);
    const auto mean = normals<float>(channels, 6), scale = normals<float>(channels, 7);
    AlignedVector<float> want(images.size());
    run_ref(ImageToReal{pixels, channels, images.data(), mean.data(), scale.data(), want.data()});
    const DeviceArray<uint8_t> in{std::span<const uint8_t>(images)};
    const DeviceArray<float> in_mean(mean), in_scale(scale);
    DeviceArray<float> out(count);
    run_version(version, "image_to_real",
                ImageToReal{pixels, channels, in.data(), in_mean.data(), in_scale.data(), out.data()});
    EXPECT_TRUE(same_bytes(out.download(), want)) << version.name << ", " << pixels << " pixels";
    EXPECT_TRUE(in.intact() && in_mean.intact() && in_scale.intact() && out.intact());
  };
  for (const auto& version : image_to_real_versions()) {
    for (const int64_t pixels : {1, 2, 7, 255, 257, 1030})  // with 1030, blocks start in every channel
      for (const int64_t channels : {1, 2, 3, 4, 5, 7}) check(version, pixels, channels);
    const FewBlocks one(1);
    for (const int64_t turns : kIterations) {
      for (const int64_t elements : {256, 1024}) {
        check(version, turns * elements - 3, 1);
        check(version, turns * elements / 3, 3);
      }
    }
  }
}

TEST(ElementwiseCuda, Dropout) {
  NEEDS_DEVICE();
  for (const int64_t size : {1, 4, 7, 1023, 1024, 1025, 2050})
    for (const int64_t n : {1, 3}) {
      const Mask mask(size, 0.3, {uint64_t{7} << 33 | 5, 2, 9, Purpose::dropout, 12});
      const auto x = values(n * size, 1);
      AlignedVector<float> want(x.size());
      run_ref(Dropout{mask, n, x.data(), want.data()});
      const DeviceArray<float> in(x, 1);
      DeviceArray<float> out(n * size, 3);
      run_version(dropout_versions()[0], "dropout", Dropout{mask, n, in.data(), out.data()});
      EXPECT_TRUE(same_bytes(out.download(), want)) << n << " samples of " << size;
      EXPECT_TRUE(in.intact() && out.intact());
    }
}

TEST(ElementwiseCuda, CopyChannels) {
  NEEDS_DEVICE();
  const auto check = [](int64_t pixels, int64_t channels, int64_t x_stride, int64_t y_stride) {
    const auto x = values(pixels * x_stride, 1), before = values(pixels * y_stride, 2);
    AlignedVector<float> want = before;
    run_ref(CopyChannels{pixels, channels, x.data(), x_stride, want.data(), y_stride});
    const DeviceArray<float> in(x);
    DeviceArray<float> out(pixels * y_stride);
    device::copy_to_device(out.data(), before.data(), 4 * pixels * y_stride, nullptr);
    device::wait(nullptr);
    run_version(copy_channels_versions()[0], "copy_channels",
                CopyChannels{pixels, channels, in.data(), x_stride, out.data(), y_stride});
    EXPECT_TRUE(same_bytes(out.download(), want)) << pixels << " pixels of " << channels << " channels";
    EXPECT_TRUE(in.intact() && out.intact());
  };
  for (const int64_t pixels : {1, 8, 9}) {
    for (const int64_t channels : {1, 31, 32, 33, 70, 300}) {
      check(pixels, channels, channels, channels + 5);
      check(pixels, channels, channels + 3, channels);
    }
  }
  const FewBlocks one(1);
  check(25, 5, 7, 6);
}

TEST(ElementwiseCuda, Transpose) {
  NEEDS_DEVICE();
  const auto check = [](int64_t n, int64_t rows, int64_t columns) {
    const auto x = values(n * rows * columns, 1);
    AlignedVector<float> want(x.size());
    run_ref(Transpose{n, rows, columns, x.data(), want.data()});
    const DeviceArray<float> in(x);
    DeviceArray<float> out(n * rows * columns);
    run_version(transpose_versions()[0], "transpose", Transpose{n, rows, columns, in.data(), out.data()});
    EXPECT_TRUE(same_bytes(out.download(), want)) << n << " matrices of " << rows << " x " << columns;
    EXPECT_TRUE(in.intact() && out.intact());
  };
  for (const int64_t n : {1, 3})
    for (const int64_t rows : {1, 9, 32})
      for (const int64_t columns : {1, 8, 70}) check(n, rows, columns);
}

TEST(ElementwiseCuda, RejectsInvalidArguments) {
  NEEDS_DEVICE();
  DeviceArray<float> out(8);
  const auto rejection_message = [](const auto& version, const auto& arguments) {
    return refusal([&] { device::launch(version, "add", arguments, nullptr, nullptr); });
  };
  EXPECT_EQ(rejection_message(add_versions()[0], Add{0, out.data(), out.data(), out.data()}),
            "add v1 grid_stride: 0 elements: there must be at least one");
  EXPECT_NE(rejection_message(add_versions()[1], Add{4, out.data(), out.data() + 1, out.data()})
                .find("is not a multiple of 16"),
            std::string::npos);
  DeviceArray<uint8_t> bytes(8);
  const auto images = [&](int64_t channels, int64_t shift) {
    return rejection_message(image_to_real_versions()[1],
                             ImageToReal{1, channels, bytes.data() + shift, out.data(), out.data(), out.data()});
  };
  EXPECT_EQ(images(65536, 0), "add v2 four_at_once: 65536 channels: the limit is 65535");
  EXPECT_NE(images(3, 1).find("are not at a multiple of 4"), std::string::npos);
  EXPECT_EQ(refusal([] { device::find_version(add_versions(), "grid"); }),
            "add has no version 'grid'. Known: v1 grid_stride, v2 four_at_once");
}

}  // namespace skewbench::elementwise::elementwise_cuda_test
