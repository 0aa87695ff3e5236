// The checks that run before each memory access.
#include "tools/emulator/machine/inspect.h"

#include <fmt/format.h>

#include <cstring>

#include "tools/emulator/machine/memory.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

// Source locations are packed into 32-bit offsets from this origin.
// Their tables are static data, so they are within 2 GiB of it. 0 means that the location cannot be represented.
constexpr char kLocationOrigin = 0;

int32_t pack(const SourceLine* location) {
  const int64_t distance = reinterpret_cast<int64_t>(location) - reinterpret_cast<int64_t>(&kLocationOrigin);
  return static_cast<int32_t>(distance) == distance ? static_cast<int32_t>(distance) : 0;
}

const SourceLine* unpack(int32_t packed) {
  return packed == 0 ? nullptr
                     : reinterpret_cast<const SourceLine*>(reinterpret_cast<int64_t>(&kLocationOrigin) + packed);
}

const char* access_name(Access access) {
  switch (access) {
    case Access::read:
      return "a read";
    case Access::write:
      return "a write";
    case Access::atomic:
      return "an atomic operation";
    case Access::atomic_read:
      return "an atomic read";
    case Access::atomic_write:
      return "an atomic write";
  }
  return "?";
}

std::string describe(const MemoryAccess& what, const char* space) {
  return fmt::format("{} of {} byte{} of {} memory", access_name(what.access), what.bytes, what.bytes == 1 ? "" : "s",
                     space);
}

/// "a write by thread (3,0,0) at file:line: ..."
std::string describe_other(const MemoryAccess& what, const Conflict& conflict) {
  std::string who = "another block";
  if (!conflict.is_other_block)
    who = thread_name(what.block, conflict.thread);
  else if (conflict.is_known)
    who = "block " + format_index(position(what.block.launch->grid, conflict.block));
  const SourceLine* const location = unpack(conflict.location);
  return fmt::format("{} by {}{}", access_name(conflict.access), who, location == nullptr ? "" : " at " + at(location));
}

Accessor accessor(const MemoryAccess& what, const InterBlockOrder* others, uint32_t epoch, uint32_t block) {
  return {what.block.checks.order, others, epoch, block, what.me.number, what.me.warp, 1u << what.me.lane, what.access,
          pack(what.location)};
}

/// Lanes of a warp may store the same value to one address in the same instruction.
Conflict add(Cells cells, uint64_t offset, const MemoryAccess& what, Accessor by, const std::byte* memory) {
  const Conflict conflict = cells.add(offset, what.bytes, by);
  if (!conflict.exists || what.stored == nullptr || std::memcmp(memory, what.stored, what.bytes) != 0) return conflict;
  by.repeats = true;
  return cells.add(offset, what.bytes, by);
}

/// Whether the access is ld.global.nc, which nvcc emits for __ldg() and for const __restrict__ pointers.
bool uses_read_only_cache(const MemoryAccess& what) {
  return what.location != nullptr && std::strstr(what.location->instruction, ".nc.") != nullptr;
}

void inspect_local(const MemoryAccess& what) {
  for (const LocalArray& array : what.me.locals)
    if (what.address >= array.begin && what.address + what.bytes <= array.begin + array.bytes) return;
  if (what.address < 4096)
    fail_access(what, cudaErrorIllegalAddress,
                fmt::format("{} through a null pointer, at 0x{:x}", describe(what, "generic"), what.address));
  fail_access(
      what, cudaErrorIllegalAddress,
      fmt::format(
          "{} at 0x{:x}, which is outside this thread's arrays{}", describe(what, "local"), what.address,
          what.me.locals.empty() ? "" : fmt::format(" (its first one has {} bytes)", what.me.locals.front().bytes)));
}

}  // namespace

void fail_access(const MemoryAccess& what, cudaError_t error, const std::string& text) {
  what.block.fail_launch(what.me, error, what.location, text);
}

std::string describe_shared(const MemoryAccess& what) {
  return fmt::format("{} at offset {}", describe(what, "shared"), static_cast<int32_t>(what.address));
}
std::string describe_global(const MemoryAccess& what) {
  return fmt::format("{} at 0x{:x}, {}", describe(what, "global"), what.address, describe_address(what.address));
}

void inspect_global(const MemoryAccess& what) {
  BlockChecks& checks = what.block.checks;
  if (!checks.allocations.has(what.location, what.address, what.bytes)) {
    const Allocation* const allocation = find_allocation(what.address);
    if (allocation == nullptr || what.address + what.bytes > allocation->end())
      fail_access(what, cudaErrorIllegalAddress, describe_global(what));
    checks.allocations.insert(what.location, *allocation);
  }
  Launch& launch = *what.block.launch;
  const auto block = static_cast<uint32_t>(what.block.number);
  if (is_atomic(what.access) && launch.inter_block_order.is_used())
    launch.inter_block_order.atomic(block, what.me.number, checks.order, what.address, reads(what.access),
                                    writes(what.access));
  Conflict conflict;
  {
    const CellLock lock(what.address, launch.is_multithreaded);
    const auto add_with = [&](const InterBlockOrder* others) {
      return add(global_cells(), what.address - device_base, what, accessor(what, others, launch.number, block),
                 locate(what.me, Space::global, what.address));
    };
    conflict = add_with(nullptr);
    if (conflict.exists && !uses_read_only_cache(what)) conflict = add_with(&launch.inter_block_order);
  }
  if (conflict.exists)
    fail_access(
        what, cudaErrorLaunchFailure,
        fmt::format("race: {} is not synchronised with {}{}", describe_global(what), describe_other(what, conflict),
                    uses_read_only_cache(what) ? "; fences do not order a load through the read-only cache" : ""));
}

