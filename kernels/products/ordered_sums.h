// Deterministic sums of matrix columns on a device, for bias gradients. Cheap to include in .cu files.
#pragma once

#include <cstdint>

#include "kernels/device/launch.h"

namespace skewbench::device {

/// Rows per partial sum in column_sums(). There are at most 64 runs, which fill a GPU given a few blocks of columns.
/// A run has at least 64 rows, eight for each of a column's eight threads.
constexpr int64_t rows_per_run(int64_t rows) {
  const int64_t run = ceil_div(rows, 64);
  return run < 64 ? 64 : run;
}

/// Workspace of column_sums().
constexpr int64_t column_sums_bytes(int64_t rows, int64_t columns) {
  return ceil_div(rows, rows_per_run(rows)) * columns * 4;
}

/// out[c] = sum over rows of data[row][c]. Splits the rows into up to 64 consecutive runs,
/// each with eight interleaved partial sums, and adds these in order. One launch, which neither allocates nor blocks.
void column_sums(int64_t rows, int64_t columns, const float* data, float* out, void* workspace, Stream stream);

}  // namespace skewbench::device
