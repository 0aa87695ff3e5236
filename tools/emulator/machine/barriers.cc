// The 16 barriers of a block: bar.sync, bar.arrive, bar.red and their barrier.* forms.
#include <fmt/format.h>

#include <algorithm>
#include <string_view>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

/// Orders accesses before the barrier ahead of the waiting threads' later ones.
/// `last` is the thread that completes the barrier, if it is one of those that wait.
void order_members(Block& block, Barrier& barrier, const MachineThread* last) {
  if (!barrier.has_arrivals && barrier.arrived == block.live) return block.checks.order.sync_block();
  std::vector<uint16_t>& members = block.woken;
  members = barrier.waiting;
  if (last != nullptr) members.push_back(static_cast<uint16_t>(last->number));
  block.checks.order.sync_threads(members, barrier.arrival_clocks);
  barrier.arrival_clocks.clear();
}

/// Wakes all waiting threads. The caller continues too.
void release(Block& block, Barrier& barrier, const MachineThread* last) {
  barrier.is_open = false;
  if (block.has_checks) order_members(block, barrier, last);
  for (const uint16_t t : barrier.waiting) {
    block.threads[t].barrier_arrived = barrier.arrived;
    block.threads[t].barrier_true_count = barrier.true_count;
  }
  std::sort(barrier.waiting.begin(), barrier.waiting.end());
  block.wake(barrier.waiting);
  barrier.waiting.clear();
}

bool is_complete(const Block& block, const Barrier& barrier) {
  return barrier.arrived == (barrier.count == 0 ? block.live : barrier.count);
}

/// bar.* is barrier.*.aligned: all threads of a warp must execute the same one.
bool is_aligned(const SourceLine* location) {
  const std::string_view instruction = location->instruction;
  return !instruction.contains("barrier.") || instruction.contains(".aligned");
}

void check_warp(Block& block, Barrier& barrier, const MachineThread& me, uint32_t id, const SourceLine* location) {
  auto& warp = barrier.warp_arrivals[me.warp];
  if ((warp.lanes >> me.lane & 1) != 0)
    block.fail_launch(me, cudaErrorLaunchFailure, location,
                      fmt::format("the thread arrives at barrier {} a second time before the others have", id));
  if (warp.lanes == 0) warp.location = location;
  warp.lanes |= 1u << me.lane;
  if (warp.location == location || !is_aligned(location)) return;
  block.fail_launch(
      me, cudaErrorLaunchFailure, location,
      fmt::format("divergent barrier: threads of one warp are at barrier {} in different places, another one at {}", id,
                  at(warp.location)));
}

Barrier& arrive(Block& block, MachineThread& me, uint32_t id, uint32_t count, const SourceLine* location,
                bool predicate) {
  if (id >= kBarriers)
    block.fail_launch(me, cudaErrorIllegalInstruction, location,
                      fmt::format("barrier {} does not exist: a block has 0 to 15", id));
  if (count % kLanes != 0)
    block.fail_launch(me, cudaErrorIllegalInstruction, location,
                      fmt::format("a barrier for {} threads: the count must be a multiple of 32", count));
  if (count > block.warps.size() * kLanes)
    block.fail_launch(
        me, cudaErrorLaunchFailure, location,
        fmt::format("a barrier for {} threads in a block of {}: it can never complete", count, block.threads.size()));
  Barrier& barrier = block.barriers[id];
  if (!barrier.is_open) {
    barrier.is_open = true;
    barrier.count = count;
    barrier.arrived = 0;
    barrier.true_count = 0;
    barrier.has_arrivals = false;
    for (auto& warp : barrier.warp_arrivals) warp.lanes = 0;
  } else if (barrier.count != count) {
    block.fail_launch(
        me, cudaErrorLaunchFailure, location,
        fmt::format("barrier {} is used with a count of {}, but other threads used {}", id, count, barrier.count));
  }
  check_warp(block, barrier, me, id, location);
  ++barrier.arrived;
  barrier.true_count += predicate ? 1 : 0;
  return barrier;
}

/// Arrives and waits. On return, the thread's barrier_arrived and barrier_true_count contain the barrier's counts.
void arrive_and_wait(Thread& thread, uint32_t id, uint32_t count, const SourceLine* location, bool predicate) {
  Block& block = *thread.block;
  MachineThread& me = block.self(thread);
  Barrier& barrier = arrive(block, me, id, count, location, predicate);
  if (is_complete(block, barrier)) {
    me.barrier_arrived = barrier.arrived;
    me.barrier_true_count = barrier.true_count;
    release(block, barrier, &me);
    return;
  }
  barrier.waiting.push_back(static_cast<uint16_t>(me.number));
  me.state = MachineThread::State::at_barrier;
  me.barrier = static_cast<uint8_t>(id);
  me.location = location;
  block.wait(me);
}

}  // namespace

void Block::release_full_barriers() {
  if (live == 0) return;
  for (Barrier& barrier : barriers)
    if (barrier.is_open && barrier.count == 0 && barrier.arrived == live) release(*this, barrier, nullptr);
}

void barrier(Thread& thread, uint32_t id, uint32_t count, const SourceLine* location) {
  arrive_and_wait(thread, id, count, location, false);
}

void barrier_arrive(Thread& thread, uint32_t id, uint32_t count, const SourceLine* location) {
  // A warp arrives as a unit. A lane that does not wait must not reach its next arrival before the others
  // reach this one.
  if (is_aligned(location)) warp_barrier(thread, ~0u, location);
  Block& block = *thread.block;
  MachineThread& me = block.self(thread);
  Barrier& barrier = arrive(block, me, id, count, location, false);
  barrier.has_arrivals = true;
  if (block.has_checks) block.checks.order.arrive(me.number, barrier.arrival_clocks);
  if (is_complete(block, barrier)) release(block, barrier, nullptr);
}

uint32_t barrier_reduce(Thread& thread, uint32_t id, uint32_t count, Reduction kind, bool value,
                        const SourceLine* location) {
  arrive_and_wait(thread, id, count, location, value);
  const MachineThread& me = thread.block->self(thread);
  switch (kind) {
    case Reduction::and_:
      return me.barrier_true_count == me.barrier_arrived;
    case Reduction::or_:
      return me.barrier_true_count > 0;
    case Reduction::popc:
      return me.barrier_true_count;
  }
  return 0;
}

}  // namespace skewbench::cuda_on_cpu
