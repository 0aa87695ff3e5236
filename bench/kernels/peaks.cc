#include "bench/kernels/peaks.h"

#include <unistd.h>

#include <algorithm>

#include "bench/throughput/clock.h"
#include "kernels/base/aligned.h"

namespace skewbench::bench_kernels {
namespace {

/// Scales an array in place, so every cache line counts as both read and written. A read-only loop uses one direction,
/// and a copy has an uncounted write-allocate read, so both reach half of this rate.
double memory_peak() {
  constexpr int64_t kPiece = 1 << 20;  // under 0.5 ms, so some pieces run undisturbed
  const int64_t count = round_up(2 * host_cache_bytes() / 4, kPiece);
  AlignedVector<float> array(static_cast<std::size_t>(count), 1.0f);
  float* const x = array.data();
  double best = 0;
  for (int64_t piece = 0; piece < 4 * count; piece += kPiece) {
    float* const from = x + piece % count;
    const double start = train::now();
#pragma omp simd
    for (int64_t i = 0; i < kPiece; ++i) from[i] *= 0.999f;
    best = std::max(best, 8.0 * kPiece / (train::now() - start));
    asm volatile("" : : "r"(x) : "memory");  // keeps the loop from being optimised away
  }
  return best;
}

}  // namespace

int64_t host_cache_bytes() {
  const long bytes = sysconf(_SC_LEVEL3_CACHE_SIZE);
  return bytes > 0 ? bytes : 32 << 20;
}

Peaks host_peaks() { return {memory_peak(), train::fma_peak(), 0, host_peaks}; }

}  // namespace skewbench::bench_kernels
