// Decodes a range of a tensor's coordinates on the host, so that the caller can use the values while they are
// in the cache.
//
// Each function does what run_host() does, for coordinates [begin, end) alone. `out` has end - begin elements,
// and out[0] belongs to coordinate `begin`. It throws unless 0 <= begin < end <= n and `begin` is a multiple of kGroup.
#pragma once

#include "base/error.h"
#include "kernels/quantize/qsgd.h"
#include "kernels/quantize/scaled_sign.h"
#include "kernels/quantize/sparse.h"

namespace skewbench::quantize {

void decode_range(const QsgdDecode& arguments, int64_t begin, int64_t end);
void decode_range(const ScaledSignDecode& arguments, int64_t begin, int64_t end);

/// The range that begins at 0 checks all indices. Other ranges of a damaged message may miss values,
/// but never write outside `out`.
template <class T>
void decode_range(const Scatter<T>& arguments, int64_t begin, int64_t end);

/// Throws unless [begin, end) is such a range of `count` coordinates.
inline void require_range(int64_t begin, int64_t end, int64_t count) {
  REQUIRE(0 <= begin && begin < end && end <= count && begin % kGroup == 0,
          "coordinates [{}, {}) of {}: a range must lie in its tensor and begin at a multiple of {}", begin, end, count,
          kGroup);
}

}  // namespace skewbench::quantize
