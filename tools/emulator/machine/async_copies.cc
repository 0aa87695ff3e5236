// cp.async: asynchronous copies from global to shared memory. A copy executes when it is waited for, so an early read
// sees poison, and any earlier access to its destination is an error. Without checks, copies execute immediately.
#include <fmt/format.h>

#include <algorithm>
#include <cstring>

#include "tools/emulator/machine/inspect.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

/// Checks a read of `bytes` that starts at an aligned address and may end within a word.
void inspect_source(MemoryAccess what, uint32_t bytes) {
  what.bytes = bytes / 4 * 4;
  if (what.bytes > 0) inspect_global(what);
  for (uint32_t i = what.bytes; i < bytes; ++i)
    inspect_global({what.block, what.me, what.address + i, 1, what.access, what.location});
}

/// Checks the read and the write of a copy. Called at both issue and completion, since a GPU may copy at any
/// time in between.
void inspect_copy(Block& block, MachineThread& me, const AsyncCopy& copy) {
  inspect_shared({block, me, copy.shared_address, copy.bytes, Access::write, copy.location});
  inspect_source({block, me, copy.global_address, copy.bytes, Access::read, copy.location}, copy.source_bytes);
}

void set_pending(Block& block, const MachineThread& me, const AsyncCopy& copy, bool is_pending) {
  PendingWords& pending_words = block.checks.pending_words;
  const auto first = pending_words.thread_plus_1.begin() + copy.shared_address / 4;
  std::fill_n(first, copy.bytes / 4, is_pending ? static_cast<uint16_t>(me.number + 1) : PendingWords::kNoThread);
  pending_words.count += is_pending ? copy.bytes / 4 : 0 - copy.bytes / 4;
}

void execute(MachineThread& me, const AsyncCopy& copy) {
  Block& block = *me.block;
  if (block.has_checks) {
    set_pending(block, me, copy, false);
    inspect_copy(block, me, copy);
  }
  std::byte* const to = me.shared + copy.shared_address;
  const std::byte* const from = locate(me, Space::global, copy.global_address);
  if (copy.source_bytes == 16) {  // the common case: one instruction instead of two calls
    std::memcpy(to, from, 16);
    return;
  }
  std::memset(to, 0, copy.bytes);
  std::memcpy(to, from, copy.source_bytes);
}

/// Executes the oldest groups of copies until `pending` groups remain.
void complete(MachineThread& me, std::size_t pending) {
  AsyncCopies& all = me.async;
  if (all.group_ends.size() <= pending) return;
  const std::size_t groups = all.group_ends.size() - pending, copies = all.group_ends[groups - 1];
  for (std::size_t i = 0; i < copies; ++i) execute(me, all.copies[i]);
  all.copies.erase(all.copies.begin(), all.copies.begin() + static_cast<std::ptrdiff_t>(copies));
  all.group_ends.erase(all.group_ends.begin(), all.group_ends.begin() + static_cast<std::ptrdiff_t>(groups));
  for (std::size_t& end : all.group_ends) end -= copies;
}

void check_alignment(Block& block, MachineThread& me, const AsyncCopy& copy) {
  if (copy.shared_address % copy.bytes == 0 && copy.global_address % copy.bytes == 0) return;
  block.fail_launch(
      me, cudaErrorMisalignedAddress, copy.location,
      fmt::format("cp.async of {} bytes from 0x{:x} to shared memory at offset {}: both must be multiples of {}",
                  copy.bytes, copy.global_address, copy.shared_address, copy.bytes));
}

}  // namespace

void check_pending_copies(const MemoryAccess& what) {
  const std::vector<uint16_t>& owners = what.block.checks.pending_words.thread_plus_1;
  for (uint64_t word = what.address / 4; word <= (what.address + what.bytes - 1) / 4; ++word)
    if (owners[word] != PendingWords::kNoThread)
      fail_access(what, cudaErrorLaunchFailure,
                  fmt::format("{}, where a cp.async of {} is still pending", describe_shared(what),
                              thread_name(what.block, owners[word] - 1u)));
}

void async_copy(Thread& thread, uint32_t shared_address, uint64_t global_address, uint32_t bytes, uint32_t source_bytes,
                const SourceLine* location) {
  Block& block = *thread.block;
  MachineThread& me = block.self(thread);
  const AsyncCopy copy{shared_address, bytes, global_address, std::min(source_bytes, bytes), location};
  if ((modes & kCounts) != 0 && copy.source_bytes > 0)
    count_access(block.counts, block.launch->number, global_address, copy.source_bytes, Access::read);
  if ((modes & kWarpCounts) != 0) {
    if (copy.source_bytes > 0)
      block.trace.access(me.number, location->ptx_line, Space::global, global_address, copy.source_bytes);
    block.trace.access(me.number, location->ptx_line, Space::shared, shared_address, bytes);
  }
  if (block.has_checks) {
    check_alignment(block, me, copy);
    inspect_copy(block, me, copy);
    set_pending(block, me, copy, true);
    me.async.copies.push_back(copy);
  } else {
    execute(me, copy);
  }
}

void async_commit(Thread& thread) {
  AsyncCopies& all = thread.block->self(thread).async;
  all.group_ends.push_back(all.copies.size());
}

void async_wait_group(Thread& thread, uint32_t pending) { complete(thread.block->self(thread), pending); }

void async_wait_all(Thread& thread) {
  async_commit(thread);
  complete(thread.block->self(thread), 0);
}

}  // namespace skewbench::cuda_on_cpu
