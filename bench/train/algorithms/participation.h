// Client sampling for federated algorithms: a round samples from the workers that are present in all of its steps.
#pragma once

#include <algorithm>
#include <cmath>
#include <set>
#include <vector>

#include "base/random.h"
#include "bench/train/settings/absence.h"

namespace skewbench::train {

struct Round {
  int64_t number = 0, begin = 0, end = 0;  ///< its steps are begin .. end - 1
  std::vector<int> members{};              ///< ascending; may be empty

  bool has(int worker) const { return std::ranges::binary_search(members, worker); }
};

/// Returns the number of workers to sample per round: that fraction of them, rounded, and at least one.
inline int workers_per_round(double fraction, int workers) {
  return std::max(1, static_cast<int>(std::lround(fraction * workers)));
}

/// Returns `wanted` of the workers that miss no step of the round, drawn uniformly without replacement;
/// or all of those, if they are not more. Without absence it takes time in proportion to `wanted`,
/// however many workers there are.
inline std::vector<int> sample_members(const Round& round, int workers, int wanted, const Absence& absence,
                                       uint64_t seed) {
  const auto is_present = [&](int i) { return !absence.misses_any(i, round.begin, round.end); };
  std::vector<int> present;
  for (int i = 0; i < workers && std::ssize(present) <= wanted; ++i)
    if (is_present(i)) present.push_back(i);
  if (std::ssize(present) <= wanted) return present;

  Random random(seed, 0, static_cast<uint32_t>(round.number), Purpose::participation);
  std::set<int> chosen;
  while (std::ssize(chosen) < wanted) {
    const auto i = static_cast<int>(random.below(static_cast<uint64_t>(workers)));
    if (is_present(i)) chosen.insert(i);
  }
  return {chosen.begin(), chosen.end()};
}

}  // namespace skewbench::train
