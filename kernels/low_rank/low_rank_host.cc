// The product on the CPU. It advances many sums together, so that each keeps the order of the reference.
#include <algorithm>
#include <cmath>

#include "kernels/low_rank/low_rank.h"

namespace skewbench::low_rank {
namespace {

constexpr int64_t kAccumulators = 8;  // independent sums, which hide the latency of an fma

/// Row i of the product as a weighted sum of b's rows, which must be contiguous.
void sum_rows(const Product& p, int64_t i) {
  float* __restrict const out = p.out + i * p.columns;
  std::fill_n(out, p.columns, 0.f);
  for (int64_t k = 0; k < p.terms; ++k) {
    const float weight = p.a.data[i * p.a.row_stride + k * p.a.column_stride];
    const float* const row = p.b.data + k * p.b.row_stride;
    for (int64_t j = 0; j < p.columns; ++j) out[j] = std::fma(weight, row[j], out[j]);
  }
}

/// kCount elements of row i, from column `first` on, with any strides.
template <int64_t kCount>
void sum_columns(const Product& p, int64_t i, int64_t first) {
  float sums[kCount] = {};
  for (int64_t k = 0; k < p.terms; ++k) {
    const float weight = p.a.data[i * p.a.row_stride + k * p.a.column_stride];
    const float* const row = p.b.data + k * p.b.row_stride + first * p.b.column_stride;
    for (int64_t j = 0; j < kCount; ++j) sums[j] = std::fma(weight, row[j * p.b.column_stride], sums[j]);
  }
  std::copy_n(sums, kCount, p.out + i * p.columns + first);
}

}  // namespace

void run_host(const Product& p) {
  for (int64_t i = 0; i < p.rows; ++i) {
    if (p.b.column_stride == 1) {
      sum_rows(p, i);
      continue;
    }
    int64_t j = 0;
    for (; j + kAccumulators <= p.columns; j += kAccumulators) sum_columns<kAccumulators>(p, i, j);
    for (; j < p.columns; ++j) sum_columns<1>(p, i, j);
  }
}

// The reference is fast enough: it reads only the thin factors, once per rank.
void run_host(const Orthonormalise& a) { run_ref(a); }

}  // namespace skewbench::low_rank
