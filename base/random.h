// Counter-based random numbers: Philox4x32-10 (Salmon et al., "Parallel random numbers: as easy as 1, 2, 3", SC'11).
//
// A Random is a stream keyed by (seed, worker, step, purpose). Streams with different keys are independent.
// The same key gives the same numbers on every rank, regardless of time or other streams,
// so no draw depends on the number of ranks. The std:: distributions are avoided because they differ between libraries.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "base/philox.h"

namespace skewbench {

class Random {
 public:
  /// Key = seed (64 bits); counter = (block, purpose, worker, step). At most 2^32 blocks of four words per stream.
  Random(uint64_t seed, uint32_t worker, uint32_t step, Purpose purpose);

  uint32_t bits();             ///< uniform 32 bits
  uint64_t bits64();           ///< uniform 64 bits
  double uniform();            ///< uniform in [0, 1), 53 bits
  uint64_t below(uint64_t n);  ///< uniform in [0, n), n > 0, without bias (rejection)
  double normal();             ///< standard normal (Box-Muller, cosine branch only: one draw, two uniforms)
  /// Logarithm of a Gamma(shape, 1) draw, shape > 0 (Marsaglia-Tsang).
  /// Stays finite for shape << 1, where the draw itself underflows.
  double log_gamma_draw(double shape);

 private:
  uint32_t key_low_, key_high_;
  PhiloxBlock counter_, block_{};
  uint32_t used_ = 4;  // words of block_ already consumed
};

/// A uniformly random permutation of 0 .. n-1 (Fisher-Yates from the top).
std::vector<int64_t> permutation(int64_t n, Random random);

}  // namespace skewbench
