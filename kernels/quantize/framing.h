// The parts of a message that are not compressed: its header, and tensors that are sent uncompressed.
// The host versions are plain loops, and also serve as the references.
#pragma once

#include "kernels/quantize/operation.h"

namespace skewbench::quantize {

/// Identifies a message. The receiver rejects a mismatch in any field.
struct Header {
  uint32_t codec, layout;  ///< hashes of the codec's canonical name and of the transmitted layout
  uint32_t words, round;   ///< `words` includes the header

  SKEWBENCH_HOST_DEVICE bool operator==(const Header& other) const {
    return codec == other.codec && layout == other.layout && words == other.words && round == other.round;
  }
};

/// Writes the first four words of a message. Unlike an upload, it never waits for a staging buffer.
struct WriteHeader {
  Header header;
  uint32_t* message;
};

/// Both headers are equal until a check fails.
struct HeaderMismatch {
  Header found, expected;
};

/// Compares a message's header on a device, and keeps the first mismatch there. *mismatch starts as zeros.
struct CheckHeader {
  Header expected;
  const uint32_t* message;
  HeaderMismatch* mismatch;
};

enum class TransferKind : int32_t {
  pack,      ///< message = vector
  unpack,    ///< vector = message
  add,       ///< vector += message
  subtract,  ///< vector -= message
  zero,      ///< vector = 0; `from` is unused
};

/// A tensor that is sent uncompressed.
struct Dense {
  int64_t count;
};

/// Moves a tensor between a vector and a message. from [count] and to [count] must not overlap.
template <class T>
struct Transfer {
  Dense problem;
  TransferKind kind;
  const T* from;
  T* to;
  Segments segments{};

  /// Returns the arguments for one tensor, given those for the whole vector and message.
  SKEWBENCH_HOST_DEVICE Transfer for_segment(const Segment& s) const {
    if (kind == TransferKind::pack) return {{s.count}, kind, from + s.offset, to + s.at, segments};
    return {{s.count}, kind, kind == TransferKind::zero ? nullptr : from + s.at, to + s.offset, segments};
  }
};

SKEWBENCH_LAUNCHERS(launch, WriteHeader);
SKEWBENCH_LAUNCHERS(launch, CheckHeader);
SKEWBENCH_LAUNCHERS(launch, Transfer<float>);

}  // namespace skewbench::quantize
