// Kernels whose sectors and bank conflicts are easy to work out on paper, for access_patterns_cuda_test.cc.
#pragma once

#include "tools/emulator/tests/instructions.h"

namespace skewbench::cuda_on_cpu {

/// Thread t accesses `bytes` (1, 4, 8 or 16) at offset first + t / repeat * stride.
struct AccessPattern {
  uint32_t bytes, stride;
  uint32_t first = 0, repeat = 1;
};

inline constexpr uint32_t kPatternBytes = 8192;  ///< size of the global and of the shared array

/// These make one access per thread.
KERNEL void load_global_pattern(const char* global, AccessPattern pattern);
KERNEL void store_shared_pattern(AccessPattern pattern);
/// A cp.async of 16 bytes. Only the first `sources` threads read, and the others fill with zeros.
KERNEL void copy_pattern(const char* global, AccessPattern from, AccessPattern to, uint32_t sources);
/// An ldmatrix of two matrices, with rows that are `stride` bytes apart.
KERNEL void load_matrix_pattern(uint32_t stride);
/// Even lanes store a float to `global`, and odd lanes to shared memory, in one instruction.
KERNEL void store_generic_pattern(float* global);

/// In iteration i of `rounds`, the quarter i % 4 of a warp loads its floats of row i. Then all lanes load row 0.
KERNEL void load_in_turns(const float* rows, uint32_t rounds);
/// Lane l loads its float of rows 0 to l / 8. Then all lanes load row 0.
KERNEL void load_triangle(const float* rows);

}  // namespace skewbench::cuda_on_cpu
