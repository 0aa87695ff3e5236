// Measures a codec's error, and verifies it against the scalar references of kernels/quantize.
// The reference of a compressed round calls the codec itself, so it cannot show that the codec is wrong.
#pragma once

#include <string>
#include <vector>

#include "comm/codec/codecs.h"

namespace skewbench::bench_comm {

/// The inputs with which a reference encodes one worker's vector.
struct CodecInput {
  const Parameters& parameters;
  const std::vector<float>& x;
  const std::vector<std::vector<float>>& all;  ///< [worker], for a scale that the workers share
  Draws draws;                                 ///< of this worker and round

  int64_t count() const { return std::ssize(x); }
};

/// Returns what the message of `x` must decode to, bit for bit. It must not call the codec's class.
using CodecReference = std::vector<float> (*)(const CodecInput&);

/// Returns null if the codec has no reference.
CodecReference find_codec_reference(const codec::Choice& choice);

struct CodecCheck {
  double error;          ///< ||C(x) - x|| / ||x|| in the 2-norm, for standard normal x and without error feedback
  std::string mismatch;  ///< the first difference from the reference, if there is one
};

inline constexpr int64_t kCodecCheckVectors = 4;  ///< the fewest that check_codec() holds at a time

/// Encodes and decodes vectors of `count` elements on the host. `reference` may be null. Does not communicate.
CodecCheck check_codec(const codec::Choice& choice, int64_t count, CodecReference reference);

}  // namespace skewbench::bench_comm
