#include <algorithm>
#include <array>
#include <cmath>
#include <numeric>

#include "kernels/low_rank/low_rank.h"

namespace skewbench::low_rank {
namespace {

template <class T>
double dot(const T* a, const T* b, int64_t length) {
  std::array<double, kBlock> sums{};
  for (int64_t i = 0; i < length; ++i) sums[static_cast<std::size_t>(i % kBlock)] += static_cast<double>(a[i]) * b[i];
  return std::accumulate(sums.begin(), sums.end(), 0.0);
}

/// Makes vector k a unit vector, orthogonal to the earlier ones. Returns false, and zeroes it, if it is dependent.
template <class T>
bool orthonormalise_one(T* vectors, int64_t k, int64_t length) {
  T* const v = vectors + k * length;
  const double before = dot(v, v, length);
  for (int pass = 0; pass < 2; ++pass)
    for (const T* earlier = vectors; earlier != v; earlier += length) {
      const double projection = dot(earlier, v, length);
      for (int64_t i = 0; i < length; ++i) v[i] = static_cast<T>(v[i] - projection * earlier[i]);
    }
  const double residual = dot(v, v, length), norm = std::sqrt(residual);
  const bool is_dependent = before == 0 || residual < kDependent<T> * before;
  for (int64_t i = 0; i < length; ++i) v[i] = is_dependent ? 0 : static_cast<T>(v[i] / norm);
  return !is_dependent;
}

}  // namespace

template <class T>
void run_ref(const BasicProduct<T>& arguments) {
  const auto [rows, terms, columns, a, b, out] = arguments;
  for (int64_t i = 0; i < rows; ++i)
    for (int64_t j = 0; j < columns; ++j) {
      T sum = 0;
      for (int64_t k = 0; k < terms; ++k)
        sum = std::fma(a.data[i * a.row_stride + k * a.column_stride], b.data[k * b.row_stride + j * b.column_stride],
                       sum);
      out[i * columns + j] = sum;
    }
}

template <class T>
void run_ref(const BasicOrthonormalise<T>& arguments) {
  const auto [count, length, vectors, fallbacks] = arguments;
  for (int64_t k = 0; k < count; ++k) {
    if (orthonormalise_one(vectors, k, length) || !fallbacks) continue;
    std::copy_n(fallbacks + k * length, length, vectors + k * length);
    orthonormalise_one(vectors, k, length);
  }
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicProduct);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicOrthonormalise);

}  // namespace skewbench::low_rank
