// The operands of a matrix product C[row, column] = sum over k of A[row, k] * B[column, k].
//
// An operand maps (row, k) to an address. A row of B is a column of C. All three directions of a linear layer or
// convolution run the same loops over different operands. An operand provides:
//   kAlongDepth      true if k is the contiguous index, false if row is
//   by_four          true if groups of four contiguous elements are 16-byte aligned, and entirely in or out of bounds
//   row(i), line(k)  the row-dependent and k-dependent parts of an address, relative to the block's origin
//   line_of_four(k)  the same for a group of four that starts at a multiple of 4; row_of_four(i) if rows are contiguous
//   at(row, line)    the element's address and whether it is in bounds; elements out of bounds count as zero
//   address(row, line)  the address of at(), arranged so that the terms of a row stay in registers; for Tf32Pipeline
// An operand is constructed per block, and only its origin needs 64 bits.
#pragma once

#include <cstdint>

#include "kernels/products/plan.h"

namespace skewbench::gemm {

/// Returns extent - origin, clamped to 2^30. Indices within a block stay below that.
__device__ inline int remaining_extent(int64_t origin, int64_t extent) {
  const int64_t left = extent - origin, limit = int64_t{1} << 30;
  return static_cast<int>(left < limit ? left : limit);
}

/// The calling block's position in the product.
struct BlockPosition {
  unsigned row_tile, column_tile, split, part;
  __device__ explicit BlockPosition(const Grid& grid) {
    const unsigned pair = blockIdx.x / grid.column_tiles, parts = pair / grid.row_tiles;
    column_tile = blockIdx.x - pair * grid.column_tiles;
    row_tile = pair - parts * grid.row_tiles;
    part = parts / grid.splits;
    split = parts - part * grid.splits;
  }
};

/// An element's address, which must not be read unless `is_inside`.
struct Source {
  const float* address;
  bool is_inside;
};

/// Returns its argument, but hides how it was computed. The compiler would otherwise merge its terms with later
/// offsets, and repeat their additions for every address.
__device__ inline const float* opaque(const float* pointer) {
  asm("" : "+l"(pointer));
  return pointer;
}
__device__ inline int opaque(int index) {
  asm("" : "+r"(index));
  return index;
}

/// Element (row, k) at data[row * pitch + k].
class RowMajor {
 public:
  static constexpr bool kAlongDepth = true;
  using Row = Source;  // points to the first element
  struct Line {
    int k;
    bool is_inside;
  };
  __device__ RowMajor(const float* data, int64_t pitch, int64_t first_row, int64_t rows, int64_t first_k, int64_t depth,
                      bool by_four)
      : by_four(by_four), data_(data + first_row * pitch + first_k), pitch_(pitch),
        rows_(remaining_extent(first_row, rows)), depth_(remaining_extent(first_k, depth)) {}
  __device__ Row row(int i) const { return {data_ + i * pitch_, i < rows_}; }
  __device__ Line line(int k) const { return {k, k < depth_}; }
  __device__ Line line_of_four(int k) const { return {k, k < depth_}; }  // both multiples of 4
  __device__ Source at(Row row, Line line) const { return {row.address + line.k, row.is_inside && line.is_inside}; }
  __device__ const float* address(Row row, Line line) const { return opaque(row.address) + line.k; }
  bool by_four;

 private:
  const float* data_;
  int64_t pitch_;
  int rows_, depth_;
};

/// Element (row, k) at data[k * pitch + row].
class ColumnMajor {
 public:
  static constexpr bool kAlongDepth = false;
  struct Row {
    int i;
    bool is_inside;
  };
  using Line = Source;  // points to the first element
  __device__ ColumnMajor(const float* data, int64_t pitch, int64_t first_row, int64_t rows, int64_t first_k,
                         int64_t depth, bool by_four)
      : by_four(by_four), data_(data + first_k * pitch + first_row), pitch_(pitch),
        rows_(remaining_extent(first_row, rows)), depth_(remaining_extent(first_k, depth)) {}
  __device__ Row row(int i) const { return {i, i < rows_}; }
  __device__ Row row_of_four(int i) const { return {i, i < rows_}; }  // both multiples of 4
  __device__ Line line(int k) const { return {data_ + k * pitch_, k < depth_}; }
  __device__ Source at(Row row, Line line) const { return {line.address + row.i, row.is_inside && line.is_inside}; }
  __device__ const float* address(Row row, Line line) const { return opaque(line.address) + row.i; }
  bool by_four;

 private:
  const float* data_;
  int64_t pitch_;
  int rows_, depth_;
};

}  // namespace skewbench::gemm
