// Works block by block, so each vector passes through memory once. The compiler vectorises all loops over a block.
#include <algorithm>
#include <bit>
#include <cmath>
#include <cstring>
#include <type_traits>

#include "base/error.h"
#include "kernels/base/prefetch.h"
#include "kernels/quantize/low_precision.h"

#if defined __AVX512F__ && !defined __clang__
#pragma GCC target("prefer-vector-width=512")  // GCC would use half of each register
#endif

namespace skewbench::low_precision {
namespace {

using Bf16Code [[gnu::may_alias]] = uint16_t;

/// As a `Length`, it lets the compiler unroll the loops of a whole block.
using WholeBlock = std::integral_constant<int, kScaleBlock>;

/// Returns `length` consecutive values: x itself, or a copy in `buffer`.
const float* contiguous(const float* x, int64_t stride, int length, float* __restrict buffer) {
  if (stride == 1) return x;
  if (stride == 2) {  // double trees; a constant stride vectorises
    for (int i = 0; i < length; ++i) buffer[i] = x[2 * i];
  } else {
    for (int i = 0; i < length; ++i) buffer[i] = x[stride * i];
  }
  return buffer;
}

template <class Length>
void encode_bf16(const float* x, Length length, uint32_t* words) {
  words[(length - 1) / 2] = 0;  // padding
  Bf16Code* const codes = reinterpret_cast<Bf16Code*>(words);
#pragma omp simd
  for (int i = 0; i < int{length}; ++i) codes[i] = static_cast<uint16_t>(to_bf16(x[i]));
}

/// Writes a byte for each element, and returns the word of the scale.
template <class Length>
uint32_t round_to_integers(NumberType type, const float* x, Length length, uint8_t* codes) {
  int32_t largest = 0;
  for (int i = 0; i < length; ++i) largest = std::max(largest, magnitude_order(x[i]));
  const BlockScale scale = block_scale(type, largest);
  if (scale.inverse == 0) {
    std::fill_n(codes, int{length}, 0);
    return scale.word;
  }
#pragma omp simd
  for (int i = 0; i < int{length}; ++i) codes[i] = static_cast<uint8_t>(to_int8(x[i], scale.inverse));
  return scale.word;
}

template <class Length>
void encode_int8(const float* x, Length length, uint32_t* words) {
  words[1 + (length - 1) / 4] = 0;  // padding
  words[0] = round_to_integers(NumberType::int8, x, length, reinterpret_cast<uint8_t*>(words + 1));
}

template <class Length>
void encode_int4(const float* x, Length length, uint32_t* words) {
  alignas(64) uint8_t codes[kScaleBlock];
  const int padded_length = (length + 7) / 8 * 8;
  std::fill(codes + length, codes + padded_length, 0);
  words[0] = round_to_integers(NumberType::int4, x, length, codes);
  uint8_t* const pairs = reinterpret_cast<uint8_t*>(words + 1);
  for (int i = 0; i < padded_length / 2; ++i) pairs[i] = pack_int4(codes[2 * i], codes[2 * i + 1]);
}

template <class Length>
void process_block(const Encode& a, const Encoding::Block& block, Length length) {
  alignas(64) float buffer[kScaleBlock];
  const float* const x = contiguous(a.x + block.begin * a.stride, a.stride, length, buffer);
  uint32_t* const words = a.message + block.word;
  if (block.type == NumberType::int8)
    encode_int8(x, length, words);
  else if (block.type == NumberType::int4)
    encode_int4(x, length, words);
  else if (block.type == NumberType::bf16)
    encode_bf16(x, length, words);
  else
    std::memcpy(words, x, sizeof(float) * length);
}

/// Gives each code a byte of its own. Returns `codes`.
template <class Length>
const int8_t* unpack_int4(const uint32_t* words, Length length, int8_t* __restrict codes) {
  const uint8_t* const pairs = reinterpret_cast<const uint8_t*>(words);
  for (int i = 0; i < (length + 1) / 2; ++i) {
    codes[2 * i] = from_int4(pairs[i]);
    codes[2 * i + 1] = from_int4(pairs[i] >> 4);
  }
  return codes;
}

/// out = base + weight * the decoded block. `out` may equal `base`.
template <class Length>
void add_decoded(NumberType type, const uint32_t* words, float weight, Length length, const float* base, float* out) {
  const auto add = [=](auto decoded) {
#pragma omp simd
    for (int i = 0; i < int{length}; ++i) out[i] = std::fma(weight, decoded(i), base[i]);
  };
  if (type == NumberType::int8 || type == NumberType::int4) {
    alignas(64) int8_t unpacked[kScaleBlock];
    const int8_t* const codes = type == NumberType::int4 ? unpack_int4(words + 1, length, unpacked)
                                                         : reinterpret_cast<const int8_t*>(words + 1);
    const float scale = std::bit_cast<float>(words[0]);
    add([=](int i) { return codes[i] * scale; });
  } else if (type == NumberType::bf16) {
    add([=](int i) { return from_bf16(reinterpret_cast<const Bf16Code*>(words)[i]); });
  } else {
    add([=](int i) { return std::bit_cast<float>(words[i]); });
  }
}

template <class Length>
void process_block(const DecodeSum& a, const Encoding::Block& block, Length length) {
  alignas(64) static constexpr float kZeros[kScaleBlock] = {};
  alignas(64) float buffer[kScaleBlock];
  float* const out = a.out + block.begin * a.stride;
  float* const sum = a.stride == 1 ? out : buffer;
  const float* so_far = a.base ? contiguous(a.base + block.begin * a.stride, a.stride, length, buffer) : kZeros;
  constexpr int kFloatsPerLine = 16;
  for (int i = 0; a.base == a.out && i < length; i += kFloatsPerLine)  // an update in place goes on with the next tile
    prefetch(out + i, sizeof(float) * tile_length(/*on_device=*/false));
  for (const auto& [words, weight] : a.messages) {
    add_decoded(block.type, words + block.word, weight, length, so_far, sum);
    so_far = sum;
  }
  if (a.stride == 1) return;
  for (int i = 0; i < length; ++i) out[i * a.stride] = so_far[i];
}

template <class Arguments>
void process_blocks(const Arguments& a) {
  for (uint32_t index = 0; index < a.encoding.blocks(); ++index) {
    const Encoding::Block block = a.encoding.block(index);
    if (block.length == kScaleBlock)
      process_block(a, block, WholeBlock());
    else
      process_block(a, block, block.length);
  }
}

}  // namespace

Encoding::Encoding(NumberType type, int64_t count, int64_t rounded, int64_t slice)
    : type_(type), count_(count), rounded_(rounded), slice_(slice) {
  REQUIRE(type != NumberType::float32, "a low-precision message needs bf16, int8 or int4, not float32");
  REQUIRE(0 <= rounded && rounded <= count && count <= kMaxCount,
          "cannot round {} of {} elements; a message has at most {}", rounded, count, kMaxCount);
  REQUIRE(slice > 0 && slice % 16 == 0 && slice <= kMaxCount,
          "a slice of {} elements must be a multiple of 16, from 16 to {}", slice, kMaxCount);
  blocks_per_slice_ = static_cast<uint32_t>(ceil_div(slice, kScaleBlock));
  rounded_blocks_ = static_cast<uint32_t>(rounded / slice * blocks_per_slice_ + ceil_div(rounded % slice, kScaleBlock));
  blocks_ = rounded_blocks_ + static_cast<uint32_t>(ceil_div(count - rounded, kScaleBlock));
  rounded_words_ = ceil_div(rounded * bits_per_code(type), 32) + (type == NumberType::bf16 ? 0 : rounded_blocks_);
}

Encoding Encoding::part(int64_t begin, int64_t end) const {
  begin = std::min(begin, count_);
  end = std::min(end, count_);
  return {type_, end - begin, std::clamp(rounded_, begin, end) - begin, slice_};
}

Encoding Encoding::strided(int first, int stride) const {
  const auto below = [&](int64_t end) { return (end - first + stride - 1) / stride; };
  return {type_, below(count_), below(rounded_)};
}

void run_host(const Encode& a) { process_blocks(a); }
void run_host(const DecodeSum& a) { process_blocks(a); }

}  // namespace skewbench::low_precision
