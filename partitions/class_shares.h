// Decides how many samples each worker gets of its classes, once those are chosen.
#pragma once

#include <cstdint>
#include <vector>

namespace skewbench::partitions {

/// [worker * K + k] -> a class of that worker. A worker's K classes are distinct.
/// Every class has at least one holder, and no more holders than samples.
using HeldClasses = std::vector<int64_t>;

struct ClassShares {
  HeldClasses classes;
  std::vector<int64_t> counts;  ///< the samples for each entry of `classes`, at least one
  std::vector<int64_t> shard_sizes;
  bool is_equal = false;  ///< the shard sizes differ by at most one
  bool is_even = false;   ///< every holder of a class has about half of an even share, or more
  int64_t work = 0;       ///< the entries visited, as a cost that is the same on every machine
};

/// Divides each class evenly among its holders, and then moves samples between them until the shards are equal.
/// The moves are maximum flows (Dinic 1970) under a falling lower bound on the shares, which so stay close to even.
/// If `classes` permits equal shards, it finds them. A share falls to one sample only if that makes them equal.
ClassShares share_classes(HeldClasses classes, const std::vector<int64_t>& class_sizes, int64_t workers);

}  // namespace skewbench::partitions
