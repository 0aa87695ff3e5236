#include "tools/emulator/machine/race_cells.h"

#include <bit>

namespace skewbench::cuda_on_cpu {
namespace {

/// The reads or the atomics of a cell.
struct Set {
  uint32_t &first, &mask;
  uint8_t& warp;
};

Set reads(Cell& cell) { return {cell.read_first, cell.read_mask, cell.read_warp}; }
Set atomics(Cell& cell) { return {cell.atomic_first, cell.atomic_mask, cell.atomic_warp}; }

constexpr int kAllOrdered = -1;

/// Returns a member that is not ordered before `by`, or kAllOrdered.
/// If a member is unordered at the set's first stamp, it is also unordered at its own stamp, which is no earlier.
int unordered_member(const Set& set, const Accessor& by) {
  if (set.warp == Cell::kNone || by.order.is_before_full(set.first)) return kAllOrdered;
  if (set.warp == by.warp && ((set.mask & ~by.lane_bit) == 0 || by.order.is_before_warp(set.first, by.warp)))
    return kAllOrdered;
  for (uint32_t rest = set.mask; rest != 0; rest &= rest - 1) {
    const auto bit = static_cast<uint32_t>(std::countr_zero(rest));
    const uint32_t u = 32u * set.warp + bit;
    if (set.warp != Cell::kSeveral) {
      if (!by.order.is_ordered(set.first, u, by.thread)) return static_cast<int>(u);
    } else if (bit != by.warp && !by.order.is_some_lane_ordered(set.first, bit, by.thread)) {
      return static_cast<int>(32 * bit);  // the exact lane is unknown
    }
  }
  return kAllOrdered;
}

bool may_replace(const Set& set, const Accessor& by) {
  if (set.warp != Cell::kSeveral) return unordered_member(set, by) == kAllOrdered;
  return by.order.is_before_full(set.first) || by.order.are_warps_ordered(set.first, set.mask, by.thread);
}

/// Adds `by` to the set. Returns true if it replaces the earlier members.
bool insert(Set set, const Accessor& by) {
  if (may_replace(set, by)) {
    set.first = by.order.now();
    set.mask = by.lane_bit;
    set.warp = static_cast<uint8_t>(by.warp);
    return true;
  }
  if (set.warp == by.warp) {
    set.mask |= by.lane_bit;
  } else {
    set.mask = (set.warp == Cell::kSeveral ? set.mask : 1u << set.warp) | 1u << by.warp;
    set.warp = Cell::kSeveral;
  }
  return false;
}

void put(Cell& cell, const Accessor& by) {
  switch (by.access) {
    case Access::read:
      if (insert(reads(cell), by)) cell.read_location = by.location;
      break;
    case Access::write:
      cell.writer = static_cast<uint16_t>(by.thread);
      cell.write_stamp = by.order.now();
      cell.write_location = by.location;
      // All reads and atomics are ordered before this write.
      cell.read_warp = Cell::kNone;
      cell.atomic_warp = Cell::kNone;
      break;
    case Access::atomic:
    case Access::atomic_write:
      insert(atomics(cell), by);
      break;
    case Access::atomic_read:
      break;  // a race with a later plain write is not detected
  }
}

/// Returns a member of the set, or a thread in a member's warp.
uint32_t any_member(uint8_t warp, uint32_t mask) {
  const auto bit = static_cast<uint32_t>(std::countr_zero(mask));
  return warp == Cell::kSeveral ? 32 * bit : 32u * warp + bit;
}

/// Whether `by` has acquired the accesses of other blocks to the cell.
bool has_acquired(const Cell& cell, const Accessor& by) {
  if (by.others == nullptr || !by.others->is_used()) return false;
  const InterBlockOrder::Acquirer me{by.block, by.thread, by.order};
  if ((cell.writer & Cell::kSeveralBlocks) != 0)
    return by.others->has_acquired(cell.block != by.block ? cell.block : cell.write_stamp, me);
  const auto acquired = [&](uint32_t thread, uint32_t stamp) {
    return by.others->has_acquired(cell.block, thread, stamp, me);
  };
  const auto acquired_set = [&](uint8_t warp, uint32_t mask, uint32_t first) {
    return warp == Cell::kNone || acquired(any_member(warp, mask), first);
  };
  return (cell.writer == Cell::kNoThread || acquired(cell.writer, cell.write_stamp)) &&
         acquired_set(cell.read_warp, cell.read_mask, cell.read_first) &&
         acquired_set(cell.atomic_warp, cell.atomic_mask, cell.atomic_first);
}

void begin(Cell& cell, const Accessor& by) {
  if (by.access == Access::atomic_read) return;
  cell = Cell{};
  cell.epoch = by.epoch;
  cell.block = by.block;
  put(cell, by);
}

/// Adds an access to a cell that belongs to another block or to several.
Conflict add_cross_block_access(Cell& cell, const Accessor& by) {
  const bool has_reads = cell.read_warp != Cell::kNone, has_atomics = cell.atomic_warp != Cell::kNone;
  const bool has_write = (cell.writer & Cell::kNoThread) != Cell::kNoThread;
  if (!has_write && !(has_reads && writes(by.access)) && !(has_atomics && !is_atomic(by.access))) {
    if (by.access == Access::atomic_read) return {};
    if (cell.block != by.block) {
      cell.write_stamp = cell.block;
      cell.block = by.block;
    }
    cell.writer |= Cell::kSeveralBlocks;
    return {};
  }
  if (has_acquired(cell, by)) {
    begin(cell, by);
    return {};
  }
  const uint32_t other = cell.block != by.block ? cell.block : cell.write_stamp;
  if (has_write) return {true, Access::write, true, true, cell.writing_thread(), other, cell.write_location};
  if (has_reads && writes(by.access)) return {true, Access::read, true, true, 0, other, cell.read_location};
  return {true, Access::atomic, true, true, 0, other, 0};
}

Conflict in_block(Access access, uint32_t thread, int32_t location) {
  return {true, access, false, true, thread, 0, location};
}

}  // namespace

Conflict add_access(Cell& cell, const Accessor& by) {
  if (cell.epoch != by.epoch) {
    begin(cell, by);
    return {};
  }
  if (cell.block != by.block || (cell.writer & Cell::kSeveralBlocks) != 0) return add_cross_block_access(cell, by);
  if (cell.writer != Cell::kNoThread && !by.order.is_ordered(cell.write_stamp, cell.writer, by.thread) &&
      !(by.repeats && cell.writer / 32 == by.warp && cell.write_location == by.location))
    return in_block(Access::write, cell.writer, cell.write_location);
  if (writes(by.access))
    if (const int u = unordered_member(reads(cell), by); u != kAllOrdered)
      return in_block(Access::read, static_cast<uint32_t>(u), cell.read_location);
  if (!is_atomic(by.access))
    if (const int u = unordered_member(atomics(cell), by); u != kAllOrdered)
      return in_block(Access::atomic, static_cast<uint32_t>(u), 0);
  put(cell, by);
  return {};
}

Conflict Cells::add(uint64_t offset, uint32_t bytes, const Accessor& by) {
  for (uint64_t word = offset / 4; word <= (offset + bytes - 1) / 4; ++word) {
    Cell& cell = words[word];
    const bool is_split = cell.epoch == by.epoch && (cell.writer & Cell::kSplit) != 0;
    if (bytes >= 4 && !is_split) {
      if (const Conflict conflict = add_access(cell, by); conflict.exists) return conflict;
      continue;
    }
    Cell* const parts = single_bytes + 4 * word;
    if (!is_split) {
      for (int i = 0; i < 4; ++i) parts[i] = cell;
      cell.epoch = by.epoch;
      cell.writer = Cell::kSplit | Cell::kNoThread;
    }
    const uint64_t first = bytes >= 4 ? 0 : offset % 4, count = bytes >= 4 ? 4 : bytes;
    for (uint64_t i = first; i < first + count; ++i)
      if (const Conflict conflict = add_access(parts[i], by); conflict.exists) return conflict;
  }
  return {};
}

}  // namespace skewbench::cuda_on_cpu
