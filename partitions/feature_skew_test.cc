#include "partitions/feature_skew.h"

#include <gtest/gtest.h>

#include <cmath>

#include "partitions/partition.h"

namespace skewbench::partitions::feature_skew_test {

using Image = std::vector<uint8_t>;

Image changed(FeatureSkew skew, int worker, Image image, const std::vector<int64_t>& dims, int64_t sample = 5) {
  skew.apply({SampleType::u8, dims}, worker, sample, reinterpret_cast<std::byte*>(image.data()));
  return image;
}

TEST(Rotation, RotatesClockwiseByWorker) {
  const Image image = {1, 2, 3, 4, 5, 6, 7, 8, 9};
  const FeatureSkew skew("rotation:270", 4, 1);
  EXPECT_EQ(changed(skew, 0, image, {3, 3, 1}), image);
  EXPECT_EQ(changed(skew, 1, image, {3, 3, 1}), (Image{7, 4, 1, 8, 5, 2, 9, 6, 3}));
  EXPECT_EQ(changed(skew, 2, image, {3, 3, 1}), (Image{9, 8, 7, 6, 5, 4, 3, 2, 1}));
  EXPECT_EQ(changed(skew, 3, image, {3, 3, 1}), (Image{3, 6, 9, 2, 5, 8, 1, 4, 7}));
  // One row with two channels. Pixels from outside it are black.
  EXPECT_EQ(changed(skew, 1, {1, 2, 3, 4, 5, 6}, {1, 3, 2}), (Image{0, 0, 3, 4, 0, 0}));
  // At 45 degrees, the corner samples (1 - sqrt 2, 1), which blends 0.586 of the top middle pixel with black.
  EXPECT_EQ(changed(FeatureSkew("rotation:45", 2, 1), 1, {0, 100, 0, 0, 0, 0, 0, 0, 0}, {3, 3, 1})[2], 59);
}

TEST(Noise, StandardDeviationGrowsWithTheWorker) {
  const Image grey(30000, 128);
  const FeatureSkew skew("noise:0.1", 5, 1);
  EXPECT_EQ(changed(skew, 0, grey, {100, 100, 3}), grey);
  for (const int worker : {1, 4}) {
    const Image noisy = changed(skew, worker, grey, {100, 100, 3});
    double mean = 0, square = 0;
    for (const uint8_t value : noisy) {
      mean += (value - 128.0) / 30000;
      square += std::pow(value - 128.0, 2) / 30000;
    }
    EXPECT_NEAR(mean, 0, 0.6);
    EXPECT_NEAR(std::sqrt(square) / (25.5 * worker / 4), 1, 0.02);
    EXPECT_EQ(noisy, changed(skew, worker, grey, {100, 100, 3})) << "the same in every pass";
    EXPECT_NE(noisy, changed(skew, worker, grey, {100, 100, 3}, 6));
    EXPECT_NE(noisy, changed(FeatureSkew("noise:0.1", 5, 2), worker, grey, {100, 100, 3}));
  }
}

TEST(RandomOrder, MovesEachDistortionWithItsShard) {
  const Image image = {10, 20, 30, 40, 50, 60, 70, 80, 90};
  const std::vector<int64_t> shards = shard_order("random", 8, 1);
  ASSERT_NE(shards, shard_order("sequential", 8, 1));
  for (const char* skew : {"rotation:270", "noise:0.2"}) {
    for (int worker = 0; worker < 8; ++worker) {
      EXPECT_EQ(changed(FeatureSkew(skew, 8, 1, "random"), worker, image, {3, 3, 1}),
                changed(FeatureSkew(skew, 8, 1), static_cast<int>(shards[worker]), image, {3, 3, 1}));
    }
  }
}

TEST(Others, ChangeNothing) {
  EXPECT_FALSE(FeatureSkew("label:80", 5, 1).any());
  EXPECT_FALSE(FeatureSkew("noise:0", 5, 1).any());
  EXPECT_TRUE(FeatureSkew("rotation:-90", 5, 1).any());
}

}  // namespace skewbench::partitions::feature_skew_test
