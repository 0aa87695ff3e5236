// bf16, int8 and int4: deterministic rounding of a flat vector, and weighted sums of such messages.
//
// bf16   The upper 16 bits of a float, rounded to nearest, ties to even. Every NaN becomes 0x7FC0.
// int8   Block-wise absmax quantisation with linear levels (Dettmers et al., ICLR 2022).
//        With m the largest magnitude of a block, and each operation rounded to float:
//          scale = m / 127,   code = x * (127 / m) to the nearest integer, ties to even,   decoded = code * scale
//        A block with NaN or infinity decodes to NaN. One with m < kSmallestMagnitude decodes to 0.
// int4   The same with 7 in place of 127. Of the two codes in a byte, the first has the lower bits.
//
// MESSAGE. The leading `rounded` elements are cut into slices, and each slice into blocks of up to 256 elements.
// The blocks follow each other, so the message of a vector is the concatenation of the messages of its slices.
// A block has a 32-bit word with its scale (except in bf16), and then its codes, padded with zeros to a whole word.
// All further elements follow as float32. Doubles are first rounded to float.
//
// Blocks ignore tensor boundaries, so a vector takes one launch. All implementations are bit-identical.
#pragma once

#include <cstdint>
#include <span>

#include "kernels/device/versions.h"

namespace skewbench::low_precision {

enum class NumberType { float32, bf16, int8, int4 };

SKEWBENCH_HOST_DEVICE inline int bits_per_code(NumberType type) { return 32 >> static_cast<int>(type); }

inline constexpr int kScaleBlock = 256;                 ///< elements that share a scale
inline constexpr float kSmallestMagnitude = 0x1p-119f;  ///< keeps the scale and its inverse normal numbers

/// The format of a message.
class Encoding {
 public:
  static constexpr int64_t kMaxCount = int64_t{1} << 34;

  /// The first `rounded` of `count` elements have `type`, which is not float32.
  /// `slice` is a positive multiple of 16 elements. Throws for other values.
  Encoding(NumberType type, int64_t count, int64_t rounded, int64_t slice = kMaxCount);

  NumberType type() const { return type_; }
  int64_t count() const { return count_; }
  int64_t rounded() const { return rounded_; }
  int64_t slice() const { return slice_; }
  int64_t words() const { return rounded_words_ + count_ - rounded_; }  ///< message length in 32-bit words

  /// The format of elements [begin, end), whose words start at words_before(begin). Both must be slice boundaries,
  /// or with a single slice, block boundaries. Both are clipped to count().
  Encoding part(int64_t begin, int64_t end) const;
  int64_t words_before(int64_t element) const { return part(0, element).words(); }
  /// The format of elements first, first + stride, ... as a vector of their own; first < stride.
  Encoding strided(int first, int stride) const;

  struct Block {
    NumberType type;
    int64_t begin, word;  ///< its first element, and its first word in the message
    int length;
  };
  /// The float32 elements are cut into blocks too.
  SKEWBENCH_HOST_DEVICE uint32_t blocks() const { return blocks_; }
  SKEWBENCH_HOST_DEVICE Block block(uint32_t index) const {
    if (index >= rounded_blocks_) {
      const int64_t offset = int64_t{index - rounded_blocks_} * kScaleBlock;
      return {NumberType::float32, rounded_ + offset, rounded_words_ + offset, clipped(count_ - rounded_ - offset)};
    }
    const int64_t slice_begin = index / blocks_per_slice_ * slice_;
    const int64_t slice_end = slice_begin + slice_ < rounded_ ? slice_begin + slice_ : rounded_;
    const int64_t begin = slice_begin + int64_t{index % blocks_per_slice_} * kScaleBlock;
    const uint32_t scales = type_ == NumberType::bf16 ? 0 : index;
    return {type_, begin, begin * bits_per_code(type_) / 32 + scales, clipped(slice_end - begin)};
  }

 private:
  SKEWBENCH_HOST_DEVICE static int clipped(int64_t length) {
    return length < kScaleBlock ? static_cast<int>(length) : kScaleBlock;
  }

