// The two operations of a power iteration: a matrix product in which one extent is the small rank, and Gram-Schmidt.
// This header fixes the order of all sums, so all versions are bit-identical, unlike those of kernels/linear.
#pragma once

#include "kernels/device/versions.h"

namespace skewbench::low_rank {

inline constexpr int kBlock = 256;  ///< threads, and partial sums of a dot product

/// A matrix whose element (i, j) is data[i * row_stride + j * column_stride].
template <class T>
struct Strided {
  const T* data;
  int64_t row_stride, column_stride;
  Strided transposed() const { return {data, column_stride, row_stride}; }
};

/// Views a dense row-major matrix.
template <class T>
Strided<T> row_major(const T* data, int64_t columns) {
  return {data, columns, 1};
}

/// out = a * b. Each sum starts at 0, and takes sum = fma(a[i,k], b[k,j], sum) by ascending k.
template <class T>
struct BasicProduct {
  int64_t rows, terms, columns;
  Strided<T> a;  ///< [rows, terms]
  Strided<T> b;  ///< [terms, columns]
  T* out;        ///< [rows, columns], row-major, overwritten; must not overlap a or b
  int64_t bytes_read() const { return 4 * terms * (rows + columns); }
  int64_t bytes_written() const { return 4 * rows * columns; }
};
using Product = BasicProduct<float>;
template <class T>
void run_ref(const BasicProduct<T>&);
void run_host(const Product&);

/// A vector counts as linearly dependent if orthogonalisation leaves less than this fraction of its squared norm.
/// That is a relative norm of 16 epsilon, and so mostly rounding error.
template <class T>
inline constexpr double kDependent = sizeof(T) == sizeof(float) ? 0x1p-38 : 0x1p-96;

/// Modified Gram-Schmidt in place. Each vector is orthogonalised against the earlier ones, then normalised.
/// Orthogonalisation runs twice, because one pass leaves nearly parallel vectors far from orthogonal.
///
/// A vector that is zero or dependent is replaced by its fallback. It becomes zero if there is none, or if that
/// is dependent too. Finite input gives finite output, and a vector that is not finite stays so.
///
/// Arithmetic is in double. A dot product adds term i to partial sum i % kBlock, and then these in ascending order.
template <class T>
struct BasicOrthonormalise {
  int64_t count, length;
  T* vectors;          ///< [count, length]
  const T* fallbacks;  ///< [count, length] or null
  int64_t bytes_read() const { return 4 * count * length; }
  int64_t bytes_written() const { return 4 * count * length; }
};
using Orthonormalise = BasicOrthonormalise<float>;
template <class T>
void run_ref(const BasicOrthonormalise<T>&);
void run_host(const Orthonormalise&);

/// Independent problems of any sizes, which a device solves in one launch, like a grouped GEMM.
template <class Problem>
struct Group {
  const Problem* problems;  ///< [count], in the same memory as their arrays
  int64_t count;
  int64_t outputs;  ///< total output elements; it only sizes the grid
};
SKEWBENCH_CUDA_VERSIONS(Group<Product>, product_versions);
SKEWBENCH_CUDA_VERSIONS(Group<Orthonormalise>, orthonormalise_versions);

/// Solves the problems in turn. Doubles have only the reference.
template <class Problem>
void run_host(const Group<Problem>& group) {
  for (int64_t i = 0; i < group.count; ++i) {
    if constexpr (requires { run_host(group.problems[i]); })
      run_host(group.problems[i]);
    else
      run_ref(group.problems[i]);
  }
}

}  // namespace skewbench::low_rank
