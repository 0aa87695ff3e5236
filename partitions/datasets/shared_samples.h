// Decoded samples that the processes of a host share through an anonymous file (memfd).
// The file has no name and is not in /dev/shm. It disappears with the last process that uses it, also after a kill.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

#include "base/process_file.h"
#include "kernels/base/aligned.h"

namespace skewbench::partitions {

class SharedSamples {
 public:
  /// Moves the samples into a new file, piece by piece, so that they are never in memory twice. Throws on failure.
  explicit SharedSamples(AlignedVector<std::byte> samples);
  /// Maps the samples of another object, which must exist until this returns.
  /// Throws if they cannot be reached, as from another container.
  explicit SharedSamples(const ProcessFile& address);
  ~SharedSamples();
  SharedSamples(const SharedSamples&) = delete;
  SharedSamples& operator=(const SharedSamples&) = delete;

  std::span<const std::byte> bytes() const { return {static_cast<const std::byte*>(pages_), address_.bytes}; }
  const ProcessFile& address() const { return address_; }

 private:
  ProcessFile address_;
  void* pages_ = nullptr;
  bool owns_descriptor_ = false;
};

}  // namespace skewbench::partitions
