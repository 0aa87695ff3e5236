// Sparsification: selects coordinates of a tensor, and gathers and scatters their values.
//
// MESSAGE of k coordinates: k floats. Top-k appends k ascending int32 indices, for 64 bits per coordinate.
// Random-k draws the same indices on all workers and sends only values, for 32 bits.
//
// SELECTION. Stich, Cordonnier, Jaggi, "Sparsified SGD with memory", NIPS 2018, definition 2.2.
// It is contractive: the squared norm of the remainder is at most (1 - k / n) ||x||^2.
// Indices ascend and are identical in all implementations.
//   TopK         exactly k coordinates of largest magnitude, ordered by their bits without the sign.
//                -0 equals 0, and NaN ranks above infinity (by payload), so a diverged coordinate is sent first.
//                Ties go to the lowest index.
//   RandomK      k without replacement: every coordinate draws 32 bits, and TopK selects among the draws.
//                All subsets are equally likely except for ties (one pair in 2^32). It parallelises freely and
//                costs one pass over n. If indices are not sent, all workers must use the stream of worker 0.
//                Each tensor starts at its own offset in the stream.
//   Significant  Gaia's filter (Hsieh et al., NSDI 2017; kevinhsieh/non_iid_dml, src/server/tablet-server.cpp,
//                send_mirror_updates). An accumulated update v_i is significant if |v_i / w_i| > threshold:
//                never if v_i is 0, otherwise always if w_i is 0.
//                The test is !(|v_i| <= threshold * |w_i|) in double, where the product of two floats is exact.
//                Unlike in that code, a NaN in v or w is significant, so a diverged coordinate is sent.
//
// Error feedback (algorithm 1 of Stich et al.) adds the update to a memory, selects from the memory and
// removes the values with Take. The remainder is the next step's memory, and sent + kept = given, bit for bit.
// Without error feedback, a factor n / k makes random-k unbiased.
// With it the factor is omitted, because it would break the contraction.
//
// Values are only copied, so NaN, infinity and denormals arrive unchanged. T is float, or double on the host.
#pragma once

#include "base/philox.h"
#include "kernels/quantize/operation.h"

namespace skewbench::quantize {

/// k coordinates of a tensor of n.
struct Sparse {
  int64_t count;  ///< n in [1, 2^31 - 1]
  int64_t k;      ///< in [1, n]
};

/// Returns why the problem is invalid, or "".
std::string why_not(const Sparse& problem);

/// Writes the indices [k] of the largest magnitudes of x [n].
struct TopK {
  Sparse problem;
  const float* x;
  int32_t* indices;
  Segments segments{};
  int64_t bytes_read() const { return 4 * problem.count; }
  int64_t bytes_written() const { return 4 * problem.k; }
};

/// Draws indices [k] from [0, n).
struct RandomK {
  Sparse problem;
  Draws draws;
  int32_t* indices;
  Segments segments{};
  int64_t bytes_read() const { return 0; }
  int64_t bytes_written() const { return 4 * problem.k; }
};

struct Significance {
  int64_t count;     ///< in [1, 2^31 - 1]
  double threshold;  ///< finite and not negative; rounded to T
};
std::string why_not(const Significance& problem);

/// Counts the significant coordinates of v [count] in *found and lists them, ascending, in indices [count].
/// The rest is undefined.
template <class T>
struct Significant {
  Significance problem;
  const T* v;
  const T* w;
  int32_t* indices;
  int64_t* found;
  int64_t bytes_read() const { return 8 * problem.count; }
  int64_t bytes_written() const { return 8; }  ///< where nothing is significant
};

// Below, indices [k] must ascend strictly within [0, n). The host checks this; a device does not.
// There, Scatter skips indices out of range, because a header mismatch is reported only after decoding.

/// values[j] = factor * x[indices[j]]; a factor of 1 copies exactly.
struct Gather {
  Sparse problem;
  const int32_t* indices;
  const float* x;
  float factor;
  float* values;
  Segments segments{};
  int64_t bytes_read() const { return 8 * problem.k; }
  int64_t bytes_written() const { return 4 * problem.k; }
};

/// values[j] = x[indices[j]], and x[indices[j]] = 0.
template <class T>
struct Take {
  Sparse problem;
  const int32_t* indices;
  T* x;
  T* values;
  Segments segments{};
  int64_t bytes_read() const { return 8 * problem.k; }
  int64_t bytes_written() const { return 8 * problem.k; }
};

/// Writes `values` to out [n] at the indices and zeros elsewhere. If `add` is set, only adds them at the indices.
template <class T>
struct Scatter {
  Sparse problem;
  const int32_t* indices;
  const T* values;
  T* out;
  bool add;
  Segments segments{};
  int64_t bytes_read() const { return (add ? 12 : 8) * problem.k; }
  int64_t bytes_written() const { return 4 * (add ? problem.k : problem.count); }
};

SKEWBENCH_LAUNCHERS(launch, TopK);
SKEWBENCH_LAUNCHERS(launch, RandomK);
SKEWBENCH_LAUNCHERS(launch, Significant<float>);
SKEWBENCH_LAUNCHERS(launch, Gather);
SKEWBENCH_LAUNCHERS(launch, Take<float>);
SKEWBENCH_LAUNCHERS(launch, Scatter<float>);

// Scratch memory of the CUDA versions.
inline constexpr int64_t kSelectChunk = 2048;  ///< keys that a block compares with the threshold
inline constexpr int64_t kMaskChunk = 8192;    ///< coordinates whose bits a block writes

/// A selection's zero-initialised scratch memory per tensor: histograms, the selection so far, and a block counter.
template <int version>
inline constexpr int64_t kSelectZeros = (version == 1 ? 4 * 256 : 3 * 2048) * 4 + 16;

/// The whole scratch memory, which adds a count for each chunk.
template <int version>
int64_t select_bytes(const Segments& segments) {
  return kSelectZeros<version> * segments.size + 8 * segments.tiles(kSelectChunk);
}

/// Offset of random-k's random numbers, which follow in whole quads.
template <int version>
int64_t numbers_begin(const Segments& segments) {
  return round_up(select_bytes<version>(segments), 16);
}

}  // namespace skewbench::quantize
