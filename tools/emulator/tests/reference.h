// An independent reference for PTX instructions. Unlike the emulator, it works bit by bit as in the PTX ISA,
// and uses the CPU's rounding modes.
#pragma once

#include <algorithm>
#include <cfenv>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <limits>
#include <string_view>
#include <type_traits>

namespace skewbench::cuda_on_cpu {

/// The register contents of an operand or result.
using Bits = uint64_t;

template <class T>
T from_bits(Bits bits) {
  T value;
  std::memcpy(&value, &bits, sizeof value);
  return value;
}

/// A result narrower than 16 bits is extended to a 16-bit register.
template <class T>
Bits to_bits(T value) {
  Bits bits = 0;
  if constexpr (sizeof(T) == 1) {
    const auto wide = static_cast<int16_t>(value);
    std::memcpy(&bits, &wide, sizeof wide);
  } else {
    std::memcpy(&bits, &value, sizeof value);
  }
  return bits;
}

namespace reference {

using u8 = uint8_t;
using u16 = uint16_t;
using u32 = uint32_t;
using u64 = uint64_t;
using s8 = int8_t;
using s16 = int16_t;
using s32 = int32_t;
using s64 = int64_t;
using b8 = u8;
using b16 = u16;
using b32 = u32;
using b64 = u64;
using f32 = float;
using f64 = double;
using u128 = unsigned __int128;
using s128 = __int128;

// --- integers and bits -----------------------------------------------------------------------------------------------

inline int bits_in(u64 value, int from, int to) {
  int count = 0;
  for (int i = from; i < to; ++i) count += value >> i & 1;
  return count;
}

/// Returns -1 if no bit is set.
inline s64 last_bit(u64 value) {
  for (int i = 63; i >= 0; --i)
    if ((value >> i & 1) != 0) return i;
  return -1;
}

inline u64 reversed(u64 value, int width) {
  u64 result = 0;
  for (int i = 0; i < width; ++i) result |= (value >> i & 1) << (width - 1 - i);
  return result;
}

/// bfe, following the PTX ISA's pseudocode
template <class T>
T field(T a, u32 b, u32 c) {
  const int msb = 8 * sizeof(T) - 1, pos = b & 0xff, len = c & 0xff;
  const u64 bits = static_cast<std::make_unsigned_t<T>>(a);
  const bool sbit = !std::is_signed_v<T> || len == 0 ? false : (bits >> std::min(pos + len - 1, msb) & 1) != 0;
  u64 d = 0;
  for (int i = 0; i <= msb; ++i) d |= u64{i < len && pos + i <= msb ? (bits >> (pos + i) & 1) != 0 : sbit} << i;
  return static_cast<T>(d);
}

/// bfi, following the PTX ISA's pseudocode: inserts field a into b
template <class T>
T inserted(T a, T b, u32 c, u32 d) {
  const u32 msb = 8 * sizeof(T) - 1, pos = c & 0xff, len = d & 0xff;
  for (u32 i = 0; i < len && pos + i <= msb; ++i)
    b = static_cast<T>((b & ~(u64{1} << (pos + i))) | (u64{a >> i & 1} << (pos + i)));
  return b;
}

inline u32 permuted(u32 a, u32 b, u32 c) {
  u8 bytes[8], result[4];
  std::memcpy(bytes, &a, 4);
  std::memcpy(bytes + 4, &b, 4);
  for (int i = 0; i < 4; ++i) {
    const int control = static_cast<int>(c >> 4 * i) & 15, byte = bytes[control % 8];
    result[i] = static_cast<u8>(control < 8 ? byte : byte > 127 ? 255 : 0);
  }
  u32 d;
  std::memcpy(&d, result, 4);
  return d;
}

inline u32 looked_up(u32 a, u32 b, u32 c, u32 table) {
  u32 result = 0;
  for (int i = 0; i < 32; ++i) result |= (table >> ((a >> i & 1) * 4 + (b >> i & 1) * 2 + (c >> i & 1)) & 1) << i;
  return result;
}

template <class D, class S>
D low_bits(S a) {
  return static_cast<D>(static_cast<u64>(a));
}

template <class D, class S>
D clamped_to(S a) {
  const s128 low = std::numeric_limits<D>::min(), high = std::numeric_limits<D>::max();
  return static_cast<D>(std::clamp(s128{a}, low, high));
}

// --- floats ----------------------------------------------------------------------------------------------------------

inline u32 pattern(f32 x) {
  u32 bits;
  std::memcpy(&bits, &x, 4);
  return bits;
}

inline f32 real_of(u32 bits) {
  f32 x;
  std::memcpy(&x, &bits, 4);
  return x;
}

inline f32 flushed(f32 x) { return std::fpclassify(x) == FP_SUBNORMAL ? std::copysign(0.0f, x) : x; }

template <class T>
T saturated(T x) {
  return !(x > 0) ? T(0) : x > 1 ? T(1) : x;
}

/// Hides a value from the optimiser, so computations on it are neither folded nor moved.
template <class T>
T at_run_time(T x) {
  volatile T hidden = x;
  return hidden;
}

/// Calls compute() with the CPU's rounding mode set to `mode`.
template <class Compute>
f32 rounded(int mode, Compute compute) {
  std::fesetround(mode);
  const f32 result = at_run_time(compute());
  std::fesetround(FE_TONEAREST);
  return result;
}

/// Returns the minimum, ignoring a single NaN. -0 is less than +0.
template <class T>
T smaller(T a, T b) {
  if (a != a) return b;
  if (b != b) return a;
  if (a == 0 && b == 0) return 1 / a < 0 ? a : b;
  return b < a ? b : a;
}

/// cvt to an integer, including saturation and NaN handling.
template <class D>
D integer_of(f64 x, std::string_view source) {
  if (std::isnan(x)) {
    const bool zero = source != "f64" && sizeof(D) < 8;
    return zero ? D(0) : static_cast<D>(u64{1} << (8 * sizeof(D) - 1));
  }
  if (x <= static_cast<f64>(std::numeric_limits<D>::min())) return std::numeric_limits<D>::min();
  if (x >= std::ldexp(1.0, std::numeric_limits<D>::digits)) return std::numeric_limits<D>::max();
  return static_cast<D>(x);
}

}  // namespace reference
}  // namespace skewbench::cuda_on_cpu
