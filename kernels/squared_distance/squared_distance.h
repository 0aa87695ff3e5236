// Squared Euclidean distance in double: *out = sum over i of (double(a[i]) - double(b[i]))^2.
#pragma once

#include "kernels/device/versions.h"

namespace skewbench::squared_distance {

inline constexpr int kBlock = 256;  ///< threads
/// Terms per thread until the grid is full. They amortise the ten shuffles of the reduction.
inline constexpr int64_t kTerms = 8;

/// The result is 0 only for equal vectors, and non-finite if any element is. The host runs the reference,
/// which sums by ascending i. The CUDA version sums in another order, which depends only on `count`.
template <class T>
struct BasicDistance {
  int64_t count;
  const T* a;   ///< [count]
  const T* b;   ///< [count]; may alias a
  double* out;  ///< one number
  unsigned blocks() const { return device::grid_stride_blocks(ceil_div(count, kTerms), kBlock); }
  int64_t bytes_read() const { return 8 * count; }
  int64_t bytes_written() const { return 8; }
};
SKEWBENCH_OPERATION(Distance, distance_versions);

}  // namespace skewbench::squared_distance
