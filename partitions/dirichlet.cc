#include "partitions/dirichlet.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <limits>
#include <numeric>

#include "base/error.h"
#include "partitions/shards.h"

namespace skewbench::partitions {
namespace {

constexpr int kMaxSweeps = 2000;
constexpr int64_t kMaxWork = 200'000'000;  // entries visited: seconds at most, for any number of workers and classes
constexpr double kTolerance = 0.5;         // in samples per class, the size of the later rounding error

// A [workers, classes] matrix.
template <class T>
struct Table {
  int64_t workers, classes;
  std::vector<T> values = std::vector<T>(static_cast<std::size_t>(workers * classes));

  T& at(int64_t w, int64_t c) { return values[static_cast<std::size_t>(w * classes + c)]; }
};
using Sums = std::vector<int64_t>;

// Returns log Σ exp of `count` values with the given stride.
double log_sum(const double* values, int64_t count, int64_t stride) {
  double largest = values[0], sum = 0;
  for (int64_t i = 1; i < count; ++i) largest = std::max(largest, values[i * stride]);
  for (int64_t i = 0; i < count; ++i) sum += std::exp(values[i * stride] - largest);
  return largest + std::log(sum);
}

// Scales rows and columns alternately (iterative proportional fitting), in log space.
void fit_to_sums(Table<double>& log_counts, const Sums& shards, const Sums& class_sizes) {
  const int64_t workers = log_counts.workers, classes = log_counts.classes;
  const auto sweeps = std::clamp<int64_t>(kMaxWork / (workers * classes), 1, kMaxSweeps);
  for (int64_t sweep = 0; sweep < sweeps; ++sweep) {
    double largest_error = 0;
    for (int64_t c = 0; c < classes; ++c) {
      const auto wanted = static_cast<double>(class_sizes[static_cast<std::size_t>(c)]);
      const double log_total = log_sum(&log_counts.at(0, c), workers, classes);
      largest_error = std::max(largest_error, std::abs(std::exp(log_total) - wanted));
      for (int64_t w = 0; w < workers; ++w) log_counts.at(w, c) += std::log(wanted) - log_total;
    }
    for (int64_t w = 0; w < workers; ++w) {
      const double log_total = log_sum(&log_counts.at(w, 0), classes, 1);
      const double shift = std::log(static_cast<double>(shards[static_cast<std::size_t>(w)])) - log_total;
      for (int64_t c = 0; c < classes; ++c) log_counts.at(w, c) += shift;
    }
    if (sweep > 0 && largest_error <= kTolerance) return;  // rows are still unscaled in the first sweep
  }
}

// Rounds to integers with exact column sums, by the largest remainder method.
Table<int64_t> round_columns(Table<double>& log_counts, const Sums& class_sizes) {
  Table<int64_t> counts{log_counts.workers, log_counts.classes};
  std::vector<double> remainder(static_cast<std::size_t>(counts.workers));
  std::vector<int64_t> by_remainder(remainder.size());
  for (int64_t c = 0; c < counts.classes; ++c) {
    const double log_total = log_sum(&log_counts.at(0, c), counts.workers, counts.classes);
    int64_t missing = class_sizes[static_cast<std::size_t>(c)];
    const auto wanted = static_cast<double>(missing);
    for (int64_t w = 0; w < counts.workers; ++w) {
      const double exact = wanted * std::exp(log_counts.at(w, c) - log_total);
      counts.at(w, c) = std::min(static_cast<int64_t>(exact), missing);  // rounding errors could exceed the sum
      missing -= counts.at(w, c);
      remainder[static_cast<std::size_t>(w)] = exact - std::floor(exact);
    }
    std::iota(by_remainder.begin(), by_remainder.end(), int64_t{0});
    std::ranges::stable_sort(by_remainder, std::greater<>(),
                             [&](int64_t w) { return remainder[static_cast<std::size_t>(w)]; });
    for (std::size_t i = 0; missing > 0; ++i, --missing) ++counts.at(by_remainder[i % by_remainder.size()], c);
  }
  return counts;
}

// Moves samples from workers with too many to workers with too few, choosing the class that the receiver weights
// highest relative to the giver. Terminates because every move empties an entry or balances a giver or a receiver.
void repair_rows(Table<int64_t>& counts, Table<double>& log_counts, const Sums& shards) {
  std::vector<int64_t> surplus(shards.size());
  for (std::size_t w = 0; w < shards.size(); ++w) {
    const int64_t* row = &counts.at(static_cast<int64_t>(w), 0);
    surplus[w] = std::accumulate(row, row + counts.classes, -shards[w]);
  }
  for (;;) {
    const auto [receiver, donor] = std::ranges::minmax_element(surplus);
    if (*donor <= 0) return;  // the surpluses add up to zero
    const int64_t from = donor - surplus.begin(), to = receiver - surplus.begin();
    int64_t best = -1;
    double best_gain = 0;
    for (int64_t c = 0; c < counts.classes; ++c) {
      const double gain = log_counts.at(to, c) - log_counts.at(from, c);
      if (counts.at(from, c) > 0 && (best < 0 || gain > best_gain)) {
        best = c;
        best_gain = gain;
      }
    }
    const int64_t moved = std::min({*donor, -*receiver, counts.at(from, best)});
    counts.at(from, best) -= moved;
    counts.at(to, best) += moved;
    *donor -= moved;
    *receiver += moved;
  }
}

// Assigns counts.at(w, c) samples of class c to worker w, in worker order.
Partition assign_samples(Table<int64_t>& counts, const std::vector<std::vector<int64_t>>& buckets) {
  Partition partition(static_cast<std::size_t>(counts.workers));
  for (int64_t c = 0; c < counts.classes; ++c) {
    auto next = buckets[static_cast<std::size_t>(c)].begin();
    for (int64_t w = 0; w < counts.workers; ++w) {
      auto& shard = partition[static_cast<std::size_t>(w)];
      shard.insert(shard.end(), next, next + counts.at(w, c));
      next += counts.at(w, c);
    }
  }
  return partition;
}

// Common input of both partitioners: the shuffled samples of each non-empty class,
// the class sizes and equal shard sizes.
struct ClassBuckets {
  ClassBuckets(std::span<const int32_t> labels, int classes, int workers, uint64_t seed)
      : buckets(shuffled_class_buckets(labels, classes, seed)) {
    for (const auto& bucket : buckets) class_sizes.push_back(std::ssize(bucket));
    for (int w = 0; w < workers; ++w) shards.push_back(equal_shard_size(std::ssize(labels), workers, w));
  }
  std::vector<std::vector<int64_t>> buckets;
  Sums class_sizes, shards;
};

}  // namespace

Partition dirichlet_partition(double alpha, std::span<const int32_t> labels, int classes, int workers, uint64_t seed) {
  const ClassBuckets input(labels, classes, workers, seed);
  Table<double> log_counts{workers, std::ssize(input.buckets)};
  for (int64_t w = 0; w < workers; ++w) {
    Random random = partition_random(seed, w, Draw::proportions);
    for (int64_t c = 0; c < log_counts.classes; ++c) log_counts.at(w, c) = random.log_gamma_draw(alpha);
  }
  fit_to_sums(log_counts, input.shards, input.class_sizes);
  Table<int64_t> counts = round_columns(log_counts, input.class_sizes);
  repair_rows(counts, log_counts, input.shards);
  return assign_samples(counts, input.buckets);
}

Partition classes_partition(int64_t each, std::span<const int32_t> labels, int classes, int workers, uint64_t seed) {
  const ClassBuckets input(labels, classes, workers, seed);
  const int64_t present = std::ssize(input.buckets);
  require_coverable_classes(each, present, workers);
  Table<double> log_counts{workers, present};
  std::ranges::fill(log_counts.values, -std::numeric_limits<double>::infinity());
  std::vector<int64_t> holders(input.buckets.size());
  for (int64_t w = 0; w < workers; ++w) {
    std::vector<int64_t> order = permutation(present, partition_random(seed, w, Draw::proportions));
    std::ranges::stable_sort(order, std::less<>(), [&](int64_t c) { return holders[static_cast<std::size_t>(c)]; });
    for (const int64_t c : std::span(order).first(static_cast<std::size_t>(each))) {
      log_counts.at(w, c) = 0;
      ++holders[static_cast<std::size_t>(c)];
    }
  }
  fit_to_sums(log_counts, input.shards, input.class_sizes);
  Table<int64_t> counts = round_columns(log_counts, input.class_sizes);
  return assign_samples(counts, input.buckets);
}

}  // namespace skewbench::partitions
