// Tests sample messages: their length, the quantisation levels and invalid arguments.
#include "bench/train/algorithms/sample_messages.h"

#include <gtest/gtest.h>

#include <cmath>

namespace skewbench::train::sample_messages_test {

constexpr partitions::SampleType u8 = partitions::SampleType::u8;

/// Three samples in which each of the 256 bytes appears.
struct EveryByte {
  std::vector<std::byte> values = std::vector<std::byte>(3 * 90);
  std::vector<int32_t> labels = {9, 0, 5};
  std::vector<float> weights = {0.1f, 3, 1};
  EveryByte() {
    for (std::size_t k = 0; k < values.size(); ++k) values[k] = static_cast<std::byte>(k);
  }
  Batch batch() const { return {3, values.data(), labels.data(), weights.data()}; }
};

TEST(SampleMessages, EachValueMovesToTheNearestLevelAndTheEndsStay) {
  const EveryByte sent;
  for (int bits = 1; bits <= 8; ++bits) {
    const SampleMessages messages({u8, {10, 9, 1}}, 10, bits);
    const std::vector<std::byte> message = messages.encode(sent.batch());
    EXPECT_EQ(std::ssize(message), (3 * (4 + 90 * bits) + 7) / 8);
    EXPECT_EQ(messages.bytes(3), std::ssize(message));
    Samples got;
    messages.decode(message, got);
    EXPECT_EQ(got.labels, sent.labels);
    EXPECT_TRUE(got.weights.empty());
    ASSERT_EQ(got.values.size(), sent.values.size());
    const double step = 255 / (std::exp2(bits) - 1);
    for (std::size_t k = 0; k < got.values.size(); ++k) {
      const double value = static_cast<double>(k % 256);
      EXPECT_EQ(std::to_integer<int>(got.values[k]), std::floor(std::floor(value / step + 0.5) * step + 0.5))
          << value << " in " << bits << " bits";
    }
    EXPECT_EQ(got.values[0], std::byte{0});
    EXPECT_EQ(got.values[255], std::byte{255});
  }
}

TEST(SampleMessages, FieldsFollowEachOtherLeastSignificantBitFirst) {
  const EveryByte sent;
  for (int bits = 1; bits <= 8; ++bits)
    for (const int64_t size : {7, 8, 14, 15, 90}) {
      std::vector<std::byte> want;
      std::size_t position = 0;
      const auto append = [&](int value, int length) {
        for (int bit = 0; bit < length; ++bit, ++position) {
          if (position % 8 == 0) want.emplace_back();
          want.back() |= static_cast<std::byte>((value >> bit & 1) << position % 8);
        }
      };
      for (int64_t k = 0; k < 3 * size; ++k) {
        if (k % size == 0) append(sent.labels[static_cast<std::size_t>(k / size)], 5);
        append(static_cast<int>(std::lround(static_cast<double>(k % 256) * (std::exp2(bits) - 1) / 255)), bits);
      }
      EXPECT_EQ(SampleMessages({u8, {size}}, 20, bits).encode(sent.batch()), want) << size << " x " << bits << " bits";
    }
}

TEST(SampleMessages, WeightsAreExactAndMessagesConcatenate) {
  const EveryByte sent;
  const SampleMessages messages({u8, {90}}, 11, 8, /*has_weights=*/true);
  Samples got;
  for (int k = 0; k < 2; ++k) messages.decode(messages.encode(sent.batch()), got);
  messages.decode({}, got);  // an empty message
  EXPECT_EQ(messages.bytes(2), 2 * (4 + 90) + 1);
  const Batch batch = got.batch();
  ASSERT_EQ(batch.count, 6);
  for (int64_t i = 0; i < 6; ++i) {
    EXPECT_EQ(batch.weights[i], sent.weights[static_cast<std::size_t>(i % 3)]);
    EXPECT_EQ(batch.labels[i], sent.labels[static_cast<std::size_t>(i % 3)]);
    EXPECT_EQ(std::memcmp(batch.samples + 90 * i, sent.values.data() + 90 * (i % 3), 90), 0);
  }
}

TEST(SampleMessages, CachedSamplesAreSentAsIndices) {
  partitions::Split training{
      .samples = AlignedVector<std::byte>(200 * 90), .labels = std::vector<int32_t>(200, 7), .count = 200};
  for (std::size_t k = 0; k < training.samples.size(); ++k) training.samples[k] = static_cast<std::byte>(k * k % 251);
  const int64_t numbers[] = {199, 31, 0};
  Samples batch;
  for (const int64_t number : numbers) {
    const std::byte* sample = training.samples.data() + 90 * number;
    batch.values.insert(batch.values.end(), sample, sample + 90);
    batch.labels.push_back(7);
    batch.numbers.push_back(number);
  }
  for (const bool has_weights : {false, true}) {
    const SampleMessages messages({u8, {90}}, 10, 3, has_weights, &training);
    std::vector<int32_t> sent(200 / 32 + 1);
    const auto first = messages.encode(batch.batch(), sent), again = messages.encode(batch.batch(), sent);
    const int weight = has_weights ? 32 : 0;
    EXPECT_EQ(std::ssize(first), (3 * (weight + 1 + 4 + 90 * 3) + 7) / 8);
    EXPECT_EQ(std::ssize(again), (3 * (weight + 1 + 8) + 7) / 8);  // 200 indices take 8 bits
    Samples of_first, of_again;
    messages.decode(first, of_first);
    messages.decode(again, of_again);
    ASSERT_EQ(of_first.labels, batch.labels);
    EXPECT_EQ(of_again.labels, batch.labels);
    EXPECT_EQ(of_again.values, of_first.values);
    EXPECT_EQ(of_again.weights, of_first.weights);
  }
}

TEST(SampleMessages, RejectsInvalidArguments) {
  EXPECT_THROW(SampleMessages({u8, {90}}, 10, 17), Error);
  EXPECT_THROW(SampleMessages({u8, {90}}, 10, 0), Error);
  EXPECT_THROW(SampleMessages({u8, {3}}, 10, 1), Error);
  EXPECT_THROW(SampleMessages({partitions::SampleType::f64, {90}}, 10, 7), Error);
  const augment::Change change{};
  EXPECT_THROW(SampleMessages({u8, {90}}, 10, 8).encode({.count = 1, .changes = &change}), Error);
}

}  // namespace skewbench::train::sample_messages_test
