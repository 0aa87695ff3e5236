// Encodes labelled samples as messages, for data_quantization and data injection.
//
// Each byte v of a sample is quantised to `bits` bits:
//   q = round(v (2^bits - 1) / 255),   decoded as round(255 q / (2^bits - 1)),   rounding halves up
// 8 bits are lossless, black and white are always exact, and the error is at most 127.5 / (2^bits - 1) + 0.5.
// The levels are ours, because only the abstract of Hanna et al. ("Quantizing data for distributed learning")
// was available.
//
// A message is a bit stream, least significant bit first, padded to a whole byte.
// Its length determines the sample count. Each sample has an optional float weight,
// a label of ceil(log2 classes) bits, and its levels. With a cache, a flag bit precedes the label.
// If it is set, only the sample's index in the training set follows, in max(7, ceil(log2 n)) bits.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <span>
#include <vector>

#include "base/error.h"
#include "bench/train/step/task.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// Owns the samples of one or more messages.
struct Samples {
  std::vector<std::byte> values{};  ///< [count, bytes of a sample]
  std::vector<int32_t> labels{};    ///< [count]
  std::vector<float> weights{};     ///< [count], or empty: all 1
  std::vector<int64_t> numbers{};   ///< [count] indices into the training set, or empty if unknown

  /// The batch is valid until another sample is added.
  Batch batch() const {
    return {.count = std::ssize(labels),
            .samples = values.data(),
            .labels = labels.data(),
            .weights = weights.empty() ? nullptr : weights.data(),
            .numbers = numbers.empty() ? nullptr : numbers.data()};
  }
};

class SampleMessages {
 public:
  /// Quantises to 1 to 8 bits per byte; multi-byte values require 8.
  /// To model a cache at the receiver, pass the training set as `cache`. It must outlive this object.
  SampleMessages(const partitions::SampleShape& shape, int classes, int64_t bits, bool has_weights = false,
                 const partitions::Split* cache = nullptr)
      : shape_(shape), bits_(static_cast<int>(bits)), label_bits_(std::bit_width(static_cast<unsigned>(classes - 1))),
        has_weights_(has_weights), cache_(cache),
        number_bits_(cache ? std::max(7, static_cast<int>(std::bit_width(static_cast<uint64_t>(cache->count - 1))))
                           : 0) {
    REQUIRE(shape.type == partitions::SampleType::u8 || bits == 8,
            "only byte samples can be quantised, but these values have {} bytes",
            partitions::element_bytes(shape.type));
    REQUIRE(bits >= 1 && bits <= 8, "samples are quantised to 1 to 8 bits, not {}", bits);
    REQUIRE(bits_per_sample() >= 8,
            "a sample of {} values at {} bits each is too short: it must fill at least one byte", shape.elements(),
            bits);
    const int last = (1 << bits_) - 1;
    for (int v = 0; v < 256; ++v)
      level_[static_cast<std::size_t>(v)] = static_cast<uint8_t>((2 * v * last + 255) / 510);
    for (int q = 0; q <= last; ++q)
      value_[static_cast<std::size_t>(q)] = static_cast<std::byte>((510 * q + last) / (2 * last));
  }

  /// Returns the size of a message of `count` samples.
  int64_t bytes(int64_t count) const { return (count * bits_per_sample() + 7) / 8; }

  /// Encodes a batch. Throws if its augmentation is still pending (--augment on a device).
  /// With a cache, `sent` has one bit per training sample, which is set once the sample has been sent.
  std::vector<std::byte> encode(const Batch& batch, std::span<int32_t> sent = {}) const {
    REQUIRE(!batch.changes,
            "cannot send {} samples before the device has augmented them: --augment requires --device host here",
            batch.count);
    // The index of a cached sample can be longer than a very small sample.
    std::vector<std::byte> message(static_cast<std::size_t>(bytes(batch.count) + batch.count * number_bits_ / 8 + 9));
    BitWriter writer(message.data());
    for (int64_t i = 0; i < batch.count; ++i) {
      if (has_weights_) writer.put(std::bit_cast<uint32_t>(batch.weights ? batch.weights[i] : 1.0f), 32);
      if (cache_) {
        const int64_t number = batch.numbers[i];
        int32_t& word = sent[static_cast<std::size_t>(number / 32)];
        const bool is_known = word >> number % 32 & 1;
        word |= static_cast<int32_t>(1u << number % 32);
        writer.put(is_known, 1);
        if (is_known) writer.put(static_cast<uint64_t>(number), number_bits_);
        if (is_known) continue;
      }
      writer.put(static_cast<uint64_t>(batch.labels[i]), label_bits_);
      put_values(batch.samples + i * shape_.bytes(), writer);
    }
    message.resize(writer.bytes());
    return message;
  }

