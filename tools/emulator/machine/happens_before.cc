#include "tools/emulator/machine/happens_before.h"

#include <algorithm>
#include <bit>

namespace skewbench::cuda_on_cpu {

void HappensBefore::start(uint32_t threads) {
  if (threads != threads_) {
    threads_ = threads;
    row_generation_.assign(threads, 0);
    rows_.clear();
    generation_ = 0;
  }
  clock_ = 1;
  last_block_sync_ = 1;
  std::fill_n(last_warp_sync_, 32, 0);
  ++generation_;
}

void HappensBefore::sync_block() {
  last_block_sync_ = ++clock_;
  ++generation_;
}

void HappensBefore::make_row(uint32_t t) {
  if (has_row(t)) return;
  if (rows_.empty()) rows_.resize(std::size_t{threads_} * threads_);
  row_generation_[t] = generation_;
  std::fill_n(row(t), threads_, last_block_sync_);
  const uint32_t first = t / 32 * 32;
  std::fill_n(row(t) + first, std::min(32u, threads_ - first), std::max(last_block_sync_, last_warp_sync_[t / 32]));
}

void HappensBefore::join(std::vector<uint32_t>& into, uint32_t t) {
  make_row(t);
  const uint32_t* const from = row(t);
  for (uint32_t u = 0; u < threads_; ++u) into[u] = std::max(into[u], from[u]);
  into[t] = clock_;
}

void HappensBefore::sync_warp(uint32_t warp, uint32_t lanes) {
  const uint32_t first = 32 * warp;
  bool has_rows = false;
  for (uint32_t t = first; t < first + lanes; ++t) has_rows |= has_row(t);
  if (has_rows) {
    uint16_t members[32];
    for (uint32_t i = 0; i < lanes; ++i) members[i] = static_cast<uint16_t>(first + i);
    scratch_.clear();
    sync_threads({members, lanes}, scratch_);
  }
  last_warp_sync_[warp] = ++clock_;
}

void HappensBefore::sync_threads(std::span<const uint16_t> members, std::vector<uint32_t>& arrival_clocks) {
  ++clock_;
  arrival_clocks.resize(threads_, 0);
  for (const uint16_t t : members) join(arrival_clocks, t);
  for (const uint16_t t : members) std::copy(arrival_clocks.begin(), arrival_clocks.end(), row(t));
}

bool HappensBefore::is_some_lane_ordered(uint32_t stamp, uint32_t warp, uint32_t t) const {
  if (!has_row(t)) return stamp < last_block_sync_;
  for (uint32_t u = 32 * warp; u < std::min(32 * warp + 32, threads_); ++u)
    if (is_ordered(stamp, u, t)) return true;
  return false;
}

bool HappensBefore::are_warps_ordered(uint32_t stamp, uint32_t warps, uint32_t t) const {
  if (!has_row(t)) return stamp < last_block_sync_;
  for (; warps != 0; warps &= warps - 1) {
    const uint32_t first = 32 * static_cast<uint32_t>(std::countr_zero(warps));
    for (uint32_t u = first; u < std::min(first + 32, threads_); ++u)
      if (!is_ordered(stamp, u, t)) return false;
  }
  return true;
}

HappensBefore::Clocks HappensBefore::snapshot(uint32_t t) {
  const uint32_t block_stamp = has_row(t) ? *std::max_element(row(t), row(t) + threads_) : last_block_sync_;
  return {block_stamp, last_warp_sync_[t / 32], ++clock_};
}

void HappensBefore::arrive(uint32_t t, std::vector<uint32_t>& arrival_clocks) {
  ++clock_;
  arrival_clocks.resize(threads_, 0);
  join(arrival_clocks, t);
}

void InterBlockOrder::fence(uint32_t block, uint32_t thread, HappensBefore& order) {
  const std::lock_guard lock(mutex_);
  is_used_ = true;
  std::vector<Fence>& fences = blocks_[block].fences;
  auto own = std::find_if(fences.begin(), fences.end(), [&](const Fence& fence) { return fence.thread == thread; });
  if (own == fences.end()) own = fences.insert(own, Fence{thread, {}, {}});
  own->last = order.snapshot(thread);
}

void InterBlockOrder::atomic(uint32_t block, uint32_t thread, const HappensBefore& order, uint64_t address, bool reads,
                             bool writes) {
  const std::lock_guard lock(mutex_);
  BlockState& state = blocks_[block];
  bool releases = false;
  for (Fence& fence : state.fences) {  // this thread's fence, and those before a barrier it has passed
    if (!writes || !order.is_ordered(fence.last.own, fence.thread, thread)) continue;
    fence.released = fence.last;
    releases = true;
  }
  if (releases) released_.emplace(address, block);
  // The block's own release counts too. With several OS threads, the first block to get here may be the last to
  // update the value.
  if (const auto released = released_.lower_bound({address, 0});
      reads && released != released_.end() && released->first == address) {
    state.last_acquired = {address, thread};
    state.acquired.try_emplace(state.last_acquired, order.now());
  }
}

bool InterBlockOrder::acquired_from(uint32_t from, const Acquirer& to) const {
  const auto state = blocks_.find(to.block);
  if (state == blocks_.end()) return false;
  const auto is_acquired = [&](const auto& acquired) {
    const auto& [address, thread] = acquired.first;
    return to.order.is_ordered(acquired.second, thread, to.thread) && released_.contains({address, from});
  };
  const auto& acquired = state->second.acquired;
  const auto last = acquired.find(state->second.last_acquired);  // the most likely match
  return (last != acquired.end() && is_acquired(*last)) || std::any_of(acquired.begin(), acquired.end(), is_acquired);
}

bool InterBlockOrder::has_acquired(uint32_t from, const Acquirer& to) const {
  const std::lock_guard lock(mutex_);
  return acquired_from(from, to);
}

bool InterBlockOrder::has_acquired(uint32_t from, uint32_t u, uint32_t stamp, const Acquirer& to) const {
  const std::lock_guard lock(mutex_);
  if (!acquired_from(from, to)) return false;
  const std::vector<Fence>& fences = blocks_.find(from)->second.fences;
  return std::any_of(fences.begin(), fences.end(), [&](const Fence& fence) {
    const HappensBefore::Clocks& released = fence.released;
    return stamp < released.block_stamp || (u / 32 == fence.thread / 32 && stamp < released.warp_stamp) ||
           (u == fence.thread && stamp < released.own);
  });
}

}  // namespace skewbench::cuda_on_cpu
