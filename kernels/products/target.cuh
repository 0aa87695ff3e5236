// The output of a matrix product: adding up a split depth, applying an epilogue, and storing.
//
// The splits of a tile are added in a tree, within the product's launch. Of every 16 consecutive splits,
// the block that finishes last adds the parts in index order and continues with their sum.
// The order of additions therefore depends only on the number of splits.
#pragma once

#include "kernels/device/last_block.cuh"
#include "kernels/products/operands.cuh"

namespace skewbench::gemm {

__device__ inline float plus(float a, float b) { return a + b; }
__device__ inline float4 plus(float4 a, float4 b) { return {a.x + b.x, a.y + b.y, a.z + b.z, a.w + b.w}; }

// An epilogue takes one sum or four adjacent sums, the column of the first, and their address in C.

struct Identity {
  template <class Sums>
  __device__ Sums operator()(Sums sums, int64_t, const Sums*) const {
    return sums;
  }
};

/// Optionally adds the previous content of C.
struct Accumulate {
  bool is_on;
  template <class Sums>
  __device__ Sums operator()(Sums sums, int64_t, const Sums* previous) const {
    return is_on ? plus(*previous, sums) : sums;
  }
};

/// Adds bias [columns] unless it is null, then applies the optional ReLU. NaN propagates.
struct BiasRelu {
  const float* bias;
  bool relu;
  __device__ float rectified(float value) const { return relu && value <= 0 ? 0.0f : value; }
  __device__ float4 rectified(float4 four) const {
    return {rectified(four.x), rectified(four.y), rectified(four.z), rectified(four.w)};
  }
  template <class Sums>
  __device__ Sums operator()(Sums sums, int64_t column, const Sums*) const {
    return rectified(bias ? plus(sums, *reinterpret_cast<const Sums*>(bias + column)) : sums);
  }
};

/// Kernel parameters for the output C.
template <class Epilogue>
struct Output {
  float* data;
  bool by_four;  ///< groups of four columns are 16-byte aligned in both C and the bias
  Epilogue epilogue;
};

/// The offset of a row in C, and whether the row exists.
struct RowStart {
  int64_t offset;
  bool is_inside;
};

/// A block's view of C. Rows::row(i) returns a RowStart.
template <class Epilogue, class Rows>
class Target {
 public:
  __device__ Target(const Output<Epilogue>& output, const Grid& grid, const Rows& rows, unsigned split,
                    int64_t first_column, int64_t columns)
      : output_(output), grid_(grid), rows_(rows), split_(split), first_column_(first_column),
        columns_(remaining_extent(first_column, columns)) {}

  /// Finishes the block's sums, which are staged in shared memory. All threads must call it, after a barrier.
  /// Storing directly from registers would replicate this code for every output of a thread.
  template <class Tile>
  __device__ void store(float4* staged) const {
    if (!add_splits<Tile>(staged)) return;
    for_own_quads<Tile>([&](int row, int quad) {
      const float4 sums = staged[Tile::output_slot(row, quad)];
      const int column = 4 * quad;
      float* const first = output_.data + rows_.row(row).offset + first_column_;
      if (output_.by_four) return put(first, column, sums);
      put(first, column, sums.x);
      if (column + 1 < columns_) put(first, column + 1, sums.y);
      if (column + 2 < columns_) put(first, column + 2, sums.z);
      if (column + 3 < columns_) put(first, column + 3, sums.w);
    });
  }

 private:
  static constexpr unsigned kGroup = 16;

  /// Visits the calling thread's quads (groups of four columns) that start inside C.
  template <class Tile, class Visit>
  __device__ void for_own_quads(Visit visit) const {
    constexpr int kQuads = Tile::kColumns / 4;
    const int quad = threadIdx.x % kQuads;
    if (4 * quad >= columns_) return;
#pragma unroll 1
    for (int row = threadIdx.x / kQuads; row < Tile::kRows && rows_.row(row).is_inside; row += Tile::kThreads / kQuads)
      visit(row, quad);
  }

  /// Returns true in the one block of a tile that ends up with the total. A group's sum replaces its first member's
  /// part. The group uses the counter of its second member, which is second in no other group.
  template <class Tile>
  __device__ bool add_splits(float4* staged) const {
    const auto block_index = [&](unsigned split) {
      return blockIdx.x + (split - split_) * grid_.row_tiles * grid_.column_tiles;
    };
    const auto partial_sum = [&](unsigned split, int row, int quad) {
      return grid_.parts + ((block_index(split) * Tile::kRows + row) * Tile::kColumns + 4 * quad);
    };
#pragma unroll 1
    for (unsigned stride = 1; stride < grid_.splits; stride *= kGroup) {
      const unsigned own = split_ & -stride, first = split_ & -(stride * kGroup);
      const unsigned members = min(kGroup, (grid_.splits - first + stride - 1) / stride);
      if (members == 1) continue;
      for_own_quads<Tile>(
          [&](int row, int quad) { write(partial_sum(own, row, quad), staged[Tile::output_slot(row, quad)]); });
      if (!device::is_last_block(grid_.counters + block_index(first + stride), members)) return false;
      for_own_quads<Tile>([&](int row, int quad) {
        constexpr unsigned kInFlight = 8;  // loads whose latencies can overlap
        float4 sum{};
#pragma unroll 1
        for (unsigned done = 0; done < members; done += kInFlight) {
          device::Pack<4> parts[kInFlight] = {};
#pragma unroll
          for (unsigned i = 0; i < kInFlight; ++i)
            if (done + i < members)
              parts[i] = device::load_part<4>(partial_sum(first + (done + i) * stride, row, quad));
#pragma unroll
          for (const auto& part : parts)
            sum = plus(sum, float4{part.values[0], part.values[1], part.values[2], part.values[3]});
        }
        staged[Tile::output_slot(row, quad)] = sum;
      });
    }
    return true;
  }

  template <class Sums>  // float or float4
  __device__ void put(float* first, int column, Sums sums) const {
    write(first + column,
          output_.epilogue(sums, first_column_ + column, reinterpret_cast<const Sums*>(first + column)));
  }
  __device__ static void write(float* to, float sum) { *to = sum; }
  // The compiler would share the first float's store with the other path.
  __device__ static void write(float* to, float4 sums) {
    asm volatile("st.global.v4.f32 [%0], {%1, %2, %3, %4};" ::"l"(to), "f"(sums.x), "f"(sums.y), "f"(sums.z),
                 "f"(sums.w)
                 : "memory");
  }

  Output<Epilogue> output_;
  Grid grid_;
  Rows rows_;
  unsigned split_;
  int64_t first_column_;
  int columns_;
};

/// Rows of a dense matrix.
class DenseRows {
 public:
  __device__ DenseRows(int64_t first_row, int64_t rows, int64_t pitch)
      : first_(first_row * pitch), pitch_(pitch), rows_(remaining_extent(first_row, rows)) {}
  __device__ RowStart row(int i) const { return {first_ + i * pitch_, i < rows_}; }

 private:
  int64_t first_, pitch_;
  int rows_;
};

}  // namespace skewbench::gemm
