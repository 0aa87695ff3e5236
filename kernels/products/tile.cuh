// Tiles of a matrix product: their layout in shared memory, and how threads fill and read them.
//
// Each step covers a depth of 16 for 16, 32 or 64 rows of A and of B. Shared memory is accessed in 16-byte slots.
// There is one layout for each choice of contiguous index, so nothing is transposed:
// a slot holds four consecutive k of one row, or four consecutive rows of one k.
//
// Eight lanes are served at once. The layouts are swizzled so that their slots are equal or differ mod 8,
// which avoids bank conflicts:
//   register tiles read rows 4 apart at one k
//   tensor cores read two rows that are 4 or 2 apart, at k 4 apart
//   copies write eight adjacent slots, or four each of two consecutive k
#pragma once

#include "kernels/products/operands.cuh"

namespace skewbench::gemm {

/// A block's outputs. Two warps share each side, except a side of 16.
template <int rows, int columns>
struct Tile {
  static constexpr int kRows = rows, kColumns = columns;
  static constexpr TileSize kSize = tile_size(rows, columns);
  static constexpr int kThreads = kSize.threads;
  static constexpr int kWarpRows = rows == 64 ? 32 : 16, kWarpColumns = columns == 64 ? 32 : 16;
  static constexpr int kSlotsOfA = rows * kStep / 4, kSlots = (rows + columns) * kStep / 4;  // per step
  /// Holds two steps of both operands. Reused for the outputs after the last step.
  using Memory = float4[2 * kSlots];
  static_assert(kThreads / 32 * kWarpRows * kWarpColumns == rows * columns, "the warps must cover the tile");
  static_assert(rows * columns / 4 <= 2 * kSlots, "the outputs must fit");

  __device__ static unsigned first_row_of_warp() { return threadIdx.x / 32 % (rows / kWarpRows) * kWarpRows; }
  __device__ static unsigned first_column_of_warp() { return threadIdx.x / 32 / (rows / kWarpRows) * kWarpColumns; }

  /// The slot that stages four adjacent outputs. Eight lanes write eight quads of one row,
  /// or four quads each of two rows: adjacent quads if the warp has 16 columns, and otherwise every second.
  __device__ static unsigned output_slot(unsigned row, unsigned quad) {
    return (row * (columns / 4) + quad) ^ (row / (kWarpRows / 8) % 2 * (kWarpColumns == 16 ? 4 : 1));
  }
};

/// One step of an operand with kRows rows in shared memory.
template <bool kAlongDepth, int kRows>
struct Staged {
  const float4* slots;

  __device__ static unsigned slot(unsigned row, unsigned k) {
    if constexpr (kAlongDepth)
      return (row * 4 + k / 4) ^ (row / 8 % 4) ^ ((row / 2 ^ row / 4) % 2 * 4);
    else
      return (k * (kRows / 4) + row / 4) ^ (k / 4 * 2);
  }

  /// block[i][j] = element (row + i, k + j). `row` is a multiple of kCount, which is 2 or 4, and k is a multiple of 4.
  template <int kCount>
  __device__ void read(unsigned row, unsigned k, float (&block)[kCount][4]) const {
    // slot() is linear in the bits of its arguments. Above the three swizzled bits, an offset can be a constant of
    // the load instruction.
    const auto at = [&](unsigned offset) { return slots + (slot(row, k) ^ (offset % 8)) + offset / 8 * 8; };
#pragma unroll
    for (int i = 0; i < (kAlongDepth ? kCount : 4); ++i) {
      if constexpr (kAlongDepth) {
        const float4 row_values = *at(slot(i, 0));
        block[i][0] = row_values.x;
        block[i][1] = row_values.y;
        block[i][2] = row_values.z;
        block[i][3] = row_values.w;
      } else if constexpr (kCount == 4) {
        const float4 k_values = *at(slot(0, i));
        block[0][i] = k_values.x;
        block[1][i] = k_values.y;
        block[2][i] = k_values.z;
        block[3][i] = k_values.w;
      } else {
        const float2 k_values = reinterpret_cast<const float2*>(at(slot(0, i)))[row / 2 % 2];
        block[0][i] = k_values.x;
        block[1][i] = k_values.y;
      }
    }
  }
};

/// The slots of an operand that the calling thread fills in every step.
/// They share their k, so a step computes only one line().
template <class Operand, int kRows, int kThreads>
class Slots {
 public:
  using Layout = Staged<Operand::kAlongDepth, kRows>;
  __device__ static Layout in(const float4* memory) { return {memory}; }

