// Tests ReLU, addition and image conversion: hand-computed values, bitwise agreement of host and reference,
// and NaN propagation.
#include "kernels/elementwise/elementwise.h"

#include <gtest/gtest.h>

#include <cmath>
#include <limits>
#include <vector>

#include "base/compare.h"
#include "base/random.h"

namespace skewbench::elementwise::elementwise_test {

constexpr float kGuard = 12345;
const float kNan = std::numeric_limits<float>::quiet_NaN();
template <class Arguments>
constexpr void (*kOnCpu[])(const Arguments&) = {run_ref, run_host};

// Normal values with a zero (the ReLU's kink) at every seventh index from `first_zero`.
std::vector<float> draw(int64_t count, uint32_t stream, std::size_t first_zero = 0) {
  Random random(5, stream, 0, Purpose::probe);
  std::vector<float> values(static_cast<std::size_t>(count));
  for (float& value : values) value = static_cast<float>(random.normal());
  for (std::size_t i = first_zero; i < values.size(); i += 7) values[i] = 0;
  return values;
}

// A poisoned output with a trailing guard.
std::vector<float> output(int64_t count) {
  std::vector<float> values(static_cast<std::size_t>(count) + 1, kNan);
  values.back() = kGuard;
  return values;
}

TEST(Elementwise, HandComputed) {
  const float x[] = {-1, 0, 2}, dy[] = {3, 4, 5};
  float y[3], dx[3], sum[3], image[4];
  run_ref(ReluForward{3, x, y});
  EXPECT_EQ(std::vector<float>(y, y + 3), (std::vector<float>{0, 0, 2}));
  run_ref(ReluBackward{3, y, dy, dx});
  EXPECT_EQ(std::vector<float>(dx, dx + 3), (std::vector<float>{0, 0, 5}));
  run_ref(Add{3, x, dy, sum});
  EXPECT_EQ(std::vector<float>(sum, sum + 3), (std::vector<float>{2, 4, 7}));
  const uint8_t bytes[] = {0, 10, 255, 20};
  const float mean[] = {5, 10}, scale[] = {2, 0.5};
  run_ref(ImageToReal{2, 2, bytes, mean, scale, image});
  EXPECT_EQ(std::vector<float>(image, image + 4), (std::vector<float>{-10, 0, 500, 5}));
}

TEST(Elementwise, ReluLetsNanThrough) {
  for (auto* version : kOnCpu<ReluForward>) {
    std::vector<float> x(33, kNan), y(33, 0);
    version({33, x.data(), y.data()});
    for (float value : y) EXPECT_TRUE(std::isnan(value));
  }
}

TEST(Elementwise, HostEqualsReferenceToTheBit) {
  for (int64_t count : {1, 2, 15, 16, 17, 63, 64, 65, 1009}) {
    const std::vector<float> a = draw(count, 1), b = draw(count, 2, 3);
    std::vector<float> want = output(count), got = output(count);
    run_ref(ReluForward{count, a.data(), want.data()});
    run_host(ReluForward{count, a.data(), got.data()});
    EXPECT_TRUE(compare_bits(got, want).ok) << "relu " << count;
    got = a;
    got.push_back(kGuard);
    run_host(ReluForward{count, got.data(), got.data()});
    EXPECT_TRUE(compare_bits(got, want).ok) << "relu in place " << count;
    got = output(count);
    want = got;
    run_ref(ReluBackward{count, a.data(), b.data(), want.data()});
    run_host(ReluBackward{count, a.data(), b.data(), got.data()});
    EXPECT_TRUE(compare_bits(got, want).ok) << "relu backward " << count;
    got = output(count);
    want = got;
    run_ref(Add{count, a.data(), b.data(), want.data()});
    run_host(Add{count, a.data(), b.data(), got.data()});
    EXPECT_TRUE(compare_bits(got, want).ok) << "add " << count;
  }
}

TEST(Elementwise, ImagesOfAnyChannelCount) {
  const std::vector<float> mean = {125.3f, 123, 113.9f, 7, 1}, scale = {0.0158f, 0.016f, 0.015f, 1, 2};
  for (int64_t channels : {1, 2, 3, 5})
    for (int64_t pixels : {1, 15, 16, 17, 784}) {
      std::vector<uint8_t> images(static_cast<std::size_t>(pixels * channels));
      Random random(3, 0, 0, Purpose::probe);
      for (uint8_t& byte : images) byte = static_cast<uint8_t>(random.bits());
      std::vector<float> want = output(pixels * channels), got = want;
      run_ref(ImageToReal{pixels, channels, images.data(), mean.data(), scale.data(), want.data()});
      run_host(ImageToReal{pixels, channels, images.data(), mean.data(), scale.data(), got.data()});
      EXPECT_TRUE(compare_bits(got, want).ok) << channels << " channels, " << pixels << " pixels";
    }
}

TEST(Elementwise, DropoutFollowsTheRandomStream) {
  const Draws draws(5, 2, 7, Purpose::dropout, 8);
  for (int64_t size : {1, 4, 6, 1009}) {
    const Mask mask(size, 0.25, draws);
    const std::vector<float> x = draw(3 * size, 9, 1 << 20);
    std::vector<float> want = output(3 * size), got = want;
    run_ref(Dropout{mask, 3, x.data(), want.data()});
    for (int64_t i = 0; i < 3; ++i) {
      Random random(5, 2, static_cast<uint32_t>(7 + i), Purpose::dropout);
      for (int skipped = 0; skipped < 8; ++skipped) random.bits();
      for (auto at = static_cast<std::size_t>(i * size); at < static_cast<std::size_t>((i + 1) * size); ++at)
        ASSERT_EQ(want[at], random.bits() < 0x40000000 ? 0 : x[at] * (4 / 3.0f)) << at << " of samples of " << size;
    }
    run_host(Dropout{mask, 3, x.data(), got.data()});
    EXPECT_TRUE(compare_bits(got, want).ok) << size;
    // A sample's mask does not depend on how the batch is split.
    run_host(Dropout{{size, 0.25, {5, 2, 9, Purpose::dropout, 8}}, 1, x.data() + 2 * size, got.data() + 2 * size});
    EXPECT_TRUE(compare_bits(got, want).ok) << size;
  }
}

TEST(Elementwise, ChannelsAreCopiedBetweenStrides) {
  const std::vector<float> x = draw(4 * 7, 3);
  std::vector<float> want(4 * 9, kGuard), got = want;
  for (std::size_t p = 0; p < 4; ++p)
    for (std::size_t c = 0; c < 5; ++c) want[p * 9 + 3 + c] = x[p * 7 + 1 + c];
  for (auto* version : kOnCpu<CopyChannels>) {
    std::fill(got.begin(), got.end(), kGuard);
    version({4, 5, x.data() + 1, 7, got.data() + 3, 9});
    EXPECT_EQ(got, want);
  }
}

TEST(Elementwise, EachMatrixIsTransposed) {
  const std::vector<float> x = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12},
                           want = {1, 4, 2, 5, 3, 6, 7, 10, 8, 11, 9, 12, kGuard};
  for (auto* version : kOnCpu<Transpose>) {
    std::vector<float> got(want.size(), kGuard);
    version({2, 2, 3, x.data(), got.data()});
    EXPECT_EQ(got, want);
  }
}

}  // namespace skewbench::elementwise::elementwise_test
