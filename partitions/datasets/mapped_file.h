// Memory-mapped samples. A dataset may be larger than memory, and all ranks on a host use the same page cache.
#pragma once

#include <signal.h>
#include <sys/stat.h>

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>

namespace skewbench::partitions {

class MappedSamples {
 public:
  /// Maps `count` samples of `sample_bytes` each, starting at byte `offset`. `name` is used in messages.
  /// Throws if the file is too short. If a later access fails through truncation or a disk error,
  /// the signal handler cannot throw, so it prints a message and exits with code 1.
  MappedSamples(const std::string& path, const std::string& name, int64_t offset, int64_t count, int64_t sample_bytes);
  ~MappedSamples();
  MappedSamples(const MappedSamples&) = delete;
  MappedSamples& operator=(const MappedSamples&) = delete;

  std::span<const std::byte> bytes() const { return {first_, static_cast<std::size_t>(count_ * sample_bytes_)}; }
  const std::string& path() const { return path_; }
  const std::string& name() const { return name_; }
  int64_t offset() const { return offset_; }
  int64_t sample_bytes() const { return sample_bytes_; }

  /// Starts reading the sample at this address without blocking, so the reads of a batch overlap.
  void prefetch(const std::byte* sample) const;

  /// Throws if the file was modified after it was opened.
  void require_unchanged() const;

 private:
  static void explain_bus_error(int, siginfo_t* info, void*);

  std::string path_, name_;
  int64_t offset_, count_, sample_bytes_;
  int descriptor_ = -1;
  struct stat opened_{};
  void* pages_ = nullptr;  // page-aligned mapping that contains the samples
  std::size_t pages_bytes_ = 0;
  const std::byte* first_ = nullptr;
};

}  // namespace skewbench::partitions
