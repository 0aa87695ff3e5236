// Shadow memory of the race detector. A cell tracks four bytes of shared or global memory.
//
// A cell holds the last write and the sets of reads and of atomics since then.
// A set is one warp with a lane mask, or a mask of warps, plus the stamp of its first member.
// A new member replaces the set if the whole set is ordered before it, which is safe by transitivity. The members of a
// set are therefore mutually unordered, and all are on the same side of every later synchronisation of the block.
//
// In global memory, a cell is owned by one block. It has several owners if they all only read it or all only update
// it atomically, and then records the last two. Any other access by a second block in the same launch is a race,
// unless that block has acquired all accesses of the first (InterBlockOrder).
// In that case, ownership passes to the second block.
//
// A word with 1-byte or 2-byte accesses is split into one cell per byte, so neighbouring bytes do not race.
#pragma once

#include <cstdint>

#include "tools/emulator/machine/happens_before.h"
#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {

struct Cell {
  static constexpr uint16_t kSplit = 0x8000, kSeveralBlocks = 0x4000, kNoThread = 0x3FFF;
  static constexpr uint8_t kNone = 0xFF, kSeveral = 0xFE;  ///< special warp numbers

  uint32_t epoch = 0;        ///< launch (global memory) or block run (shared); a stale cell counts as empty
  uint32_t block = 0;        ///< latest owner; 0 for shared memory
  uint32_t write_stamp = 0;  ///< with several owners: the one before `block`
  uint32_t read_first = 0, read_mask = 0;
  uint32_t atomic_first = 0, atomic_mask = 0;
  uint16_t writer = kNoThread;                     ///< thread or kNoThread, and flags
  uint8_t read_warp = kNone, atomic_warp = kNone;  ///< warp of each set
  int32_t write_location = 0, read_location = 0;   ///< packed locations of the last write and first read (inspect.cc)

  uint32_t writing_thread() const { return writer & kNoThread; }
};
static_assert(sizeof(Cell) == 40);

struct Accessor {
  const HappensBefore& order;
  const InterBlockOrder* others;  ///< null for shared memory
  uint32_t epoch, block;
  uint32_t thread, warp, lane_bit;
  Access access;
  int32_t location;
  bool repeats = false;  ///< the write stores the value already there
};

/// An earlier access that races with the new one.
struct Conflict {
  bool exists = false;
  Access access = Access::read;
  bool is_other_block = false;
  bool is_known = false;  ///< whether the thread or block is identified
  uint32_t thread = 0;    ///< if in this block
  uint32_t block = 0;     ///< if in another block
  int32_t location = 0;   ///< 0: not recorded
};

/// Adds an access to an unsplit cell, unless it conflicts with an earlier one.
Conflict add_access(Cell& cell, const Accessor& by);

/// The cells of a memory range: one per word, or four for a split word. A zeroed cell is empty.
struct Cells {
  Cell* words = nullptr;
  Cell* single_bytes = nullptr;

  /// Adds an access of 1, 2 or 4n bytes, aligned to its size or to 4. A conflict leaves the cells unchanged.
  Conflict add(uint64_t offset, uint32_t bytes, const Accessor& by);
};

}  // namespace skewbench::cuda_on_cpu