  __device__ explicit Slots(const Operand& operand) : operand_(operand) {
#pragma unroll
    for (int i = 0; i < kCount; ++i) {
      if constexpr (Operand::kAlongDepth)
        rows_[i] = operand.row(row(i));
      else
        rows_[i] = operand.row_of_four(row(i));
    }
  }

  /// Fills the slots for the step that starts at `first`. Calls four(slot, source) per slot if aligned, and otherwise
  /// one(float index, source) per element.
  template <class Four, class One>
  __device__ void fill(int first, Four four, One one) const {
    if (operand_.by_four) {
      typename Operand::Line line;
      if constexpr (Operand::kAlongDepth)
        line = operand_.line_of_four(first + k());
      else
        line = operand_.line(first + k());
#pragma unroll
      for (int i = 0; i < kCount; ++i) four(Layout::slot(row(i), k()), operand_.at(rows_[i], line));
      return;
    }
#pragma unroll 1  // rare path; unrolling would quadruple its code
    for (int j = 0; j < 4; ++j) {
      const auto line = operand_.line(first + k() + (Operand::kAlongDepth ? j : 0));
#pragma unroll
      for (int i = 0; i < kCount; ++i)
        one(4 * Layout::slot(row(i), k()) + j,
            operand_.at(Operand::kAlongDepth ? rows_[i] : operand_.row(row(i) + j), line));
    }
  }

 private:
  static constexpr int kCount = kRows * kStep / 4 / kThreads;
  static constexpr int kLanes = Operand::kAlongDepth ? 4 : kThreads / kStep;  // lanes on adjacent addresses

  __device__ static int k() { return Operand::kAlongDepth ? threadIdx.x % kLanes * 4 : threadIdx.x / kLanes; }
  __device__ static int row(int i) {
    if constexpr (Operand::kAlongDepth)
      return threadIdx.x / kLanes + i * (kThreads / kLanes);
    else  // odd k start in the other banks
      return 4 * (threadIdx.x % kLanes + (kLanes < 8 && kCount > 1 ? i ^ (k() & 1) : i) * kLanes);
  }

  Operand operand_;
  typename Operand::Row rows_[kCount];
};

/// Computes 8 x 4 outputs per thread, or 4 x 4 in a narrow tile, with one fused multiply-add per product in ascending
/// order of k.
template <class Tile>
class RegisterTile {
 public:
  /// Adds the products of one step. A and B are Staged.
  template <class A, class B>
  __device__ void multiply(A a, B b) {
#pragma unroll
    for (int first = 0; first < kStep; first += 4) {
      float b_values[4][4];
      b.read(column(), first, b_values);
#pragma unroll
      for (int half = 0; half < kHalves; ++half) {
        float a_values[4][4];
        a.read(row(half), first, a_values);
#pragma unroll
        for (int k = 0; k < 4; ++k)
#pragma unroll
          for (int i = 0; i < 4; ++i)
#pragma unroll
            for (int j = 0; j < 4; ++j) sum_[half][i][j] = fmaf(a_values[i][k], b_values[j][k], sum_[half][i][j]);
      }
    }
  }

  __device__ void put(float4* outputs) const {
#pragma unroll
    for (int half = 0; half < kHalves; ++half)
#pragma unroll
      for (int i = 0; i < 4; ++i) {
        const auto& sums = sum_[half][i];
        outputs[Tile::output_slot(row(half) + i, column() / 4)] = {sums[0], sums[1], sums[2], sums[3]};
      }
  }

 private:
  static constexpr int kLanesPerRow = Tile::kWarpColumns / 4,
                       kHalves = Tile::kWarpRows * Tile::kWarpColumns / (32 * 16);

  __device__ static unsigned row(int half) {
    return Tile::first_row_of_warp() + threadIdx.x % 32 / kLanesPerRow * 4 + 16 * half;
  }
  __device__ static unsigned column() { return Tile::first_column_of_warp() + threadIdx.x % kLanesPerRow * 4; }

  float sum_[kHalves][4][4] = {};
};

}  // namespace skewbench::gemm