  /// Appends a message's samples to `out`.
  void decode(std::span<const std::byte> message, Samples& out) const {
    BitReader reader(message);
    const int64_t shortest = cache_ ? (has_weights_ ? 33 : 1) + number_bits_ : bits_per_sample();
    const auto size = static_cast<std::size_t>(shape_.bytes());
    while (reader.bits_left() >= shortest) {
      if (has_weights_) out.weights.push_back(std::bit_cast<float>(static_cast<uint32_t>(reader.take(32))));
      out.values.resize(out.values.size() + size);
      std::byte* const values = out.values.data() + out.values.size() - size;
      if (cache_ && reader.take(1)) {
        const auto number = static_cast<int64_t>(reader.take(number_bits_));
        out.labels.push_back(cache_->labels[static_cast<std::size_t>(number)]);
        std::transform(cache_->sample(number, shape_), cache_->sample(number, shape_) + size, values,
                       [this](std::byte v) { return value_[level_[static_cast<std::size_t>(v)]]; });
        continue;
      }
      out.labels.push_back(static_cast<int32_t>(reader.take(label_bits_)));
      take_values(reader, values);
    }
  }

 private:
  static_assert(std::endian::native == std::endian::little);
  static constexpr int kGroup = 7;  // values converted at a time; at any bit offset, they lie within 8 bytes

  /// Appends fields of up to 56 bits. Needs 8 bytes of room after the last one.
  class BitWriter {
   public:
    explicit BitWriter(std::byte* begin) : begin_(begin), next_(begin) {}
    [[gnu::always_inline]] void put(uint64_t value, int bits) {
      pending_ |= value << count_;
      std::memcpy(next_, &pending_, 8);
      count_ += bits;
      next_ += count_ / 8;
      pending_ >>= count_ / 8 * 8;
      count_ %= 8;
    }
    std::size_t bytes() const { return static_cast<std::size_t>(next_ - begin_) + (count_ > 0); }

   private:
    std::byte *begin_, *next_;
    uint64_t pending_ = 0;  // bits that do not fill a byte yet
    unsigned count_ = 0;
  };

  /// Reads fields of up to 56 bits. After the end of the message it reads zeros.
  class BitReader {
   public:
    explicit BitReader(std::span<const std::byte> message) : message_(message) {}
    [[gnu::always_inline]] uint64_t take(int bits) {
      uint64_t word = 0;
      const std::size_t byte = position_ / 8;
      if (byte + 8 <= message_.size())
        std::memcpy(&word, message_.data() + byte, 8);
      else
        for (std::size_t i = byte; i < message_.size(); ++i)
          word |= static_cast<uint64_t>(message_[i]) << 8 * (i - byte);
      word >>= position_ % 8;
      position_ += static_cast<std::size_t>(bits);
      return word & ((uint64_t{1} << bits) - 1);
    }
    int64_t bits_left() const { return 8 * std::ssize(message_) - static_cast<int64_t>(position_); }

   private:
    std::span<const std::byte> message_;
    std::size_t position_ = 0;
  };

  // These two work on a local copy of the stream, which stays in registers: stored bytes could alias the original.
  void put_values(const std::byte* values, BitWriter& stream) const {
    BitWriter writer = stream;
    const int bits = bits_;
    const std::byte* const end = values + shape_.bytes();
    for (; end - values > kGroup; values += kGroup) {
      uint64_t group = 0;
      if (bits == 8) {
        std::memcpy(&group, values, 8);
        group = group << 8 >> 8;
      } else {
#pragma GCC unroll 7
        for (int i = kGroup - 1; i >= 0; --i) group = group << bits | level_[static_cast<std::size_t>(values[i])];
      }
      writer.put(group, kGroup * bits);
    }
    for (; values < end; ++values) writer.put(level_[static_cast<std::size_t>(*values)], bits);
    stream = writer;
  }

  void take_values(BitReader& stream, std::byte* values) const {
    BitReader reader = stream;
    const int bits = bits_;
    const uint64_t mask = (uint64_t{1} << bits) - 1;
    std::byte* const end = values + shape_.bytes();
    for (; end - values > kGroup; values += kGroup) {
      uint64_t group = reader.take(kGroup * bits);
      if (bits == 8) {
        std::memcpy(values, &group, 8);  // the next value overwrites the eighth byte
      } else {
#pragma GCC unroll 7
        for (int i = 0; i < kGroup; ++i, group >>= bits) values[i] = value_[group & mask];
      }
    }
    for (; values < end; ++values) *values = value_[reader.take(bits)];
    stream = reader;
  }

  int64_t bits_per_sample() const {
    return (has_weights_ ? 32 : 0) + (cache_ ? 1 : 0) + label_bits_ + shape_.bytes() * bits_;
  }

  partitions::SampleShape shape_;
  int bits_, label_bits_;
  bool has_weights_;
  const partitions::Split* cache_;
  int number_bits_;
  std::array<uint8_t, 256> level_{};
  std::array<std::byte, 256> value_{};
};

}  // namespace skewbench::train
