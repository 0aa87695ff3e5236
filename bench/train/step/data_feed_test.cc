// Tests the data feed: complete, reshuffled passes over a shard, and the same bytes on any rank.
#include "bench/train/step/data_feed.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <map>

#include "base/error.h"

namespace skewbench::train::data_feed_test {

constexpr int kWorkers = 5;
constexpr uint64_t kSeed = 3;

struct Data {
  partitions::Dataset dataset = partitions::load_dataset("synthetic:6x5x2,3,103,9", "", kSeed);
  partitions::Partition partition =
      partitions::make_partition("dirichlet:0.3", dataset.train.labels, 3, kWorkers, kSeed);
  std::deque<StateTable> states{};  // one per feed
  DataFeed feed(int first, int last, const partitions::Augmentation& augmentation = {}, uint64_t seed = kSeed) {
    return {dataset, partition, states.emplace_back(first, last), seed, augmentation};
  }
  std::size_t sample_bytes() const { return static_cast<std::size_t>(dataset.shape.bytes()); }
};

std::string sample_of(const Data& data, const std::byte* first) {
  return {reinterpret_cast<const char*>(first), data.sample_bytes()};
}

/// Serialises a batch: samples, labels, and the key of the task's random numbers.
std::string bytes_of(const Batch& batch, std::size_t sample_bytes) {
  const auto count = static_cast<std::size_t>(batch.count);
  std::string bytes(reinterpret_cast<const char*>(batch.samples), count * sample_bytes);
  return bytes.append(reinterpret_cast<const char*>(batch.labels), count * sizeof(int32_t))
      .append(fmt::format(" {} {}", batch.worker, batch.before));
}

TEST(DataFeed, EachPassIsADifferentPermutationOfTheShard) {
  Data data;
  DataFeed feed = data.feed(0, kWorkers);
  const auto& shard = data.partition[2];
  std::map<std::string, int> in_shard;  // synthetic images differ from each other
  for (const int64_t i : shard) ++in_shard[sample_of(data, data.dataset.train.sample(i, data.dataset.shape))];
  ASSERT_EQ(in_shard.size(), shard.size());
  std::vector<std::string> order[3];
  for (auto& pass : order)
    while (pass.size() < shard.size()) pass.push_back(sample_of(data, feed.draw(2, 1).samples));
  for (const auto& pass : order) {
    std::map<std::string, int> seen;
    for (const std::string& sample : pass) ++seen[sample];
    EXPECT_EQ(seen, in_shard);
  }
  EXPECT_NE(order[0], order[1]);
  EXPECT_NE(order[1], order[2]);
}

TEST(DataFeed, ABatchContinuesIntoTheNextPass) {
  Data data;
  const auto shard = std::ssize(data.partition[1]);
  DataFeed one_by_one = data.feed(1, 2), in_batches = data.feed(1, 2);
  std::string singles, batches;
  const auto samples = [&](const Batch& batch) {
    return std::string(reinterpret_cast<const char*>(batch.samples),
                       static_cast<std::size_t>(batch.count) * data.sample_bytes());
  };
  const int64_t size = shard / 2 + 2;  // the second and every later batch crosses into a pass
  for (int64_t i = 0; i < 4 * size; ++i) singles += samples(one_by_one.draw(1, 1));
  for (int k = 0; k < 4; ++k) batches += samples(in_batches.draw(1, size));
  EXPECT_EQ(singles, batches);
  EXPECT_EQ(samples(in_batches.draw(1, 3 * shard)).size(), static_cast<std::size_t>(3 * shard) * data.sample_bytes())
      << "a batch may be larger than the shard";
}

TEST(DataFeed, LabelsBelongToTheirSamples) {
  Data data;
  std::map<std::string, int32_t> label_of;
  for (int64_t i = 0; i < data.dataset.train.count; ++i)
    label_of[sample_of(data, data.dataset.train.sample(i, data.dataset.shape))] =
        data.dataset.train.labels[static_cast<std::size_t>(i)];
  DataFeed feed = data.feed(0, kWorkers);
  for (int worker = 0; worker < kWorkers; ++worker) {
    const Batch& batch = feed.draw(worker, 11);
    ASSERT_EQ(batch.count, 11);
    EXPECT_EQ(batch.weights, nullptr);
    for (int64_t i = 0; i < batch.count; ++i)
      EXPECT_EQ(batch.labels[i], label_of.at(sample_of(data, batch.samples + i * data.dataset.shape.bytes())));
  }
  EXPECT_EQ(feed.samples_drawn(), 11 * kWorkers);
}

TEST(DataFeed, SameBytesForAnyPlacement) {
  Data data;
  for (const auto& augmentation :
       {partitions::Augmentation{}, partitions::Augmentation{.mirror = true, .crop_pad = 2}}) {
    DataFeed everybody = data.feed(0, kWorkers, augmentation);
    DataFeed parts[] = {data.feed(0, 2, augmentation), data.feed(2, 3, augmentation),
                        data.feed(3, kWorkers, augmentation)};
    // The draw order differs too: a worker's samples depend only on its own draws.
    std::map<int, std::string> together, apart;
    for (int step = 0; step < 12; ++step)
      for (int worker = 0; worker < kWorkers; ++worker)
        together[worker] += bytes_of(everybody.draw(worker, 3 + worker), data.sample_bytes());
    for (int worker = kWorkers - 1; worker >= 0; --worker)
      for (int step = 0; step < 12; ++step)
        apart[worker] += bytes_of(parts[worker < 2   ? 0
                                        : worker < 3 ? 1
                                                     : 2]
                                      .draw(worker, 3 + worker),
                                  data.sample_bytes());
    EXPECT_EQ(together, apart);
  }
}

// Also covers larger training images, whose size changes during augmentation.
TEST(DataFeed, DeferredAugmentationGivesTheSameImages) {
  Data data, larger;
  larger.dataset.larger = data.dataset.shape.dims;
  larger.dataset.shape.dims = {4, 3, 2};
  for (Data* of : {&data, &larger}) {
    for (const auto& augmentation :
         {partitions::Augmentation{.mirror = true, .crop_pad = 2}, parse_augmentation("resized_crop")}) {
      DataFeed changed = of->feed(0, kWorkers, augmentation);
      StateTable state(0, kWorkers);
      DataFeed left(of->dataset, of->partition, state, kSeed, augmentation, true);
      for (int step = 0; step < 5; ++step) {
        const Batch& want = changed.draw(1, 7);
        const Batch& batch = left.draw(1, 7);
        EXPECT_EQ(want.changes, nullptr);
        ASSERT_NE(batch.changes, nullptr);
        std::vector<std::byte> got(static_cast<std::size_t>(batch.count) * of->sample_bytes());
        run_ref(augment::Augment{batch.change, batch.count, reinterpret_cast<const uint8_t*>(batch.samples),
                                 batch.changes, reinterpret_cast<uint8_t*>(got.data())});
        EXPECT_EQ(std::memcmp(got.data(), want.samples, got.size()), 0);
        EXPECT_NE(std::memcmp(got.data(), batch.samples, got.size()), 0) << "nothing was changed";
      }
    }
  }
}

TEST(DataFeed, LargerImagesAreCentreCropped) {
  Data data;
  data.dataset.larger = {6, 5, 2};
  data.dataset.shape.dims = {4, 3, 2};
  DataFeed feed = data.feed(0, kWorkers);
  for (const Batch* batch : {&feed.draw(2, 1), &feed.batch_of(2, std::vector<int64_t>{0})}) {
    const int64_t index = batch->numbers ? batch->numbers[0] : data.partition[2][0];
    const std::byte* const image = data.dataset.train.sample(index, data.dataset.train_shape());
    for (int row = 0; row < 4; ++row)
      EXPECT_EQ(std::memcmp(batch->samples + 6 * row, image + 10 * (row + 1) + 2, 6), 0);
  }
}

TEST(DataFeed, FeatureSkewDependsOnTheWorker) {
  Data data;
  StateTable state(0, kWorkers);
  DataFeed feed(data.dataset, data.partition, state, kSeed, {}, false, {"rotation:180", kWorkers, kSeed});
  for (const int worker : {0, kWorkers - 1}) {
    const Batch& batch = feed.draw(worker, 1);
    std::string want = sample_of(data, data.dataset.train.sample(batch.numbers[0], data.dataset.shape));
    if (worker > 0) {  // the last worker's images are upside down; two channels
      std::ranges::reverse(want);
      for (std::size_t i = 0; i < want.size(); i += 2) std::swap(want[i], want[i + 1]);
    }
    EXPECT_EQ(sample_of(data, batch.samples), want);
  }
}

TEST(DataFeed, ResumesFromItsState) {
  Data data;
  DataFeed before = data.feed(0, 1), after = data.feed(0, 1);
  before.draw(0, std::ssize(data.partition[0]) + 3);  // into the second pass
  for (std::size_t k = 0; k < 2; ++k) data.states[1].worker<int64_t>(0, 0)[k] = data.states[0].worker<int64_t>(0, 0)[k];
  EXPECT_EQ(after.samples_drawn(), before.samples_drawn());
  EXPECT_EQ(bytes_of(after.draw(0, 7), data.sample_bytes()), bytes_of(before.draw(0, 7), data.sample_bytes()));
}

TEST(DataFeed, AnotherSeedAnotherOrder) {
  Data data;
  DataFeed one = data.feed(0, 1), other = data.feed(0, 1, {}, kSeed + 1);
  EXPECT_NE(bytes_of(one.draw(0, 10), data.sample_bytes()), bytes_of(other.draw(0, 10), data.sample_bytes()));
}

TEST(DataFeed, ABatchStaysValidWhileOthersDraw) {
  Data data;
  DataFeed feed = data.feed(0, kWorkers);
  const Batch& batch = feed.draw(0, 6);
  const std::string before = bytes_of(batch, data.sample_bytes());
  for (int worker = 1; worker < kWorkers; ++worker) feed.draw(worker, 20);
  EXPECT_EQ(bytes_of(batch, data.sample_bytes()), before);
}

TEST(DataFeed, IndexedAccessDoesNotAffectDraws) {
  Data data;
  DataFeed feed = data.feed(0, kWorkers), untouched = data.feed(0, kWorkers);
  for (int step = 0; step < 9; ++step) {
    const std::vector<int64_t> numbers = {feed.shard_size(2) - 1, 0, step % feed.shard_size(2)};
    const Batch& apart = feed.batch_of(2, numbers);
    ASSERT_EQ(apart.count, 3);
    for (std::size_t k = 0; k < numbers.size(); ++k) {
      const auto index = static_cast<std::size_t>(data.partition[2][static_cast<std::size_t>(numbers[k])]);
      EXPECT_EQ(sample_of(data, apart.samples + k * data.sample_bytes()),
                sample_of(data, data.dataset.train.samples.data() + index * data.sample_bytes()));
      EXPECT_EQ(apart.labels[k], data.dataset.train.labels[index]);
    }
    for (int worker = 0; worker < kWorkers; ++worker)
      EXPECT_EQ(bytes_of(feed.draw(worker, 7), data.sample_bytes()),
                bytes_of(untouched.draw(worker, 7), data.sample_bytes()));
  }
}

TEST(Augmentation, Names) {
  const auto same = [](const char* text, bool mirror, int64_t crop_pad) {
    const partitions::Augmentation got = parse_augmentation(text);
    return got.mirror == mirror && got.crop_pad == crop_pad;
  };
  EXPECT_TRUE(same("none", false, 0));
  EXPECT_TRUE(same("mirror", true, 0));
  EXPECT_TRUE(same("crop:4", false, 4));
  EXPECT_TRUE(same("mirror+crop:2", true, 2));
  for (const char* text : {"", "miror", "crop", "crop:", "crop:0", "crop:-1", "crop:x", "crop:1.5", "mirror+",
                           "mirror+none", "mirror+mirror", "crop:4+mirror", "none+mirror"})
    EXPECT_THROW(parse_augmentation(text), Error) << text;
}

}  // namespace skewbench::train::data_feed_test
