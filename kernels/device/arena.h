// Host memory that other processes of this host may read in place.
//
// An arena is an anonymous file (memfd), mapped at its full size from the start.
// Pages are committed on first write. The file is not in /dev/shm, which many containers limit to 64 MB.
// It disappears when the last process that has it open exits or is killed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <vector>

namespace skewbench {

class Arena {
 public:
  /// Reserves `bytes` of address space. Only used pages take memory. Throws on failure.
  explicit Arena(int64_t bytes);
  ~Arena();
  Arena(const Arena&) = delete;
  Arena& operator=(const Arena&) = delete;

  /// Returns zeroed memory aligned to a cache line (to a page if large), or null if the arena is full.
  void* allocate(int64_t bytes);
  void release(void* allocation, int64_t bytes);

  bool holds(const void* pointer) const { return pointer >= begin_ && pointer < begin_ + bytes_; }
  int64_t offset_of(const void* pointer) const { return static_cast<const std::byte*>(pointer) - begin_; }
  int file() const { return file_; }  ///< descriptor, which other processes open as /proc/PID/fd/N
  int64_t bytes() const { return bytes_; }

 private:
  int file_ = -1;
  int64_t bytes_, used_ = 0;
  std::byte* begin_ = nullptr;
  std::map<int64_t, std::vector<void*>> released_;  // by size, zeroed
};

}  // namespace skewbench
