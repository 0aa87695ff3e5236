#include "partitions/sampler.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <numeric>
#include <set>

#include "kernels/testing/test_arrays.h"

namespace skewbench::partitions::sampler_test {

std::vector<int64_t> some_shard(int64_t size) {
  std::vector<int64_t> shard(static_cast<std::size_t>(size));
  for (std::size_t i = 0; i < shard.size(); ++i) shard[i] = 1000 + 3 * static_cast<int64_t>(i);
  return shard;
}

std::vector<int64_t> take(Sampler& sampler, int64_t count) {
  std::vector<int64_t> indices;
  sampler.next(count, indices);
  return indices;
}

TEST(Sampler, CoversItsShardOncePerPassForAnyBatchSize) {
  for (const int64_t batch : {1, 4, 7, 10, 23}) {
    Sampler sampler(some_shard(10), 1, 3);
    std::vector<int64_t> indices, passes;
    while (indices.size() < 40) sampler.next(batch, indices, &passes);
    ASSERT_EQ(indices.size(), passes.size());
    EXPECT_EQ(sampler.samples_seen(), std::ssize(indices));
    for (std::size_t pass = 0; pass < 4; ++pass) {
      std::vector<int64_t> seen(indices.begin() + static_cast<int64_t>(10 * pass),
                                indices.begin() + static_cast<int64_t>(10 * pass + 10));
      std::ranges::sort(seen);
      EXPECT_EQ(seen, some_shard(10)) << "batch " << batch << ", pass " << pass;
      for (std::size_t i = 0; i < 10; ++i) EXPECT_EQ(passes[10 * pass + i], static_cast<int64_t>(pass));
    }
  }
}

TEST(Sampler, OrderIsKeyedBySeedWorkerAndPass) {
  Sampler a(some_shard(50), 1, 3), same(some_shard(50), 1, 3), other_seed(some_shard(50), 2, 3),
      other_worker(some_shard(50), 1, 4);
  const auto first = take(a, 50);
  EXPECT_EQ(first, take(same, 50));
  EXPECT_NE(first, take(other_seed, 50));
  EXPECT_NE(first, take(other_worker, 50));
  EXPECT_NE(first, take(a, 50));  // its next pass
}

TEST(Sampler, RestoreContinuesTheSameStream) {
  for (const int64_t seen : {0, 3, 10, 11, 29}) {
    Sampler one(some_shard(10), 5, 0), restored(some_shard(10), 5, 0);
    take(one, seen);
    restored.restore(one.pass(), one.position());
    EXPECT_EQ(restored.samples_seen(), seen);
    EXPECT_EQ(take(restored, 37), take(one, 37)) << seen;
  }
}

TEST(Sampler, RejectsInvalidArguments) {
  EXPECT_NE(refusal([] { Sampler({}, 1, 0); }), "");
  EXPECT_NE(refusal([] { Sampler({1}, 1, -1); }), "");
  Sampler sampler(some_shard(10), 1, 0);
  EXPECT_NE(refusal([&] { sampler.restore(0, 10); }), "");
  EXPECT_NE(refusal([&] { sampler.restore(-1, 0); }), "");
  EXPECT_NE(refusal([&] { sampler.restore(int64_t{1} << 32, 0); }), "");
  EXPECT_NE(refusal([&] { take(sampler, -1); }), "");
}

// Returns images filled with 1, 2, 3, ... in memory order.
AlignedVector<std::byte> numbered(const SampleShape& shape, int64_t count) {
  AlignedVector<std::byte> bytes(static_cast<std::size_t>(count * shape.bytes()));
  for (std::size_t i = 0; i < bytes.size(); ++i) bytes[i] = static_cast<std::byte>(1 + i);
  return bytes;
}

const SampleShape kSmall{SampleType::u8, {4, 5, 3}};

TEST(Gather, CopiesInTheOrderOfTheIndices) {
  Split split;
  split.count = 4;
  split.samples = numbered(kSmall, 4);
  AlignedVector<std::byte> out(3 * 60 + 1, std::byte{0xAA});
  gather(split, kSmall, std::vector<int64_t>{2, 0, 2}, out.data());
  EXPECT_EQ(std::memcmp(out.data(), split.samples.data() + 120, 60), 0);
  EXPECT_EQ(std::memcmp(out.data() + 60, split.samples.data(), 60), 0);
  EXPECT_EQ(std::memcmp(out.data() + 120, split.samples.data() + 120, 60), 0);
  EXPECT_EQ(out[180], std::byte{0xAA});
}

struct FlipAndShift {
  bool mirror;
  int64_t down, right;
  auto operator<=>(const FlipAndShift&) const = default;
};

std::vector<FlipAndShift> drawn(const Augmentation& augmentation, uint64_t seed, int worker,
                                const std::vector<int64_t>& indices, const std::vector<int64_t>& passes) {
  std::vector<FlipAndShift> result;
  for (const auto& [mirror, down, right, height, width] :
       draw_changes(kSmall, {}, augmentation, seed, worker, indices, passes))
    result.push_back({mirror, down, right});
  return result;
}

// Boxes stay inside the image, cover 8 to 100 % of it and have aspect ratios of 3:4 to 4:3, up to pixel rounding.
TEST(DrawChanges, ResizedCrops) {
  const SampleShape shape{SampleType::u8, {24, 24, 3}};
  std::vector<int64_t> indices(4000), passes(4000), larger = {90, 100, 3};
  std::iota(indices.begin(), indices.end(), int64_t{0});
  double area = 0, mirrored = 0;
  for (const ImageChange& change :
       draw_changes(shape, larger, {.mirror = true, .resized_crop = true}, 1, 2, indices, passes)) {
    const auto height = static_cast<double>(change.height), width = static_cast<double>(change.width);
    EXPECT_TRUE(change.down >= 0 && change.down + change.height <= 90 && change.right >= 0 &&
                change.right + change.width <= 100);
    EXPECT_GE((height + 0.5) * (width + 0.5), 0.08 * 9000);
    EXPECT_LE((width - 0.5) / (height + 0.5), 4.0 / 3);
    EXPECT_GE((width + 0.5) / (height - 0.5), 3.0 / 4);
    area += height * width / 9000 / 4000;
    mirrored += change.mirror / 4000.0;
  }
  EXPECT_NEAR(area, 0.477, 0.015);  // from a NumPy version of the same rule; large boxes often do not fit
  EXPECT_NEAR(mirrored, 0.5, 0.04);
  const auto centre = draw_changes(shape, larger, {}, 1, 2, std::vector<int64_t>{5}, std::vector<int64_t>{0})[0];
  EXPECT_EQ((std::array{centre.down, centre.right, centre.height, centre.width}),
            (std::array<int64_t, 4>{33, 38, 24, 24}));
}

TEST(DrawChanges, DependOnTheirKeyAlone) {
  const Augmentation both{true, 2};
  std::vector<int64_t> indices(64), passes(64, 3);
  std::iota(indices.begin(), indices.end(), int64_t{1} << 31);
  const auto batch = drawn(both, 1, 2, indices, passes);
  EXPECT_EQ(batch, drawn(both, 1, 2, indices, passes));
  EXPECT_NE(batch, drawn(both, 2, 2, indices, passes));
  EXPECT_NE(batch, drawn(both, 1, 3, indices, passes));
  EXPECT_NE(batch, drawn(both, 1, 2, indices, std::vector<int64_t>(64, 4)));
  for (std::size_t i = 0; i < 64; ++i)
    EXPECT_EQ(drawn(both, 1, 2, {indices[i]}, {3}), std::vector<FlipAndShift>{batch[i]}) << i;
  EXPECT_GT(std::set(batch.begin(), batch.end()).size(), 30u);  // of 50 possible
  for (int64_t& i : indices) i += int64_t{1} << 32;
  EXPECT_NE(batch, drawn(both, 1, 2, indices, passes));
}

// Changing these values changes every result that uses augmentation.
TEST(DrawChanges, GoldenValues) {
  EXPECT_EQ(drawn({true, 4}, 1, 0, {0, 1, 2, 59999}, {0, 0, 7, 7}),
            (std::vector<FlipAndShift>{{true, 2, 1}, {true, 1, 0}, {true, -3, 1}, {false, 2, 3}}));
}

TEST(DrawChanges, FlipsAndOffsetsAreUniform) {
  std::vector<int64_t> indices(4000), passes(4000, 0);
  std::iota(indices.begin(), indices.end(), int64_t{0});
  const auto mirrors = drawn({true, 0}, 1, 0, indices, passes), crops = drawn({false, 1}, 1, 0, indices, passes);
  const auto both = drawn({true, 1}, 1, 0, indices, passes);
  int mirror_count = 0;
  std::map<std::pair<int64_t, int64_t>, int> offsets;
  for (std::size_t i = 0; i < 4000; ++i) {
    EXPECT_EQ(std::pair(mirrors[i].down, mirrors[i].right), std::pair(int64_t{0}, int64_t{0}));
    EXPECT_FALSE(crops[i].mirror);
    // Enabling both does not change the draws.
    EXPECT_EQ(both[i], (FlipAndShift{mirrors[i].mirror, crops[i].down, crops[i].right}));
    mirror_count += mirrors[i].mirror;
    ++offsets[{crops[i].down, crops[i].right}];
  }
  EXPECT_NEAR(mirror_count, 2000, 4 * 31.6);  // four standard deviations
  EXPECT_EQ(offsets.size(), 9u);
  for (const auto& [offset, count] : offsets) {
    EXPECT_TRUE(std::abs(offset.first) <= 1 && std::abs(offset.second) <= 1);
    EXPECT_NEAR(count, 4000 / 9.0, 4 * 19.9);
  }
}

TEST(DrawChanges, DefaultIsIdentityAndInvalidSettingsThrow) {
  const std::vector<int64_t> one = {0};
  EXPECT_EQ(drawn({}, 1, 0, one, one), (std::vector<FlipAndShift>{{false, 0, 0}}));
  EXPECT_NE(refusal([&] { drawn({true, -1}, 1, 0, one, one); }), "");
  EXPECT_NE(refusal([&] { drawn({false, 5}, 1, 0, one, one); }), "");
  EXPECT_NE(refusal([&] { drawn({true, 0}, 1, 0, one, {}); }), "");
  EXPECT_NE(refusal([&] { draw_changes({SampleType::f32, {2}}, {}, {true, 0}, 1, 0, one, one); }), "");
}

}  // namespace skewbench::partitions::sampler_test
