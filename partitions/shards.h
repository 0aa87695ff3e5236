// Helpers common to the partitioners.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "base/error.h"
#include "base/random.h"
#include "partitions/partition.h"

namespace skewbench::partitions {

/// Random streams, used as `step` in Random(seed, worker, step, partition). Changing these values changes every result.
enum class Draw : uint32_t { order = 0, proportions = 1, signs = 2, centres = 3, test_order = 4, shard_order = 5 };

inline Random partition_random(uint64_t seed, int64_t worker, Draw draw) {
  return {seed, static_cast<uint32_t>(worker), static_cast<uint32_t>(draw), Purpose::partition};
}

/// Returns the size of shard `part` out of `parts` equal shards. The first total % parts are larger by one.
constexpr int64_t equal_shard_size(int64_t total, int64_t parts, int64_t part) {
  return total / parts + (part < total % parts ? 1 : 0);
}

/// Cuts `order` into consecutive equal shards (numpy.array_split).
inline Partition split_equally(std::span<const int64_t> order, int workers) {
  Partition partition;
  for (int64_t w = 0, begin = 0; w < workers; ++w) {
    const int64_t size = equal_shard_size(static_cast<int64_t>(order.size()), workers, w);
    partition.emplace_back(order.begin() + begin, order.begin() + begin + size);
    begin += size;
  }
  return partition;
}

/// [class] -> the samples of `order` with that label, in that order.
inline std::vector<std::vector<int64_t>> bucket_by_class(std::span<const int64_t> order,
                                                         std::span<const int32_t> labels, int classes) {
  std::vector<std::vector<int64_t>> buckets(static_cast<std::size_t>(classes));
  for (const int64_t i : order) buckets[static_cast<std::size_t>(labels[static_cast<std::size_t>(i)])].push_back(i);
  return buckets;
}

/// Returns the samples of each class that has any, in a random order.
inline std::vector<std::vector<int64_t>> shuffled_class_buckets(std::span<const int32_t> labels, int classes,
                                                                uint64_t seed) {
  auto buckets =
      bucket_by_class(permutation(std::ssize(labels), partition_random(seed, 0, Draw::order)), labels, classes);
  std::erase_if(buckets, [](const auto& bucket) { return bucket.empty(); });
  return buckets;
}

/// Throws unless workers with `each` classes can hold all that are `present`.
inline void require_coverable_classes(int64_t each, int64_t present, int workers) {
  REQUIRE(each <= present, "cannot give each worker {} classes: only {} have samples", each, present);
  REQUIRE(each * workers >= present, "{} workers with {} classes each cannot hold all {} classes; raise --workers",
          workers, each, present);
}

}  // namespace skewbench::partitions
