// Multi-tensor launches: one CUDA launch handles all tensors of a flat vector, which a table in device memory lists.
//
// An operation takes the table as its last argument, `segments`. Its pointers and random stream are then those of the
// whole vector and message, and its problem is that of the longest tensor. Results are bit-identical to one call per
// tensor. segment_table.h builds tables. Host versions do not support tables.
//
// TILES. A kernel cuts each tensor into tiles of a size of its choice, usually one per thread block.
// The first tile of tensor s has the number s + floor(coordinates before s / size). So one table serves all sizes,
// at the cost of at most one idle tile per tensor. find_tile() in bits.cuh inverts this numbering.
#pragma once

#include "base/integers.h"

namespace skewbench::quantize {

/// One tensor's place in a flat vector and in a message.
struct Segment {
  int64_t offset = 0;  ///< offset in the vector and in the random stream; a multiple of 4
  int64_t count = 0;   ///< coordinates, at least 1
  int64_t at = 0;      ///< offset in the message, or in the values of a sparse operation

  // Only for sparse.h.
  int64_t k = 0;           ///< selected coordinates
  int64_t indices_at = 0;  ///< offset of their indices
  float factor = 1;        ///< multiplies Gather's factor

  // SegmentTable sets these.
  int32_t index = 0;                       ///< row in the table
  int64_t count_before = 0, k_before = 0;  ///< sums over the earlier segments

  /// The number of its first tile of `size` coordinates.
  SKEWBENCH_HOST_DEVICE int64_t first_tile(int64_t size) const { return index + count_before / size; }
};

/// A view of a table. Without one, an operation handles the single tensor that its problem describes.
struct Segments {
  const Segment* table = nullptr;  ///< [size], in device memory
  int32_t size = 1;
  int64_t count = 0, k = 0;  ///< sums over all segments

  /// The number of tiles of `tile_size` coordinates, including idle ones.
  int64_t tiles(int64_t tile_size) const { return ceil_div(count, tile_size) + size - 1; }
  /// Like tiles(), for the selected coordinates.
  int64_t sparse_tiles(int64_t tile_size) const { return ceil_div(k, tile_size) + size - 1; }
};

/// Returns the tensors that an operation handles: those of its table, or else the single one.
template <class Arguments>
Segments launch_segments(const Arguments& a) {
  if (a.segments.table) return a.segments;
  Segments single{.count = a.problem.count};
  if constexpr (requires { a.problem.k; }) single.k = a.problem.k;
  return single;
}

}  // namespace skewbench::quantize
