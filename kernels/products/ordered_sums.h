// Deterministic reductions of a split product's partial sums and of matrix columns. All pointers are device pointers. No function allocates
// or blocks. Cheap to include in .cu files.
#pragma once

#include <cstdint>

#include "kernels/device/launch.h"
#include "kernels/products/plan.h"

namespace skewbench::device {

/// Distance between parts in floats, padded so that every part is 256-byte aligned.
constexpr int64_t part_pitch(int64_t size) { return round_up(size, 64); }

struct PartSum {
  float* out;                    ///< [size]
  int64_t columns = 1;           ///< columns of out, used to index the bias
  const float* bias = nullptr;   ///< [columns], added after the last part
  bool relu = false;             ///< applied last; NaN propagates
  const float* parts = nullptr;  ///< [count][part_pitch(size)]
  int64_t count = 0, size = 0;
};

/// out[i] = parts[0][i] + parts[1][i] + ..., one float accumulator, in this order.
void add_parts(const PartSum& sum, Stream stream);

/// Rows per partial sum in column_sums(). There are at most 64 runs, which fill a GPU given a few blocks of columns. A run has at least 64
/// rows, eight for each of a column's eight threads.
constexpr int64_t run_of_rows(int64_t rows) {
  const int64_t run = ceil_div(rows, 64);
  return run < 64 ? 64 : run;
}

/// Workspace of column_sums().
constexpr int64_t column_sums_bytes(int64_t rows, int64_t columns) { return ceil_div(rows, run_of_rows(rows)) * part_pitch(columns) * 4; }

/// out[c] = sum over rows of data[row][c]. Splits the rows into up to 64 consecutive runs, each with eight interleaved partial sums, and
/// adds these in order.
void column_sums(int64_t rows, int64_t columns, const float* data, float* out, void* workspace, Stream stream);

}  // namespace skewbench::device

namespace skewbench::gemm {

/// Whether every group of four elements along an extent of `size` is 16-byte aligned.
inline bool by_four(const float* data, int64_t size) { return size % 4 == 0 && device::is_aligned(data); }

// Arguments must support plan(a, tile) for the tiling, outputs(a) for the output count, and sum_of(a) for the epilogue.

/// Workspace bytes for the partial sums of a split product.
template <class Arguments>
int64_t parts_bytes(const Arguments& a, TileSize tile) {
  const int64_t splits = plan(a, tile).splits;
  return splits > 1 ? splits * device::part_pitch(outputs(a)) * 4 : 0;
}

/// Call after the product kernel. Adds the partial sums of a split product and computes the bias gradient, if any.
template <class Arguments>
void finish(const Arguments& a, TileSize tile, void* workspace, device::Stream stream) {
  if (const Plan cut = plan(a, tile); cut.splits > 1) {
    device::PartSum sum = sum_of(a);
    sum.parts = static_cast<const float*>(workspace), sum.count = cut.splits, sum.size = outputs(a);
    device::add_parts(sum, stream);
  }
  if constexpr (requires { a.dbias; }) bias_gradient(a, workspace, parts_bytes(a, tile), stream);
}

}  // namespace skewbench::gemm
