// Per-block state of the checks.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <vector>

#include "tools/emulator/machine/happens_before.h"
#include "tools/emulator/machine/race_cells.h"
#include "tools/emulator/machine/thread.h"
#include "tools/emulator/runtime/device_memory.h"

namespace skewbench::cuda_on_cpu {

/// Bytes of shared memory that were written since the block began.
class WrittenBytes {
 public:
  explicit WrittenBytes(uint32_t max_bytes) : words_(max_bytes / 64 + 2) {}
  void clear(uint32_t bytes) { std::fill_n(words_.begin(), bytes / 64 + 1, 0); }
  void set(uint32_t offset, uint32_t bytes) {  // bytes <= 16, within an aligned 64
    words_[offset / 64] |= mask(bytes) << offset % 64;
  }
  bool is_set(uint32_t offset, uint32_t bytes) const {
    return (~words_[offset / 64] >> offset % 64 & mask(bytes)) == 0;
  }

 private:
  static uint64_t mask(uint32_t bytes) { return (uint64_t{1} << bytes) - 1; }
  std::vector<uint64_t> words_;
};

/// Words of shared memory that a cp.async will write.
struct PendingWords {
  static constexpr uint16_t kNoThread = 0;
  std::vector<uint16_t> thread_plus_1;  ///< per word, the thread that issued the copy
  uint32_t count = 0;
};

/// Caches the allocation that each instruction accessed last.
class AllocationCache {
 public:
  void clear() { std::fill_n(begin_, kSlots, ~uint64_t{0}); }
  bool has(const SourceLine* location, uint64_t address, uint32_t bytes) const {
    const std::size_t i = slot(location);
    return address >= begin_[i] && address + bytes <= end_[i];
  }
  void insert(const SourceLine* location, const Allocation& allocation) {
    const std::size_t i = slot(location);
    begin_[i] = allocation.begin;
    end_[i] = allocation.end();
  }

 private:
  static constexpr std::size_t kSlots = 64;
  static std::size_t slot(const SourceLine* location) {
    return reinterpret_cast<uintptr_t>(location) / sizeof(SourceLine) % kSlots;
  }
  uint64_t begin_[kSlots] = {}, end_[kSlots] = {};
};

struct BlockChecks {
  explicit BlockChecks(uint32_t max_shared_bytes);
  ~BlockChecks();
  BlockChecks(const BlockChecks&) = delete;
  BlockChecks& operator=(const BlockChecks&) = delete;

  void start_launch() { allocations.clear(); }
  void start_block(uint32_t threads, uint32_t shared_bytes);

  HappensBefore order;
  WrittenBytes written;
  PendingWords pending_words;
  Cells shared_cells;
  uint32_t run = 0;  ///< number of blocks run; the epoch of shared_cells
  AllocationCache allocations;

 private:
  std::size_t cell_bytes_ = 0;
};

/// The cells of device memory, by offset from device_base.
Cells global_cells();
/// Releases the cells of a freed allocation.
void drop_global_cells(const Allocation& allocation);

/// Locks the global cells of the 256 bytes around an address. Needed when blocks run on several OS threads.
class CellLock {
 public:
  CellLock(uint64_t address, bool is_needed);
  ~CellLock();
  CellLock(const CellLock&) = delete;
  CellLock& operator=(const CellLock&) = delete;

 private:
  std::atomic_flag* flag_;
};

}  // namespace skewbench::cuda_on_cpu
