// Semantics of PTX instructions on f16, bf16 and their pairs. Values are bit patterns:
// uint16_t, or uint32_t for a pair.
//
// Every operation is exact (or rounded to odd) in double and then rounded once.
#pragma once

#include "kernels/cuda_on_cpu/machine/convert.h"

namespace skewbench::cuda_on_cpu {

/// IEEE 754 binary16, without the type _Float16, which g++ 11 lacks.
struct F16 {
  static float value(uint16_t pattern) {
    const uint32_t exponent = pattern >> 10 & 31, fraction = pattern & 0x3ff;
    uint32_t magnitude = (exponent + 127 - 15) << 23 | fraction << 13;
    if (exponent == 0) magnitude = bits<uint32_t>(float(fraction) * 0x1p-24f);
    if (exponent == 31) magnitude |= fraction == 0 ? 0x7f800000 : 0x7fc00000;  // infinity, or a quiet NaN
    return bits<float>(uint32_t(pattern & 0x8000) << 16 | magnitude);
  }
  static uint16_t nearest(double x) {
    if (is_nan(x)) return 0x7fff;
    const int sign = __builtin_signbit(x) ? 0x8000 : 0;
    const double magnitude = __builtin_fabs(x);
    if (magnitude >= 0x1p16) return uint16_t(sign | 0x7c00);
    const int exponent = magnitude < 0x1p-14 ? -14 : __builtin_ilogb(magnitude);
    const int significand = int(__builtin_rint(__builtin_ldexp(magnitude, 10 - exponent)));
    return uint16_t(sign | (((exponent + 14) << 10) + significand));  // its leading bit carries into the exponent
  }
  static constexpr uint16_t kOne = 0x3c00;
};

struct Bf16 {
  static float value(uint16_t pattern) { return bits<float>(uint32_t(pattern) << 16); }
  static uint16_t nearest(double x) {
    if (is_nan(x)) return 0x7fff;
    const auto truncated = to_float<Rounding::rz>(x);
    auto pattern = bits<uint32_t>(truncated);
    if (double(truncated) != x && !(x - x != 0)) pattern |= 1;  // to odd
    return uint16_t((pattern + 0x7fff + (pattern >> 16 & 1)) >> 16);
  }
  static constexpr uint16_t kOne = 0x3f80;
};

/// Rounds to the nearest f16, then steps to its neighbour if that was the wrong direction.
template <Rounding rounding>
inline uint16_t to_f16(double x) {
  const uint16_t nearest = F16::nearest(x);
  const double back = F16::value(nearest);
  const bool away = __builtin_fabs(back) > __builtin_fabs(x);
  const bool wrong = rounding == Rounding::rz   ? away
                     : rounding == Rounding::rm ? back > x
                     : rounding == Rounding::rp ? back < x
                                                : false;
  if (!wrong) return nearest;
  // From zero to the smallest subnormal.
  if ((nearest & 0x7fff) == 0) return rounding == Rounding::rm ? 0x8001 : 0x0001;
  return uint16_t(away ? nearest - 1 : nearest + 1);
}

inline uint16_t truncated_bf16(float x) { return is_nan(x) ? 0x7fff : uint16_t(bits<uint32_t>(x) >> 16); }

/// cvt.rna.tf32: 10 bits of mantissa, halfway cases away from zero; the bits below stay zero.
inline uint32_t to_tf32(float x) {
  const auto pattern = bits<uint32_t>(x);
  if (is_nan(x)) return 0x7fffffffu;
  return x - x != 0 ? pattern : (pattern + 0x1000u) & ~0x1fffu;
}

inline uint32_t pack_halves(uint16_t high, uint16_t low) { return uint32_t(high) << 16 | low; }

template <class F>
inline uint16_t half_saturated(uint16_t x) {
  const float value = F::value(x);
  return value > 0 ? (value < 1 ? x : F::kOne) : 0;
}

template <class F>
inline uint16_t half_sum(uint16_t a, uint16_t b) {
  return F::nearest(sum_to_odd(F::value(a), F::value(b)));
}
template <class F>
inline uint16_t half_product(uint16_t a, uint16_t b) {
  return F::nearest(double(F::value(a)) * double(F::value(b)));
}
template <class F>
inline uint16_t half_fma(uint16_t a, uint16_t b, uint16_t c) {
  return F::nearest(sum_to_odd(double(F::value(a)) * double(F::value(b)), F::value(c)));
}
template <class F>
inline uint16_t half_minimum(uint16_t a, uint16_t b) {
  return F::nearest(double(minimum(F::value(a), F::value(b))));
}
template <class F>
inline uint16_t half_maximum(uint16_t a, uint16_t b) {
  return F::nearest(double(maximum(F::value(a), F::value(b))));
}
template <class F>
inline uint16_t half_minimum_or_nan(uint16_t a, uint16_t b) {
  return F::nearest(double(minimum_or_nan(F::value(a), F::value(b))));
}
template <class F>
inline uint16_t half_maximum_or_nan(uint16_t a, uint16_t b) {
  return F::nearest(double(maximum_or_nan(F::value(a), F::value(b))));
}
template <class F>
inline uint16_t half_exp2(uint16_t x) {
  return F::nearest(__builtin_exp2(double(F::value(x))));
}
template <class F>
inline uint16_t half_tanh(uint16_t x) {
  return F::nearest(__builtin_tanh(double(F::value(x))));
}

// The same operations on pairs.
#define ON_PAIRS(operation)                                                            \
  template <class F, class... Pairs>                                                   \
  inline uint32_t operation(uint32_t first, Pairs... others) {                         \
    return pack_halves(operation<F>(uint16_t(first >> 16), uint16_t(others >> 16)...), \
                       operation<F>(uint16_t(first), uint16_t(others)...));            \
  }
// clang-format off
ON_PAIRS(half_saturated) ON_PAIRS(half_exp2) ON_PAIRS(half_tanh)
ON_PAIRS(half_sum) ON_PAIRS(half_product) ON_PAIRS(half_fma)
ON_PAIRS(half_minimum) ON_PAIRS(half_maximum) ON_PAIRS(half_minimum_or_nan) ON_PAIRS(half_maximum_or_nan)
// clang-format on
#undef ON_PAIRS

}  // namespace skewbench::cuda_on_cpu