  NumberType type_;
  int64_t count_, rounded_, slice_, rounded_words_;
  uint32_t blocks_per_slice_, rounded_blocks_, blocks_;
};

/// Returns how many elements a sequence of kernels should handle at a time. On the host, such a tile stays in the cache
/// from one kernel to the next. A device takes the whole vector, which saves launches.
inline int64_t tile_length(bool on_device) { return on_device ? Encoding::kMaxCount : 8 * kScaleBlock; }

/// Encodes x[i * stride], for i in [0, count()), into message [words()].
template <class T>
struct BasicEncode {
  Encoding encoding;
  const T* x;
  uint32_t* message;
  int64_t stride = 1;
  int64_t bytes_read() const { return 4 * encoding.count(); }
  int64_t bytes_written() const { return 4 * encoding.words(); }
};
SKEWBENCH_OPERATION(Encode, encode_versions);

template <class T>
struct WeightedMessage {
  const uint32_t* words;
  T weight;
};

/// Decodes and sums messages in one pass:
///   sum = base[i * stride];  sum = fma(weight, decoded[i], sum) for each message in order;  out[i * stride] = sum
template <class T>
struct BasicDecodeSum {
  Encoding encoding;
  std::span<const WeightedMessage<T>> messages;  ///< at least one; the list is in host memory
  const T* base;                                 ///< null for zeros; may equal `out`
  T* out;
  int64_t stride = 1;
  int64_t bytes_read() const {
    return 4 * (static_cast<int64_t>(messages.size()) * encoding.words() + (base ? encoding.count() : 0));
  }
  int64_t bytes_written() const { return 4 * encoding.count(); }
};
SKEWBENCH_OPERATION(DecodeSum, decode_sum_versions);

/// Replaces x[i * stride] by what its message decodes to. For the references of the communication schemes.
template <class T>
void round_ref(const Encoding& encoding, T* x, int64_t stride = 1);

// The arithmetic that the host and CUDA versions share.

/// Returns an integer key that sorts by magnitude, with NaN above infinity.
SKEWBENCH_HOST_DEVICE inline int32_t magnitude_order(float x) { return __builtin_bit_cast(int32_t, x) & 0x7FFFFFFF; }
inline constexpr int32_t kOrderOfInfinity = 0x7F800000;

SKEWBENCH_HOST_DEVICE inline uint32_t to_bf16(float x) {
  const uint32_t bits = __builtin_bit_cast(uint32_t, x);
  const uint32_t nearest = bits + 0x7FFF + (bits >> 16 & 1);
  return (x == x ? nearest : 0x7FC00000) >> 16;
}
/// Reads the lower 16 bits.
SKEWBENCH_HOST_DEVICE inline float from_bf16(uint32_t code) { return __builtin_bit_cast(float, code << 16); }

struct BlockScale {
  uint32_t word;  ///< the bits of the scale
  float inverse;  ///< 0 if all codes are 0
};
SKEWBENCH_HOST_DEVICE inline BlockScale block_scale(NumberType type, int32_t largest_order) {
  if (largest_order >= kOrderOfInfinity) return {0x7FC00000, 0};
  const float largest = __builtin_bit_cast(float, largest_order);
  if (largest < kSmallestMagnitude) return {0, 0};
  const float max_code = type == NumberType::int8 ? 127 : 7;
  return {__builtin_bit_cast(uint32_t, largest / max_code), max_code / largest};
}

/// Adding 1.5 * 2^23 rounds to an integer, and leaves its two's complement in the lowest bits.
SKEWBENCH_HOST_DEVICE inline uint32_t to_int8(float x, float inverse) {
  return __builtin_bit_cast(uint32_t, x* inverse + 0x1.8p23f) & 0xFF;
}

/// Joins two results of to_int8(), each from -7 to 7, in one byte.
SKEWBENCH_HOST_DEVICE inline uint8_t pack_int4(uint32_t first, uint32_t second) {
  return static_cast<uint8_t>((first & 0xF) | second << 4);
}
/// Reads the lower 4 bits.
SKEWBENCH_HOST_DEVICE inline int8_t from_int4(uint32_t code) { return static_cast<int8_t>(((code & 0xF) ^ 8) - 8); }

}  // namespace skewbench::low_precision
