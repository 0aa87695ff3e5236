// Device counters with which the blocks of a launch find out which of them finishes last (last_block.cuh).
#pragma once

#include "kernels/device/launch.h"

namespace skewbench::device {

inline constexpr int64_t kCounters = 4096;  ///< per stream

/// Returns the kCounters counters of an OwnedStream or of the default stream, and throws for any other stream.
/// They are zero before and after every kernel. A graph keeps the counters of the stream that captured it,
/// so it must not run concurrently with that stream's other work. Only the first call for the default stream allocates.
unsigned* counters(Stream stream);

}  // namespace skewbench::device