void check_shared_bounds(const MemoryAccess& what) {
  if (what.address + what.bytes > what.me.shared_bytes)
    fail_access(what, cudaErrorIllegalAddress,
                fmt::format("{}, but the block has {} bytes", describe_shared(what), what.me.shared_bytes));
}

void inspect_shared(const MemoryAccess& what) {
  check_shared_bounds(what);
  BlockChecks& checks = what.block.checks;
  const auto offset = static_cast<uint32_t>(what.address);
  if (checks.pending_words.count > 0) check_pending_copies(what);
  if (reads(what.access) && !checks.written.is_set(offset, what.bytes))
    fail_access(what, cudaErrorLaunchFailure,
                fmt::format("{}, which no thread of the block has written", describe_shared(what)));
  const Conflict conflict =
      add(checks.shared_cells, offset, what, accessor(what, nullptr, checks.run, 0), what.me.shared + offset);
  if (conflict.exists)
    fail_access(
        what, cudaErrorLaunchFailure,
        fmt::format("race: {} is not synchronised with {}", describe_shared(what), describe_other(what, conflict)));
  if (writes(what.access)) checks.written.set(offset, what.bytes);
}

void inspect(Thread& thread, Space space, uint64_t address, uint32_t bytes, Access access, const SourceLine* location,
             const void* stored) {
  Block& block = *thread.block;
  MachineThread& me = block.self(thread);
  MemoryAccess what{block, me, address, bytes, access, location, stored};
  if (space == Space::shared) what.address = static_cast<uint32_t>(address);
  if (space == Space::generic) {
    const uint64_t offset = address - reinterpret_cast<uint64_t>(thread.shared);
    if (is_device_address(address)) {
      space = Space::global;
    } else if (offset < kSharedWindow) {
      space = Space::shared;
      what.address = offset;
    } else {
      space = Space::local;
    }
  }
  if ((modes & kCounts) != 0 && space != Space::local) {
    if (space == Space::global) count_access(block.counts, block.launch->number, what.address, bytes, access);
    if ((modes & kWarpCounts) != 0) block.trace.access(me.number, location->ptx_line, space, what.address, bytes);
  }
  if (!block.has_checks) return;
  if (block.timed_out.load(std::memory_order_relaxed)) block.stop_on_timeout(me, location);
  if (address % bytes != 0)
    fail_access(
        what, cudaErrorMisalignedAddress,
        fmt::format("{} at 0x{:x}, which is not a multiple of {}", describe(what, "misaligned"), address, bytes));
  switch (space) {
    case Space::global:
      return inspect_global(what);
    case Space::shared:
      return inspect_shared(what);
    case Space::local:
      return inspect_local(what);
    case Space::generic:
      break;
  }
}

void fence(Thread& thread) {
  Block& block = *thread.block;
  block.launch->inter_block_order.fence(static_cast<uint32_t>(block.number), block.self(thread).number,
                                        block.checks.order);
}

void count_instructions(Thread& thread, uint32_t instructions, uint32_t ptx_line) {
  Block& block = *thread.block;
  block.counts.instructions += instructions;
  if ((modes & kWarpCounts) != 0) block.trace.enter_basic_block(block.self(thread).number, ptx_line);
}

void declare_local(Thread& thread, const void* begin, uint32_t bytes) {
  std::vector<LocalArray>& locals = thread.block->self(thread).locals;
  const auto address = reinterpret_cast<uint64_t>(begin);
  for (LocalArray& known : locals)
    if (known.begin == address) {  // the function was called again
      known.bytes = bytes;
      return;
    }
  locals.push_back({address, bytes});
}

void stop(Thread& thread, const SourceLine* location, const char* what) {
  thread.block->fail_launch(thread.block->self(thread), cudaErrorAssert, location, what);
}

void device_assert_failed(Thread& thread, const std::byte* message, const std::byte* file, const std::byte* line,
                          const std::byte* function, const std::byte*, const SourceLine* location) {
  const auto text_at = [&](const std::byte* parameter) {
    return reinterpret_cast<const char*>(locate(thread, Space::generic, read_parameter<uint64_t>(parameter)));
  };
  thread_local std::string description;  // outlives the stack that stop() abandons
  description = fmt::format("assertion '{}' failed in {}, {}:{}", text_at(message), text_at(function), text_at(file),
                            read_parameter<uint32_t>(line));
  stop(thread, location, description.c_str());
}

}  // namespace skewbench::cuda_on_cpu
