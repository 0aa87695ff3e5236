// Properties of the selected GPU that decide which kernel versions it can run. Cheap to include in .cu files.
// Without a device, the answers are those of an Ampere GPU.
#pragma once

#include <iosfwd>

namespace skewbench::device {

/// Every GPU from sm_80 on has this much per block. Kernels use no more, so these GPUs all choose the same versions.
inline constexpr int kAmpereSharedBytes = 99 * 1024;

/// Returns the static and dynamic shared memory that a block may use, at most kAmpereSharedBytes.
int shared_bytes_per_block();

/// Returns why the device has no tf32 tensor cores, or "" if it has.
std::string why_no_tf32();

}  // namespace skewbench::device
