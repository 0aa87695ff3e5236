#include "kernels/cuda_on_cpu/machine/happens_before.h"

#include <algorithm>
#include <bit>

namespace skewbench::cuda_on_cpu {

void HappensBefore::start(uint32_t threads) {
  if (threads != threads_) {
    threads_ = threads;
    row_of_.assign(threads, 0);
    rows_.clear();
    generation_ = 0;
  }
  clock_ = 1;
  last_full_ = 1;
  std::fill_n(last_of_warp_, 32, 0);
  ++generation_;
}

void HappensBefore::whole_block() {
  last_full_ = ++clock_;
  ++generation_;
}

void HappensBefore::make_row(uint32_t t) {
  if (has_row(t)) return;
  if (rows_.empty()) rows_.resize(std::size_t{threads_} * threads_);
  row_of_[t] = generation_;
  std::fill_n(row(t), threads_, last_full_);
  const uint32_t first = t / 32 * 32;
  std::fill_n(row(t) + first, std::min(32u, threads_ - first), std::max(last_full_, last_of_warp_[t / 32]));
}

void HappensBefore::join(std::vector<uint32_t>& into, uint32_t t) {
  make_row(t);
  const uint32_t* const from = row(t);
  for (uint32_t u = 0; u < threads_; ++u) into[u] = std::max(into[u], from[u]);
  into[t] = clock_;
}

void HappensBefore::whole_warp(uint32_t warp, uint32_t lanes) {
  const uint32_t first = 32 * warp;
  bool has_rows = false;
  for (uint32_t t = first; t < first + lanes; ++t) has_rows |= has_row(t);
  if (has_rows) {
    uint16_t members[32];
    for (uint32_t i = 0; i < lanes; ++i) members[i] = static_cast<uint16_t>(first + i);
    scratch_.clear();
    some({members, lanes}, scratch_);
  }
  last_of_warp_[warp] = ++clock_;
}

void HappensBefore::some(std::span<const uint16_t> members, std::vector<uint32_t>& passed_on) {
  ++clock_;
  passed_on.resize(threads_, 0);
  for (const uint16_t t : members) join(passed_on, t);
  for (const uint16_t t : members) std::copy(passed_on.begin(), passed_on.end(), row(t));
}

bool HappensBefore::is_some_lane_ordered(uint32_t stamp, uint32_t warp, uint32_t t) const {
  if (!has_row(t)) return stamp < last_full_;
  for (uint32_t u = 32 * warp; u < std::min(32 * warp + 32, threads_); ++u)
    if (is_ordered(stamp, u, t)) return true;
  return false;
}

bool HappensBefore::are_warps_ordered(uint32_t stamp, uint32_t warps, uint32_t t) const {
  if (!has_row(t)) return stamp < last_full_;
  for (; warps != 0; warps &= warps - 1) {
    const uint32_t first = 32 * static_cast<uint32_t>(std::countr_zero(warps));
    for (uint32_t u = first; u < std::min(first + 32, threads_); ++u)
      if (!is_ordered(stamp, u, t)) return false;
  }
  return true;
}

HappensBefore::Known HappensBefore::known(uint32_t t) {
  const uint32_t of_all = has_row(t) ? *std::max_element(row(t), row(t) + threads_) : last_full_;
  return {of_all, last_of_warp_[t / 32], ++clock_};
}

void HappensBefore::leave(uint32_t t, std::vector<uint32_t>& passed_on) {
  ++clock_;
  passed_on.resize(threads_, 0);
  join(passed_on, t);
}

void BetweenBlocks::fence(uint32_t block, uint32_t thread, HappensBefore& order) {
  const std::lock_guard lock(mutex_);
  is_used_ = true;
  std::vector<Fence>& fences = blocks_[block].fences;
  auto own = std::find_if(fences.begin(), fences.end(), [&](const Fence& fence) { return fence.thread == thread; });
  if (own == fences.end()) own = fences.insert(own, Fence{thread, {}, {}});
  own->last = order.known(thread);
}

void BetweenBlocks::atomic(uint32_t block, uint32_t thread, const HappensBefore& order, uint64_t place, bool reads,
                           bool writes) {
  const std::lock_guard lock(mutex_);
  BlockState& mine = blocks_[block];
  bool releases = false;
  for (Fence& fence : mine.fences) {  // this thread's fence, and those before a barrier it has passed
    if (!writes || !order.is_ordered(fence.last.own, fence.thread, thread)) continue;
    fence.released = fence.last;
    releases = true;
  }
  if (releases) released_.emplace(place, block);
  // The block's own release counts too. With several OS threads, the first block to get here may be the last to
  // update the value.
  if (const auto released = released_.lower_bound({place, 0});
      reads && released != released_.end() && released->first == place) {
    mine.last_acquired = {place, thread};
    mine.acquired.try_emplace(mine.last_acquired, order.now());
  }
}

bool BetweenBlocks::acquired_from(uint32_t from, const Acquirer& to) const {
  const auto mine = blocks_.find(to.block);
  if (mine == blocks_.end()) return false;
  const auto is_acquired = [&](const auto& acquired) {
    const auto& [place, thread] = acquired.first;
    return to.order.is_ordered(acquired.second, thread, to.thread) && released_.contains({place, from});
  };
  const auto& acquired = mine->second.acquired;
  const auto last = acquired.find(mine->second.last_acquired);  // the most likely match
  return (last != acquired.end() && is_acquired(*last)) || std::any_of(acquired.begin(), acquired.end(), is_acquired);
}

bool BetweenBlocks::has_acquired(uint32_t from, const Acquirer& to) const {
  const std::lock_guard lock(mutex_);
  return acquired_from(from, to);
}

bool BetweenBlocks::has_acquired(uint32_t from, uint32_t u, uint32_t stamp, const Acquirer& to) const {
  const std::lock_guard lock(mutex_);
  if (!acquired_from(from, to)) return false;
  const std::vector<Fence>& fences = blocks_.find(from)->second.fences;
  return std::any_of(fences.begin(), fences.end(), [&](const Fence& fence) {
    const HappensBefore::Known& released = fence.released;
    return stamp < released.of_all || (u / 32 == fence.thread / 32 && stamp < released.of_warp) ||
           (u == fence.thread && stamp < released.own);
  });
}

}  // namespace skewbench::cuda_on_cpu
