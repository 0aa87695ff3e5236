// Tiling of a matrix product C[rows, columns] = sum over depth of A * B into a grid. This is the host side of tile.cuh.
// Cheap to include in .cu files.
#pragma once

#include <cstdint>

#include "base/integers.h"
#include "kernels/device/counters.h"

namespace skewbench::gemm {

inline constexpr int kStep = 16;  ///< depth of a tile: 64 contiguous bytes of global memory per row

/// Outputs and threads of a block.
struct TileSize {
  int64_t rows, columns, threads;
};
/// One side is 64, and the other 16, 32 or 64; or both are 128.
constexpr TileSize tile_size(int64_t rows, int64_t columns) {
  return {rows, columns, rows == 16 || columns == 16 ? 64 : 128};
}
inline constexpr TileSize kSmallTileSize{16, 16, 256};           ///< for shared_tiles
inline constexpr TileSize kTileSize = tile_size(64, 64);         ///< 32 multiply-adds per loaded float
inline constexpr TileSize kLargeTileSize = tile_size(128, 128);  ///< for Tf32Pipeline

/// The kernel's view of a Plan. In blockIdx.x, column tiles vary fastest, so adjacent blocks share rows of A,
/// the larger operand. Then come row tiles, depth splits, and parts (subproblems of conv2d's input gradient).
struct Grid {
  unsigned row_tiles, column_tiles, splits;
  int split_depth;     ///< depth of each split but the last; a multiple of kStep
  float* parts;        ///< partial sums of a split product: one tile per block
  unsigned* counters;  ///< completion counters of a split product: one per block
};

struct Plan {
  TileSize tile;
  int64_t row_tiles, column_tiles, parts, splits, split_depth;
  int64_t blocks() const { return row_tiles * column_tiles * parts * splits; }
  int64_t max_blocks() const { return splits > 1 ? device::kCounters : device::kMaxBlocks; }
  int64_t workspace_bytes() const { return splits > 1 ? blocks() * tile.rows * tile.columns * 4 : 0; }
  Grid grid(void* workspace, device::Stream stream) const {
    return {static_cast<unsigned>(row_tiles), static_cast<unsigned>(column_tiles),
            static_cast<unsigned>(splits),    static_cast<int>(split_depth),
            static_cast<float*>(workspace),   splits > 1 ? device::counters(stream) : nullptr};
  }
};

/// Plans one grid for `parts` products of at most these extents.
/// If there are too few tiles to fill a large GPU, splits the depth into pieces of at least kMinSplitDepth.
/// The plan does not depend on the device, so the summation order is the same everywhere.
inline Plan plan(TileSize tile, int64_t rows, int64_t columns, int64_t depth, int64_t parts = 1) {
  // Eight warps for each multiprocessor of an A100 or H100.
  const int64_t wanted_blocks = tile.threads < 128 ? 512 : 256;
  constexpr int64_t kMinSplitDepth = 128;  // eight steps; smaller splits cost more to store and add than they save
  constexpr int64_t kMaxSplitDepth = int64_t{1} << 29;  // positions inside a split are ints
  Plan result{tile, ceil_div(rows, tile.rows), ceil_div(columns, tile.columns), parts, 1, 0};
  const int64_t useful = depth / kMinSplitDepth, wanted = ceil_div(wanted_blocks, result.blocks());
  const int64_t splits = useful < wanted ? useful : wanted;
  result.split_depth = round_up(ceil_div(depth, splits < 1 ? 1 : splits), kStep);
  if (result.split_depth > kMaxSplitDepth) result.split_depth = kMaxSplitDepth;
  result.splits = ceil_div(depth, result.split_depth);
  return result;
}

/// Whether every group of four elements along an extent of `size` is 16-byte aligned.
inline bool by_four(const float* data, int64_t size) { return size % 4 == 0 && device::is_aligned(data); }

}  // namespace skewbench::gemm
