// Sums of matrix columns, in an order that depends only on the problem.
//
// Mapping    A block of 32 columns x 8 rows sums a run of rows, then combines its eight sums in shared memory.
//            The last block of these columns adds the runs.
// Traffic    The input is read once. Up to 64 partial sums per column are written and read.
// Numerics   Float sums: rows y, y + 8, ... of a run, then y = 0 .. 7, then the runs.
// Limits     Any size >= 1, up to 2^36 columns. More than 2^17 columns fill the device by themselves and form
//            a single run.
#include "kernels/device/cuda_check.h"
#include "kernels/device/last_block.cuh"
#include "kernels/products/ordered_sums.h"

namespace skewbench::device {
namespace {

constexpr int kColumns = 32, kRows = 8;  // block shape of column_sums: one warp per row

__global__ void __launch_bounds__(kColumns* kRows)
    column_sums_kernel(int64_t rows, int64_t columns, int64_t run, unsigned runs, const float* data, float* parts,
                       unsigned* block_counters, float* out) {
  __shared__ float sums[kRows][kColumns];
  const int x = static_cast<int>(threadIdx.x) % kColumns, y = static_cast<int>(threadIdx.x) / kColumns;
  const int64_t run_index = blockIdx.x % runs, column = int64_t{blockIdx.x / runs} * kColumns + x;
  const int64_t end = run_index * run + run < rows ? run_index * run + run : rows;
  float sum = 0;
  if (column < columns)
    for (int64_t row = run_index * run + y; row < end; row += kRows) sum += data[row * columns + column];
  sums[y][x] = sum;
  __syncthreads();
  const bool has_column = y == 0 && column < columns;
  if (has_column) {
    for (int other = 1; other < kRows; ++other) sum += sums[other][x];
    float* const destination = runs == 1 ? out : parts;
    destination[run_index * columns + column] = sum;
  }
  if (runs == 1 || !is_last_block(block_counters + blockIdx.x / runs, runs) || !has_column) return;
  sum = 0;
#pragma unroll 16  // lets the loads overlap
  for (unsigned i = 0; i < runs; ++i) sum += load_part(parts + i * columns + column).values[0];
  out[column] = sum;
}

}  // namespace

void column_sums(int64_t rows, int64_t columns, const float* data, float* out, void* workspace, Stream stream) {
  const int64_t run = columns > kCounters * kColumns ? rows : rows_per_run(rows), runs = ceil_div(rows, run);
  float* const parts = static_cast<float*>(workspace);
  column_sums_kernel<<<static_cast<unsigned>(ceil_div(columns, kColumns) * runs), kColumns * kRows, 0, stream>>>(
      rows, columns, run, static_cast<unsigned>(runs), data, parts, counters(stream), out);
  CUDA_LAUNCHED(column_sums_kernel);
}

}  // namespace skewbench::device
