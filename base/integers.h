// Integer arithmetic on sizes. Cheap to include in .cu files.
#pragma once

#include <cstdint>
#include <initializer_list>

#ifdef __CUDACC__
#define SKEWBENCH_HOST_DEVICE __host__ __device__
#else
#define SKEWBENCH_HOST_DEVICE
#endif

namespace skewbench {

/// value / step, rounded up; value >= 0, step > 0.
constexpr int64_t ceil_div(int64_t value, int64_t step) { return (value + step - 1) / step; }

/// The smallest multiple of `step` that is >= value; value >= 0, step > 0.
constexpr int64_t round_up(int64_t value, int64_t step) { return ceil_div(value, step) * step; }

/// Product of non-negative sizes, or -1 if it overflows int64_t.
inline int64_t product(std::initializer_list<int64_t> sizes) {
  int64_t result = 1;
  for (const int64_t size : sizes)
    if (__builtin_mul_overflow(result, size, &result)) return -1;
  return result;
}

/// Divides numbers in [0, 2^31) by a fixed divisor in [1, 2^31) with one multiplication and one shift.
/// Integer division on a GPU takes about twenty instructions.
///
/// With s = ceil(log2 divisor) and multiplier = ceil(2^(31+s) / divisor) < 2^32,
///   multiplier * divisor            exceeds 2^(31+s) by e < divisor <= 2^s, so
///   number * multiplier / 2^(31+s)  exceeds the true quotient by number * e / (2^(31+s) * divisor) < 1 / divisor,
/// which never reaches the next integer.
struct Divisor {
  uint32_t value, multiplier, shift;

  SKEWBENCH_HOST_DEVICE constexpr explicit Divisor(uint32_t divisor) : value(divisor), multiplier(0), shift(31) {
    while ((uint64_t{1} << (shift - 31)) < divisor) ++shift;
    multiplier = static_cast<uint32_t>(((uint64_t{1} << shift) + divisor - 1) / divisor);
  }
  SKEWBENCH_HOST_DEVICE constexpr int quotient(int number) const {
    return static_cast<int>((static_cast<uint64_t>(static_cast<uint32_t>(number)) * multiplier) >> shift);
  }
  SKEWBENCH_HOST_DEVICE constexpr int remainder(int number, int quotient) const {
    return number - quotient * static_cast<int>(value);
  }
};

}  // namespace skewbench
