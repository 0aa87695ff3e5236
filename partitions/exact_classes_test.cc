#include "partitions/exact_classes.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <numeric>

#include "base/error.h"
#include "base/random.h"

namespace skewbench::partitions::exact_classes_test {

using Sizes = std::vector<int64_t>;

struct Outcome {
  int64_t spread = 0;  // between the largest and the smallest shard
  int64_t single_samples = 0, smallest_share = INT64_MAX;
};

// Also checks that every sample is used once, and that every worker has `each` classes.
Outcome split(const Sizes& sizes, int workers, int each, uint64_t seed = 1) {
  std::vector<int32_t> labels;
  for (int32_t c = 0; const int64_t size : sizes) labels.insert(labels.end(), size, c++);
  const Partition partition = exact_classes_partition(each, labels, static_cast<int>(sizes.size()), workers, seed);
  EXPECT_EQ(std::ssize(partition), workers);
  Outcome outcome;
  std::vector<int> uses(labels.size());
  Sizes shards;
  for (const auto& shard : partition) {
    std::map<int32_t, int64_t> counts;
    for (const int64_t i : shard) {
      ++uses.at(i);
      ++counts[labels[i]];
    }
    EXPECT_EQ(std::ssize(counts), each);
    for (const auto& [label, count] : counts) {
      outcome.single_samples += count == 1;
      outcome.smallest_share = std::min(outcome.smallest_share, count);
    }
    shards.push_back(std::ssize(shard));
  }
  EXPECT_EQ(std::ranges::count(uses, 1), std::ssize(uses));
  outcome.spread = std::ranges::max(shards) - std::ranges::min(shards);
  return outcome;
}

// Tries every table of counts with `each` classes per worker, shards of `low` to `high` and shares of `least` or more.
struct BruteForce {
  int each;
  int64_t low, high, least;
  std::map<std::pair<Sizes, int>, bool> known{};

  bool is_possible(Sizes left, int workers) {
    if (workers == 0) return std::ranges::max(left) == 0;
    std::ranges::sort(left);
    const auto [place, is_new] = known.try_emplace({left, workers}, false);
    if (is_new) place->second = can_fill(left, workers, 0, each, 0);
    return place->second;
  }
  bool can_fill(Sizes& left, int workers, std::size_t c, int missing, int64_t size) {
    if (missing == 0) return size >= low && is_possible(left, workers - 1);
    if (c == left.size()) return false;
    bool found = can_fill(left, workers, c + 1, missing, size);
    for (int64_t count = least; !found && count <= std::min(left[c], high - size); ++count) {
      left[c] -= count;
      found = can_fill(left, workers, c + 1, missing - 1, size + count);
      left[c] += count;
    }
    return found;
  }
};

void compare_with_brute_force(int trials, uint64_t max_classes, uint64_t max_workers, uint64_t max_size) {
  Random random(5, 0, 0, Purpose::probe);
  for (int trial = 0; trial < trials; ++trial) {
    Sizes sizes(2 + random.below(max_classes - 1));
    for (int64_t& size : sizes) size = 1 + static_cast<int64_t>(random.below(max_size));
    const int workers = 2 + static_cast<int>(random.below(max_workers - 1)),
              each = 1 + static_cast<int>(random.below(3));
    SCOPED_TRACE(testing::PrintToString(sizes) + fmt::format(", {} workers, {} each", workers, each));
    const int64_t total = std::accumulate(sizes.begin(), sizes.end(), int64_t{0}), mean = total / workers;
    const auto exists = [&](int64_t low, int64_t high, int64_t least) {
      return BruteForce{each, low, high, least}.is_possible(sizes, workers);
    };
    const bool can_be_equal = exists(mean, mean + 1, 1);
    if (!can_be_equal && !exists(1, total, 1)) {
      EXPECT_THROW(split(sizes, workers, each), Error);
      continue;
    }
    const Outcome outcome = split(sizes, workers, each, trial);
    EXPECT_EQ(outcome.spread <= 1, can_be_equal);
    EXPECT_EQ(outcome.single_samples == 0, can_be_equal ? exists(mean, mean + 1, 2) : exists(1, total, 2));
  }
}

TEST(ExactClasses, AgreesWithBruteForce) { compare_with_brute_force(60, 5, 5, 10); }

TEST(ExactClasses, BalancedClassesGiveEqualShardsWithoutSmallShares) {
  for (const auto& [workers, each] : {std::pair{5, 3}, {8, 2}, {9, 2}, {16, 2}, {4, 3}, {3, 4}, {7, 10}, {100, 2}}) {
    const Outcome outcome = split(Sizes(10, 400), workers, each);
    EXPECT_LE(outcome.spread, 1) << workers << " workers, " << each << " each";
    EXPECT_GE(outcome.smallest_share, 360 / workers) << workers << " workers, " << each << " each";
  }
  EXPECT_EQ(split(Sizes(10, 600), 10, 3).smallest_share, 200);
  EXPECT_EQ(split(Sizes(10, 600), 7, 2).spread, 100);  // groups of 2, 2 and 3 workers with 3, 3 and 4 classes
}

TEST(ExactClasses, AThousandClassesWithALongTail) {
  Sizes sizes;
  for (int64_t c = 0; c < 1000; ++c) sizes.push_back(20 + 20000 / (c + 10));
  for (const auto& [workers, each] : {std::pair{999, 2}, {4000, 2}, {2000, 5}})
    EXPECT_LE(split(sizes, workers, each).spread, 1) << workers << " workers, " << each << " each";
}

}  // namespace skewbench::partitions::exact_classes_test
