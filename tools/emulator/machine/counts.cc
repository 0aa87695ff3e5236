#include "tools/emulator/machine/counts.h"

#include <sys/mman.h>

#include <atomic>
#include <bit>

#include "base/error.h"
#include "tools/emulator/machine/block.h"
#include "tools/emulator/runtime/device_memory.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr uint32_t kLaunchBits = (1u << 28) - 1;

/// Tracks the device bytes that a launch accessed. Each four bytes have a word with a 28-bit launch number and one bit
/// per byte, so nothing needs clearing between launches.
class TouchedBytes {
 public:
  TouchedBytes() {
    void* const memory =
        mmap(nullptr, device_range_bytes(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    REQUIRE(memory != MAP_FAILED, "cannot reserve {} bytes of address space for counting", device_range_bytes());
    words_ = static_cast<std::atomic<uint32_t>*>(memory);
  }

  /// Returns the number of bytes accessed for the first time.
  uint32_t touch(uint64_t offset, uint32_t bytes, uint32_t launch) {
    uint32_t found = 0;
    for (uint64_t word = offset / 4; word <= (offset + bytes - 1) / 4; ++word) {
      const uint64_t first = std::max(offset, 4 * word), end = std::min(offset + bytes, 4 * word + 4);
      const uint32_t mask = ((1u << (end - first)) - 1) << first % 4;
      uint32_t before = words_[word].load(std::memory_order_relaxed), after;
      do after = (before >> 4 == launch ? before : launch << 4) | mask;
      while (!words_[word].compare_exchange_weak(before, after, std::memory_order_relaxed));
      found +=
          static_cast<uint32_t>(std::popcount(after) - std::popcount(before >> 4 == launch ? before : launch << 4));
    }
    return found;
  }

 private:
  std::atomic<uint32_t>* words_;
};

}  // namespace

void count_access(Counts& counts, uint32_t launch, uint64_t address, uint32_t bytes, Access access) {
  static TouchedBytes read, written;
  const uint64_t offset = address - device_base;
  if (offset >= device_range_bytes()) return;  // a fault, unless checks find it first
  if (reads(access)) {
    counts.global_bytes_read += bytes;
    counts.distinct_bytes_read += read.touch(offset, bytes, launch & kLaunchBits);
  }
  if (writes(access)) {
    counts.global_bytes_written += bytes;
    counts.distinct_bytes_written += written.touch(offset, bytes, launch & kLaunchBits);
  }
}

}  // namespace skewbench::cuda_on_cpu
