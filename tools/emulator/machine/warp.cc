// Warp collectives: bar.warp.sync, shfl and vote.
#include <fmt/format.h>

#include <bit>

#include "tools/emulator/machine/block.h"
#include "tools/emulator/machine/report.h"

namespace skewbench::cuda_on_cpu {
namespace {

Collective& find_collective(Warp& warp, uint32_t mask) {
  for (const auto& known : warp.collectives)
    if (known->mask == mask) return *known;
  warp.collectives.push_back(std::make_unique<Collective>());
  warp.collectives.back()->mask = mask;
  return *warp.collectives.back();
}

/// Detects the deadlock in which the caller and another lane wait for each other with different masks.
void check_masks(Block& block, const Warp& warp, const MachineThread& me, uint32_t mask, const SourceLine* location) {
  for (const auto& other : warp.collectives) {
    if (other->mask == mask || (other->arrived & mask) == 0 || (other->mask >> me.lane & 1) == 0) continue;
    const auto lane = static_cast<uint32_t>(std::countr_zero(other->arrived & mask));
    block.fail_launch(me, cudaErrorLaunchFailure, location,
                      fmt::format("lanes of a warp use different masks: this one 0x{:08x}, lane {} 0x{:08x} at {}",
                                  mask, lane, other->mask, at(block.threads[me.warp * kLanes + lane].location)));
  }
}

/// mma and ldmatrix need all 32 lanes. Other collectives treat a returned lane as arrived.
void check_all_lanes(Block& block, const Warp& warp, const MachineThread& me, const SourceLine* location) {
  const uint32_t missing = ~warp.lanes | warp.exited;
  if (missing == 0) return;
  const std::string_view instruction = location->instruction;
  if (!instruction.starts_with("mma.") && !instruction.starts_with("ldmatrix.")) return;
  const int lane = std::countr_zero(missing);
  block.fail_launch(me, cudaErrorLaunchFailure, location,
                    fmt::format("a matrix operation needs all 32 lanes of a warp, but lane {} {}", lane,
                                (warp.exited >> lane & 1) != 0 ? "has returned" : "does not exist"));
}

void order_lanes(Block& block, const Warp& warp, uint32_t number, uint32_t mask) {
  HappensBefore& order = block.checks.order;
  if (mask == warp.lanes) return order.sync_warp(number, static_cast<uint32_t>(std::popcount(mask)));
  std::vector<uint16_t>& members = block.woken;
  members.clear();
  for (uint32_t rest = mask; rest != 0; rest &= rest - 1)
    members.push_back(static_cast<uint16_t>(number * kLanes + static_cast<uint32_t>(std::countr_zero(rest))));
  block.arrival_clocks.clear();
  order.sync_threads(members, block.arrival_clocks);
}

/// Wakes the lanes that have arrived, except `running`, which is already executing.
void release(Block& block, const Warp& warp, uint32_t number, Collective& collective, uint32_t running) {
  const uint32_t members = collective.arrived;
  collective.members[collective.phase] = members;
  collective.arrived = 0;
  if (block.has_checks) order_lanes(block, warp, number, collective.mask);
  block.woken.clear();
  for (uint32_t others = members & ~(1u << running); others != 0; others &= others - 1)
    block.woken.push_back(static_cast<uint16_t>(number * kLanes + static_cast<uint32_t>(std::countr_zero(others))));
  block.wake(block.woken);
}

}  // namespace

Gathered gather(Thread& thread, uint32_t mask, uint64_t value, const SourceLine* location,
                void (*complete)(Block&, Warp&, const uint64_t* values)) {
  Block& block = *thread.block;
  MachineThread& me = block.self(thread);
  Warp& warp = block.warps[me.warp];
  mask &= warp.lanes;  // allows a full mask in a partial warp
  Collective& collective = find_collective(warp, mask);
  if (collective.arrived == 0 || (mask >> me.lane & 1) == 0) {
    if ((mask >> me.lane & 1) == 0)
      block.fail_launch(
          me, cudaErrorLaunchFailure, location,
          fmt::format("the mask 0x{:08x} of a warp operation leaves out the lane that executes it", mask));
    check_all_lanes(block, warp, me, location);
    collective.phase ^= 1;
    collective.location = location;
  }
  if (warp.collectives.size() > 1) check_masks(block, warp, me, mask, location);
  const uint32_t phase = collective.phase;
  uint64_t* const values = collective.values[phase];
  values[me.lane] = value;
  collective.arrived |= 1u << me.lane;
  if ((mask & ~warp.exited & ~collective.arrived) != 0) {
    me.state = MachineThread::State::at_collective;
    me.mask = mask;
    me.location = location;
    block.wait(me);
  } else {
    if (complete != nullptr) complete(block, warp, values);
    release(block, warp, me.warp, collective, me.lane);
  }
  return {values, collective.members[phase]};
}

void Block::lane_returned(MachineThread& me) {
  Warp& warp = warps[me.warp];
  warp.exited |= 1u << me.lane;
  for (const auto& collective : warp.collectives) {
    if (collective->arrived == 0 || (collective->mask >> me.lane & 1) == 0) continue;
    const auto waiting = static_cast<uint32_t>(std::countr_zero(collective->arrived));
    check_all_lanes(*this, warp, threads[me.warp * kLanes + waiting], collective->location);
    if ((collective->mask & ~warp.exited & ~collective->arrived) == 0)
      release(*this, warp, me.warp, *collective, me.lane);
  }
}

void warp_barrier(Thread& thread, uint32_t mask, const SourceLine* location) { gather(thread, mask, 0, location); }

uint32_t shuffle(Thread& thread, Shuffle mode, uint32_t value, uint32_t lane_operand, uint32_t clamp, uint32_t mask,
                 bool& in_range, const SourceLine* location) {
  const Gathered gathered = gather(thread, mask, value, location);
  // PTX ISA, shfl: `clamp` holds the clamp value in bits 0-4 and the segment mask in bits 8-12.
  const auto lane = static_cast<int>(thread.lane), distance = static_cast<int>(lane_operand & 31);
  const int segment = static_cast<int>(clamp >> 8 & 31),
            max_lane = (lane & segment) | (static_cast<int>(clamp & 31) & ~segment);
  int source = lane;
  switch (mode) {
    case Shuffle::up:
      source = lane - distance;
      break;
    case Shuffle::down:
      source = lane + distance;
      break;
    case Shuffle::bfly:
      source = lane ^ distance;
      break;
    case Shuffle::idx:
      source = (lane & segment) | (distance & ~segment);
      break;
  }
  in_range = mode == Shuffle::up ? source >= max_lane : source <= max_lane;
  if (!in_range) source = lane;
  if ((gathered.members >> source & 1) == 0) {
    const bool is_in_mask = (mask >> source & 1) != 0;
    thread.block->fail_launch(
        thread.block->self(thread), cudaErrorLaunchFailure, location,
        fmt::format("a shuffle reads lane {}, which {}", source,
                    is_in_mask ? "has returned or does not exist" : fmt::format("the mask 0x{:08x} leaves out", mask)));
  }
  return static_cast<uint32_t>(gathered.values[source]);
}

uint32_t ballot(Thread& thread, uint32_t mask, bool predicate, uint32_t& members, const SourceLine* location) {
  const Gathered gathered = gather(thread, mask, predicate ? 1 : 0, location);
  members = gathered.members;
  uint32_t result = 0;
  for (uint32_t rest = members; rest != 0; rest &= rest - 1) {
    const int lane = std::countr_zero(rest);
    result |= static_cast<uint32_t>(gathered.values[lane]) << lane;
  }
  return result;
}

}  // namespace skewbench::cuda_on_cpu
