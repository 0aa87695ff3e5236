// Helpers for CUDA kernel launchers. Needs no CUDA header, so both .cu and .cc files can include it.
#pragma once

#include <cstdint>
#include <initializer_list>

#include "base/integers.h"

struct CUstream_st;

namespace skewbench::device {

using Stream = CUstream_st*;  ///< cudaStream_t; null is the default stream

inline constexpr int kWarp = 32;

inline constexpr int64_t kMaxBlocks = 2147483647;  ///< grid limit in x
inline constexpr int64_t kMaxBlocksY = 65535;      ///< grid limit in y and z

/// Maximum blocks of a grid-stride launch, enough to fill the largest GPU (132 multiprocessors x 16 blocks,
/// rounded up). Tests lower it (test_arrays::FewBlocks) so that small arrays need several loop iterations.
inline int64_t max_grid_stride_blocks = 4096;

/// Number of blocks for a grid-stride loop over `work` items with `block` threads per block,
/// clamped to [1, max_grid_stride_blocks].
inline unsigned grid_stride_blocks(int64_t work, int64_t block) {
  const int64_t wanted = ceil_div(work, block);
  return static_cast<unsigned>(wanted < 1 ? 1 : wanted > max_grid_stride_blocks ? max_grid_stride_blocks : wanted);
}

/// Whether `pointer` is aligned, by default for 16-byte accesses.
inline bool is_aligned(const void* pointer, uintptr_t bytes = 16) {
  return reinterpret_cast<uintptr_t>(pointer) % bytes == 0;
}

}  // namespace skewbench::device
