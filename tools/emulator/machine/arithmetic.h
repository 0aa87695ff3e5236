// Semantics of the PTX instructions that have no equivalent C++ operator (PTX ISA 9.0, chapter 9.7).
//
// Every translated file includes this header, so it keeps its own includes to a minimum.
#pragma once

#include <cstdint>

namespace skewbench::cuda_on_cpu {

template <class To, class From>
inline To bits(From value) {
  static_assert(sizeof(To) == sizeof(From));
  To result;
  __builtin_memcpy(&result, &value, sizeof result);
  return result;
}

template <class T>
inline constexpr unsigned kBits = 8 * sizeof(T);
template <class T>
inline constexpr bool kSigned = T(-1) < T(0);

template <unsigned bytes>
struct Integers;
template <>
struct Integers<1> {
  using unsigned_type = uint8_t;
  using signed_type = int8_t;
};
template <>
struct Integers<2> {
  using unsigned_type = uint16_t;
  using signed_type = int16_t;
};
template <>
struct Integers<4> {
  using unsigned_type = uint32_t;
  using signed_type = int32_t;
};
template <>
struct Integers<8> {
  using unsigned_type = uint64_t;
  using signed_type = int64_t;
};
template <class T>
using Unsigned = typename Integers<sizeof(T)>::unsigned_type;

// --- integers --------------------------------------------------------------------------------------------------------

inline int32_t clamped(int64_t value) {
  return value < INT32_MIN ? INT32_MIN : value > INT32_MAX ? INT32_MAX : int32_t(value);
}

/// Returns the low half of an unsigned product, with wraparound.
/// Plain 16-bit operands would be promoted to int and overflow.
template <class T>
inline T product(T a, T b) {
  if constexpr (sizeof(T) < 4) return T(uint32_t(a) * uint32_t(b));
  return T(a * b);
}

template <class T>
inline T product_high(T a, T b) {
  if constexpr (sizeof(T) < 8) return T((int64_t(a) * int64_t(b)) >> kBits<T>);
  if constexpr (kSigned<T>) return T((__int128(a) * b) >> 64);
  return T(static_cast<unsigned __int128>(a) * b >> 64);
}
template <>
inline uint32_t product_high(uint32_t a, uint32_t b) {
  return uint32_t(uint64_t(a) * b >> 32);
}

inline uint32_t wide_product(uint16_t a, uint16_t b) { return uint32_t(a) * b; }
inline uint32_t wide_product(int16_t a, int16_t b) { return uint32_t(int32_t(a) * b); }
inline uint64_t wide_product(uint32_t a, uint32_t b) { return uint64_t(a) * b; }
inline uint64_t wide_product(int32_t a, int32_t b) { return uint64_t(int64_t(a) * b); }

/// Returns |a - b|, which always fits the unsigned type.
template <class T>
inline Unsigned<T> distance(T a, T b) {
  return a < b ? Unsigned<T>(Unsigned<T>(b) - Unsigned<T>(a)) : Unsigned<T>(Unsigned<T>(a) - Unsigned<T>(b));
}

/// Matches GPUs: division by zero gives all ones, and the smallest integer divided by -1 wraps around.
template <class T>
inline T quotient(T a, T b) {
  if (b == 0) return T(-1);
  if (kSigned<T> && b == T(-1)) return T(Unsigned<T>(0) - Unsigned<T>(a));
  return T(a / b);
}

template <class T>
inline T remainder(T a, T b) {
  if (b == 0) return a;
  if (kSigned<T> && b == T(-1)) return 0;
  return T(a % b);
}

template <class T>
inline T add_with_carry(T a, T b, uint32_t in, uint32_t& out) {
  T sum;
  const bool first = __builtin_add_overflow(a, b, &sum), second = __builtin_add_overflow(sum, T(in), &sum);
  out = first || second;
  return sum;
}

template <class T>
inline T subtract_with_borrow(T a, T b, uint32_t in, uint32_t& out) {
  T difference;
  const bool first = __builtin_sub_overflow(a, b, &difference),
             second = __builtin_sub_overflow(difference, T(in), &difference);
  out = first || second;
  return difference;
}

// --- bits ------------------------------------------------------------------------------------------------------------

/// A shift by the width or more shifts out all bits.
template <class T>
inline T shifted_left(T value, uint32_t by) {
  return by < kBits<T> ? T(value << by) : T(0);
}

template <class T>
inline T shifted_right(T value, uint32_t by) {
  if (by < kBits<T>) return T(value >> by);
  return value < 0 ? T(-1) : T(0);
}

inline uint64_t joined(uint32_t high, uint32_t low) { return uint64_t(high) << 32 | low; }
inline uint32_t shift_wrap(uint32_t by) { return by & 31; }
inline uint32_t shift_clamp(uint32_t by) { return by < 32 ? by : 32; }

template <class T>
inline uint32_t leading_zeros(T value) {
  return value == 0 ? kBits<T> : uint32_t(__builtin_clzll(value)) - (64 - kBits<T>);
}

/// Returns the position of the highest bit that differs from the sign, or all ones if there is none.
template <class T>
inline uint32_t highest_bit(T value) {
  const auto magnitude = Unsigned<T>(value < 0 ? ~value : value);
  return magnitude == 0 ? ~0u : kBits<T> - 1 - leading_zeros(magnitude);
}

template <class T>
inline uint32_t shift_to_highest_bit(T value) {
  const uint32_t bit = highest_bit(value);
  return bit == ~0u ? bit : kBits<T> - 1 - bit;
}

inline uint32_t reversed(uint32_t value) {
  value = (value >> 1 & 0x55555555u) | (value & 0x55555555u) << 1;
  value = (value >> 2 & 0x33333333u) | (value & 0x33333333u) << 2;
  value = (value >> 4 & 0x0f0f0f0fu) | (value & 0x0f0f0f0fu) << 4;
  return __builtin_bswap32(value);
}
inline uint64_t reversed(uint64_t value) { return joined(reversed(uint32_t(value)), reversed(uint32_t(value >> 32))); }

/// Uses only the low 8 bits of position and length. Bits beyond the value are filled with its sign.
template <class T>
inline T extract_field(T value, uint32_t position, uint32_t length) {
  position &= 0xff;
  length &= 0xff;
  if (length == 0) return 0;
  const uint32_t last = position + length - 1 < kBits<T> ? position + length - 1 : kBits<T> - 1;
  const bool sign = kSigned<T> && (Unsigned<T>(value) >> last & 1) != 0;
  if (position >= kBits<T>) return sign ? T(-1) : T(0);
  const auto field = Unsigned<T>(Unsigned<T>(value) << (kBits<T> - 1 - last));  // drops the bits above the field
  const uint32_t down = position + (kBits<T> - 1 - last);
  return sign ? T(T(field) >> down) : T(field >> down);
}

template <class T>
inline T insert_field(T field, T into, uint32_t position, uint32_t length) {
  position &= 0xff;
  length &= 0xff;
  if (length == 0 || position >= kBits<T>) return into;
  const T ones = length < kBits<T> ? T((T(1) << length) - 1) : T(-1), mask = T(ones << position);
  return T((into & ~mask) | (T(field << position) & mask));
}

/// prmt: each nibble of `selector` selects a byte of `bytes`.
/// If the nibble's high bit is set, that byte's sign is replicated.
inline uint32_t permute_bytes(uint64_t bytes, uint32_t selector) {
  uint32_t result = 0;
  for (int i = 0; i < 4; ++i) {
    const uint32_t nibble = selector >> (4 * i) & 15;
    auto byte = uint8_t(bytes >> (8 * (nibble & 7)));
    if ((nibble & 8) != 0) byte = (byte & 0x80) != 0 ? 0xff : 0;
    result |= uint32_t(byte) << (8 * i);
  }
  return result;
}

/// lop3: bit (4a + 2b + c) of `table` is the result for bits a, b, c.
inline uint32_t ternary_logic(uint32_t a, uint32_t b, uint32_t c, uint32_t table) {
  uint32_t result = 0;
  for (uint32_t row = 0; row < 8; ++row)
    if ((table >> row & 1) != 0)
      result |= ((row & 4) != 0 ? a : ~a) & ((row & 2) != 0 ? b : ~b) & ((row & 1) != 0 ? c : ~c);
  return result;
}

}  // namespace skewbench::cuda_on_cpu
