#include "partitions/similarity.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "kernels/testing/test_arrays.h"

namespace skewbench::partitions::similarity_test {

Partition split(const Dataset& data, int workers, uint64_t seed = 1) {
  return make_partition("similar:1", data.train.labels, data.classes, workers, seed, "", &data);
}

TEST(Similar, EverySampleOnceInShardsNearTheMean) {
  for (const auto& [recipe, workers] : {std::pair{"synthetic:8x8x1,10,2000,10", 7},
                                        {"synthetic:8x8x1,2,300,10", 100},
                                        {"synthetic:4x4x1,2,16,10", 16},
                                        {"synthetic:4x4x1,2,11,10", 8}}) {
    const Dataset data = load_dataset(recipe, "", 1);  // small enough that all samples are clustered
    const Partition partition = split(data, workers);
    std::vector<int64_t> all;
    for (const auto& shard : partition) {
      all.insert(all.end(), shard.begin(), shard.end());
      EXPECT_GE(std::ssize(shard), std::max<int64_t>(1, data.train.count / (2 * workers))) << recipe;
      EXPECT_LE(std::ssize(shard), (2 * data.train.count + workers - 1) / workers) << recipe;
    }
    std::ranges::sort(all);
    for (int64_t i = 0; i < data.train.count; ++i) ASSERT_EQ(all[static_cast<std::size_t>(i)], i) << recipe;
    EXPECT_EQ(std::ssize(all), data.train.count);
    EXPECT_EQ(partition, split(data, workers));
  }
}

/// Each synthetic class is one noisy pattern and forms a cluster.
/// A fifth of the samples are outside the clustered subset.
TEST(Similar, SimilarTrainingAndTestSamplesGoToOneWorker) {
  const Dataset data = load_dataset("synthetic:16x16x1,4,12500,400", "", 3);
  const Partition partition = split(data, 4);
  EXPECT_GT(mean_skew(class_histogram(partition, data.train.labels, 4)), 0.6);  // one class per worker would give 0.75
  const Histogram histogram = class_histogram(partition, data.train.labels, 4);
  const std::vector<int32_t> best = best_workers(data, partition, 1);
  int known = 0;
  for (std::size_t i = 0; i < best.size(); ++i) {
    const auto c = static_cast<std::size_t>(data.test.labels[i]);
    known += std::ranges::all_of(
        histogram, [&](const auto& row) { return row[c] <= histogram[static_cast<std::size_t>(best[i])][c]; });
  }
  EXPECT_GT(known, 340);  // chance level is 100
}

TEST(Similar, RejectsReplicationAndFloatSamples) {
  Dataset data = load_dataset("synthetic:4x4x1,2,16,10", "", 1);
  EXPECT_EQ(refusal([&] { make_partition("similar:2", data.train.labels, 2, 4, 1, "", &data); }),
            "P of skew 'similar' must be from 1 to 1, not 2");
  data.shape.type = SampleType::f32;
  EXPECT_EQ(refusal([&] { split(data, 4); }),
            "skew 'similar' needs uint8 samples, but those of synthetic:4x4x1,2,16,10 are floats");
}

}  // namespace skewbench::partitions::similarity_test
