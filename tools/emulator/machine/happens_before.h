// The happens-before relation. Within a block, only barriers and warp collectives order accesses.
// Between blocks, fences and atomic operations do.
//
// One clock counts the synchronisations of a block, and each access is stamped with its value. All threads of a block
// run on one OS thread, so an access with a stamp below a synchronisation's number preceded it. Therefore
//     u's access at `stamp` happens before t's current access
//       <=>  stamp < the number of the last synchronisation from u to t.
// That number is the maximum of three: the last full-block barrier, the last full-warp collective
// if u and t are in one warp, and row(t)[u], which tracks partial masks and named barriers.
// A thread has a row only if it used those since the last full-block barrier, which makes all rows obsolete.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <set>
#include <span>
#include <unordered_map>
#include <vector>

namespace skewbench::cuda_on_cpu {

class HappensBefore {
 public:
  void start(uint32_t threads);  ///< resets for a new block

  uint32_t now() const { return clock_; }

  bool is_ordered(uint32_t stamp, uint32_t u, uint32_t t) const {
    if (u == t || stamp < last_block_sync_) return true;
    if (u / 32 == t / 32 && stamp < last_warp_sync_[u / 32]) return true;
    return has_row(t) && stamp < rows_[std::size_t{t} * threads_ + u];
  }
  /// Whether `stamp` was before the last barrier of the block, or the last collective of this warp.
  bool is_before_full(uint32_t stamp) const { return stamp < last_block_sync_; }
  bool is_before_warp(uint32_t stamp, uint32_t warp) const { return stamp < last_warp_sync_[warp]; }
  /// Whether `stamp` is ordered before t for some lane of another warp, or for every lane of several.
  bool is_some_lane_ordered(uint32_t stamp, uint32_t warp, uint32_t t) const;
  bool are_warps_ordered(uint32_t stamp, uint32_t warps, uint32_t t) const;

  /// Accesses ordered before t: any thread's with a stamp below `block_stamp`, its warp's below `warp_stamp` and its
  /// own below `own`. With partial masks and named barriers, `block_stamp` is the maximum over all threads.
  struct Clocks {
    uint32_t block_stamp = 0, warp_stamp = 0, own = 0;
  };
  Clocks snapshot(uint32_t t);

  // --- synchronisations
  void sync_block();
  void sync_warp(uint32_t warp, uint32_t lanes);  ///< `lanes` is the size of the warp
  /// Synchronises `members` with each other and with the clocks in `arrival_clocks` (see arrive()).
  void sync_threads(std::span<const uint16_t> members, std::vector<uint32_t>& arrival_clocks);
  /// Merges the clocks of a thread that arrives without waiting into `arrival_clocks`.
  void arrive(uint32_t t, std::vector<uint32_t>& arrival_clocks);

 private:
  bool has_row(uint32_t t) const { return row_generation_[t] == generation_; }
  uint32_t* row(uint32_t t) { return rows_.data() + std::size_t{t} * threads_; }
  void make_row(uint32_t t);
  void join(std::vector<uint32_t>& into, uint32_t t);

  uint32_t threads_ = 0;
  uint32_t clock_ = 1;
  uint32_t last_block_sync_ = 0;
  uint32_t last_warp_sync_[32] = {};
  uint32_t generation_ = 1;               // current row generation; counts full-block barriers
  std::vector<uint32_t> row_generation_;  // generation in which a thread got its row
  std::vector<uint32_t> rows_;
  std::vector<uint32_t> scratch_;
};

/// Release-acquire ordering between the blocks of a launch.
/// A fence followed by an atomic operation releases everything ordered before the fence.
/// A later atomic read of that address acquires it, for the reading thread and all threads ordered after it.
/// "Later" means execution order, so with several OS threads a release that comes too late may go unnoticed.
class InterBlockOrder {
 public:
  bool is_used() const { return is_used_.load(std::memory_order_relaxed); }  ///< true once a fence has executed

  void fence(uint32_t block, uint32_t thread, HappensBefore& order);
  void atomic(uint32_t block, uint32_t thread, const HappensBefore& order, uint64_t address, bool reads, bool writes);

  /// Thread t of a block, with that block's ordering.
  struct Acquirer {
    uint32_t block, thread;
    const HappensBefore& order;
  };
  /// Whether `to` has acquired the access at `stamp` by thread u of block `from`, or anything from that block.
  bool has_acquired(uint32_t from, uint32_t u, uint32_t stamp, const Acquirer& to) const;
  bool has_acquired(uint32_t from, const Acquirer& to) const;

 private:
  struct Fence {
    uint32_t thread;
    HappensBefore::Clocks last, released;
  };
  struct BlockState {
    std::vector<Fence> fences;                                   // one per thread
    std::map<std::pair<uint64_t, uint32_t>, uint32_t> acquired;  // (address, thread) -> stamp of the first acquire
    std::pair<uint64_t, uint32_t> last_acquired;
  };
  bool acquired_from(uint32_t from, const Acquirer& to) const;

  std::atomic<bool> is_used_ = false;
  mutable std::mutex mutex_;
  std::unordered_map<uint32_t, BlockState> blocks_;
  std::set<std::pair<uint64_t, uint32_t>> released_;  // (address, block)
};

}  // namespace skewbench::cuda_on_cpu
