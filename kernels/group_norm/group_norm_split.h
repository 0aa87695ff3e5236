// How v6 divides a group among blocks, and the workspace in which the blocks leave their partial results.
#pragma once

#include "kernels/group_norm/group_norm.h"

namespace skewbench::group_norm {

/// A block handles one part of a group: a tile of up to 32 packs of four channels, in a run of consecutive pixels.
/// The division does not depend on the batch size or the device, so neither do the sums.
struct Split {
  int64_t tiles, runs, run_pixels;

  int64_t parts() const { return tiles * runs; }  ///< per group
};

/// Packs that a thread loads from each array before it uses the first. The reductions read one array forward
/// and at least two backward, so each thread has at least 128 bytes in flight.
inline constexpr int kForwardPacks = 8, kBackwardPacks = 4;

inline constexpr int kSplitThreads = 256;
/// Every block merges all parts of its group, so larger groups get longer runs instead of more.
inline constexpr int64_t kMaxRuns = 64;

inline Split make_split(const Problem& problem, int packs_per_thread) {
  const int64_t packs = problem.c / problem.groups / 4, tile_packs = packs < device::kWarp ? packs : device::kWarp;
  const int64_t wanted = ceil_div(problem.pixels * tile_packs, int64_t{kSplitThreads} * packs_per_thread);
  const int64_t run_pixels = ceil_div(problem.pixels, wanted < kMaxRuns ? wanted : kMaxRuns);
  return {ceil_div(packs, tile_packs), ceil_div(problem.pixels, run_pixels), run_pixels};
}
inline Split split_of(const Forward& a) { return make_split(a.problem, kForwardPacks); }
inline Split split_of(const Backward& a) { return make_split(a.problem, kBackwardPacks); }

/// The workspace starts with four floats for each part, [n, groups, parts, 4].
template <class Arguments>
int64_t part_floats(const Arguments& a) {
  return a.n * a.problem.groups * split_of(a).parts() * 4;
}
inline int64_t split_bytes(const Forward& a) { return 4 * part_floats(a); }
/// The sums for dbeta and dgamma follow, [runs, 2, n, c].
inline int64_t split_bytes(const Backward& a) {
  return 4 * (part_floats(a) + (a.wants_parameters() ? split_of(a).runs * 2 * a.n * a.problem.c : 0));
}

}  // namespace skewbench::group_norm
