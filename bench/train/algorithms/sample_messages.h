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
#include "kernels/base/aligned.h"
#include "partitions/datasets/dataset.h"

namespace skewbench::train {

/// Owns the samples of one or more messages.
struct Samples {
  AlignedVector<std::byte> values{};  ///< [count, bytes of a sample]
  std::vector<int32_t> labels{};      ///< [count]
  std::vector<float> weights{};       ///< [count], or empty: all 1
  std::vector<int64_t> numbers{};     ///< [count] indices into the training set, or empty if unknown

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
    std::vector<std::byte> message;
    message.reserve(static_cast<std::size_t>(bytes(batch.count)) + 8);
    uint64_t pending_bits = 0;  // bits that do not fill a byte yet
    int count = 0;
    const auto put = [&](uint64_t value, int bits) {
      pending_bits |= value << count;
      for (count += bits; count >= 8; count -= 8, pending_bits >>= 8)
        message.push_back(static_cast<std::byte>(pending_bits));
    };
    for (int64_t i = 0; i < batch.count; ++i) {
      if (has_weights_) put(std::bit_cast<uint32_t>(batch.weights ? batch.weights[i] : 1.0f), 32);
      if (cache_) {
        const int64_t number = batch.numbers[i];
        int32_t& word = sent[static_cast<std::size_t>(number / 32)];
        const bool is_known = word >> number % 32 & 1;
        word |= static_cast<int32_t>(1u << number % 32);
        put(is_known, 1);
        if (is_known) put(static_cast<uint64_t>(number), number_bits_);
        if (is_known) continue;
      }
      put(static_cast<uint64_t>(batch.labels[i]), label_bits_);
      for (const std::byte v : std::span(batch.samples + i * shape_.bytes(), static_cast<std::size_t>(shape_.bytes())))
        put(level_[static_cast<std::size_t>(v)], bits_);
    }
    if (count > 0) message.push_back(static_cast<std::byte>(pending_bits));
    return message;
  }

  /// Appends a message's samples to `out`.
  void decode(std::span<const std::byte> message, Samples& out) const {
    uint64_t pending_bits = 0;
    int count = 0;
    const std::byte* next = message.data();
    const auto take = [&](int bits) {
      for (; count < bits; count += 8) pending_bits |= static_cast<uint64_t>(*next++) << count;
      const uint64_t value = pending_bits & ((uint64_t{1} << bits) - 1);
      pending_bits >>= bits;
      count -= bits;
      return value;
    };
    const int64_t shortest = cache_ ? (has_weights_ ? 33 : 1) + number_bits_ : bits_per_sample();
    while (8 * (message.data() + message.size() - next) + count >= shortest) {
      if (has_weights_) out.weights.push_back(std::bit_cast<float>(static_cast<uint32_t>(take(32))));
      if (cache_ && take(1)) {
        const auto number = static_cast<int64_t>(take(number_bits_));
        out.labels.push_back(cache_->labels[static_cast<std::size_t>(number)]);
        for (const std::byte v : std::span(cache_->sample(number, shape_), static_cast<std::size_t>(shape_.bytes())))
          out.values.push_back(value_[level_[static_cast<std::size_t>(v)]]);
        continue;
      }
      out.labels.push_back(static_cast<int32_t>(take(label_bits_)));
      for (int64_t e = 0; e < shape_.bytes(); ++e) out.values.push_back(value_[take(bits_)]);
    }
  }

 private:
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
