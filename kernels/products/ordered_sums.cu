// Reductions of partial sums and of matrix columns, in an order that depends only on the problem.
//
// Idea       A split product writes partial sums to memory, and a second kernel adds them in order. No atomics, so it is deterministic.
// Mapping    add_parts: each thread sums four adjacent elements over all parts.
//            column_sums: a block of 32 columns x 8 rows sums a run of rows, then combines its eight sums in shared memory.
// Traffic    Compulsory: the input is read once. column_sums also writes and reads 64 partial sums per column.
// Numerics   Float sums. add_parts: parts in order. column_sums: rows y, y + 8, ... of a run, then y = 0 .. 7, then the runs.
// Limits     Any size >= 1, up to 2^31 - 1 blocks (2^43 elements of parts, 2^36 columns).
#include "kernels/device/cuda_check.h"
#include "kernels/products/ordered_sums.h"

namespace skewbench::device {
namespace {

constexpr int kBlock = 256;
constexpr int kColumns = 32, kRows = 8;  // block shape of column_sums: one warp per row

__device__ float finished(const PartSum& sum, int64_t column, float value) {
  if (sum.bias) value += sum.bias[column];
  return sum.relu && value <= 0 ? 0.0f : value;
}

__global__ void __launch_bounds__(kBlock) add_parts_kernel(PartSum sum, int64_t pitch) {
  const int64_t first = (int64_t{blockIdx.x} * kBlock + threadIdx.x) * 4;  // first of this thread's four elements
  if (first >= sum.size) return;
  // The last quad of a part may extend into the padding, but not past it.
  float4 total = *reinterpret_cast<const float4*>(sum.parts + first);
  for (int64_t part = 1; part < sum.count; ++part) {
    const float4 next = *reinterpret_cast<const float4*>(sum.parts + part * pitch + first);
    total.x += next.x, total.y += next.y, total.z += next.z, total.w += next.w;
  }
  const float of[4] = {total.x, total.y, total.z, total.w};
  int64_t column = sum.bias ? first % sum.columns : 0;
#pragma unroll
  for (int j = 0; j < 4; ++j) {
    if (first + j < sum.size) sum.out[first + j] = finished(sum, column, of[j]);
    if (++column == sum.columns) column = 0;
  }
}

__global__ void __launch_bounds__(kColumns* kRows)
    column_sums_kernel(int64_t rows, int64_t columns, int64_t run, unsigned runs, const float* data, float* parts, int64_t pitch) {
  __shared__ float sums[kRows][kColumns];
  const int x = static_cast<int>(threadIdx.x) % kColumns, y = static_cast<int>(threadIdx.x) / kColumns;
  const int64_t of_run = blockIdx.x % runs, column = int64_t{blockIdx.x / runs} * kColumns + x;
  const int64_t end = of_run * run + run < rows ? of_run * run + run : rows;
  float sum = 0;
  if (column < columns)
    for (int64_t row = of_run * run + y; row < end; row += kRows) sum += data[row * columns + column];
  sums[y][x] = sum;
  __syncthreads();
  if (y > 0 || column >= columns) return;
  for (int other = 1; other < kRows; ++other) sum += sums[other][x];
  parts[of_run * pitch + column] = sum;
}

}  // namespace

void add_parts(const PartSum& sum, Stream stream) {
  add_parts_kernel<<<static_cast<unsigned>(ceil_div(sum.size, 4 * kBlock)), kBlock, 0, stream>>>(sum, part_pitch(sum.size));
  CUDA_LAUNCHED(add_parts_kernel);
}

void column_sums(int64_t rows, int64_t columns, const float* data, float* out, void* workspace, Stream stream) {
  const int64_t run = run_of_rows(rows), runs = ceil_div(rows, run);
  float* const parts = static_cast<float*>(workspace);
  column_sums_kernel<<<static_cast<unsigned>(ceil_div(columns, kColumns) * runs), kColumns * kRows, 0, stream>>>(
      rows, columns, run, static_cast<unsigned>(runs), data, parts, part_pitch(columns));
  CUDA_LAUNCHED(column_sums_kernel);
  add_parts({.out = out, .parts = parts, .count = runs, .size = columns}, stream);
}

}  // namespace skewbench::device
