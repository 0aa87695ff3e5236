// Tiling of a matrix product C[rows, columns] = sum over depth of A * B into a grid. This is the host side of tile.cuh. Cheap to include in
// .cu files.
#pragma once

#include <cstdint>

#include "kernels/base/integers.h"

namespace skewbench::gemm {

/// Outputs per block.
struct TileSize {
  int64_t rows, columns;
};
inline constexpr TileSize kSmallTileSize{16, 16};  ///< for shared_tiles
inline constexpr TileSize kTileSize{64, 64};       ///< for all versions with register tiles

/// The kernel's view of a Plan. In blockIdx.x, column tiles vary fastest, so adjacent blocks share rows of A, the larger operand. Then come
/// row tiles, depth splits, and parts (subproblems of conv2d's input gradient).
struct Grid {
  unsigned row_tiles, column_tiles, splits;
  int split_depth;  ///< depth of each split but the last; a multiple of the tile depth
};

struct Plan {
  int64_t row_tiles, column_tiles, parts, splits, split_depth;
  int64_t blocks() const { return row_tiles * column_tiles * parts * splits; }
  Grid grid() const {
    return {static_cast<unsigned>(row_tiles), static_cast<unsigned>(column_tiles), static_cast<unsigned>(splits),
            static_cast<int>(split_depth)};
  }
};

/// Plans one grid for `parts` products of at most these extents. If there are too few tiles to fill a large GPU, splits the depth into
/// pieces of at least kMinSplitDepth. The plan does not depend on the device, so the summation order is the same everywhere.
inline Plan plan(TileSize tile, int64_t rows, int64_t columns, int64_t depth, int64_t parts = 1) {
  constexpr int64_t kWantedBlocks = 256;                // two for each of the 108 to 132 multiprocessors of an A100 or H100
  constexpr int64_t kMinSplitDepth = 128;               // eight steps; smaller splits cost more to store and add than they save
  constexpr int64_t kMaxSplitDepth = int64_t{1} << 29;  // positions inside a split are ints
  constexpr int64_t kStep = 16;                         // depth of a tile
  Plan result{ceil_div(rows, tile.rows), ceil_div(columns, tile.columns), parts, 1, 0};
  const int64_t useful = depth / kMinSplitDepth, wanted = ceil_div(kWantedBlocks, result.blocks());
  const int64_t splits = useful < wanted ? useful : wanted;
  result.split_depth = round_up(ceil_div(depth, splits < 1 ? 1 : splits), kStep);
  if (result.split_depth > kMaxSplitDepth) result.split_depth = kMaxSplitDepth;
  result.splits = ceil_div(depth, result.split_depth);
  return result;
}

}  // namespace skewbench::gemm
