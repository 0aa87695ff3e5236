#include "partitions/exact_classes.h"

#include <algorithm>
#include <numeric>
#include <queue>
#include <tuple>
#include <utility>

#include "base/error.h"
#include "partitions/class_shares.h"
#include "partitions/shards.h"

namespace skewbench::partitions {
namespace {

// The constants and the order of the random draws define the split. Changing them changes results.
constexpr int64_t kSearchWork = 10'000'000;  // in the units of ClassShares::work
constexpr int64_t kWorkPerTrial = 200, kChangesPerStart = 100, kExchangesPerClass = 300;

/// Returns the sum of the squared sizes of equal parts. No other division of `total` has a smaller one.
int64_t squares_of_equal_parts(int64_t total, int64_t parts) {
  const int64_t size = total / parts;
  return parts * size * size + total % parts * (2 * size + 1);
}

/// Workers that share their classes with no others.
struct WorkerGroup {
  std::vector<int64_t> classes;
  int64_t workers = 0, samples = 0;
};

class ClassSearch {
 public:
  ClassSearch(std::vector<int64_t> class_sizes, int64_t workers, int64_t each, uint64_t seed)
      : sizes_(std::move(class_sizes)), workers_(workers), each_(each),
        random_(partition_random(seed, 0, Draw::proportions)), holders_(proportional_holders()) {}

  ClassShares run() {
    best_ = share_classes(deal_classes(), sizes_, workers_);
    if (each_ == 1) return best_;  // proportional_holders() is optimal
    while (!is_finished()) {
      improve(fill_groups());
      if (!is_finished()) improve(deal_classes());
    }
    return best_;
  }

 private:
  int64_t size_of(int64_t c) const { return sizes_[static_cast<std::size_t>(c)]; }
  std::size_t below(std::size_t count) { return random_.below(count); }

  std::vector<int64_t> shuffled_classes() {
    std::vector<int64_t> order(sizes_.size());
    std::iota(order.begin(), order.end(), int64_t{0});
    for (std::size_t i = order.size(); i > 1; --i) std::swap(order[i - 1], order[below(i)]);
    return order;
  }

  /// Returns the number of holders of each class that minimises the sum of the squared shares.
  std::vector<int64_t> proportional_holders() {
    std::vector<int64_t> holders(sizes_.size(), 1);
    std::priority_queue<std::tuple<int64_t, uint32_t, std::size_t>> gains;
    const auto offer = [&](std::size_t c) {
      const int64_t size = sizes_[c], now = holders[c];
      if (now < std::min(size, workers_))
        gains.emplace(squares_of_equal_parts(size, now) - squares_of_equal_parts(size, now + 1), random_.bits(), c);
    };
    for (std::size_t c = 0; c < sizes_.size(); ++c) offer(c);
    for (int64_t left = workers_ * each_ - std::ssize(sizes_); left > 0; --left) {
      const std::size_t c = std::get<2>(gains.top());
      gains.pop();
      ++holders[c];
      offer(c);
    }
    return holders;
  }

  /// Gives each class, largest shares first, to random workers among those with the fewest classes so far.
  HeldClasses deal_classes() {
    std::vector<int64_t> order = shuffled_classes();
    const auto holders = [&](int64_t c) { return holders_[static_cast<std::size_t>(c)]; };
    std::ranges::stable_sort(order, std::greater<>(), [&](int64_t c) { return size_of(c) / holders(c); });
    std::priority_queue<std::tuple<int64_t, uint32_t, int64_t>> waiting;  // free places, a tie-break, the worker
    for (int64_t w = 0; w < workers_; ++w) waiting.emplace(each_, random_.bits(), w);
    HeldClasses held(static_cast<std::size_t>(workers_ * each_));
    for (const int64_t c : order) {
      std::vector<std::tuple<int64_t, uint32_t, int64_t>> chosen;
      for (; std::ssize(chosen) < holders(c); waiting.pop()) chosen.push_back(waiting.top());
      for (const auto& [places, tie, w] : chosen) {
        held[static_cast<std::size_t>(w * each_ + places - 1)] = c;
        waiting.emplace(places - 1, random_.bits(), w);
      }
    }
    return held;
  }

  /// A connected group of w workers has at most w (K - 1) + 1 classes. Returns as few groups as that allows, with
  /// about the same number of samples per worker.
  std::vector<WorkerGroup> form_groups() {
    std::vector<int64_t> order = shuffled_classes();
    const int64_t count = std::ssize(order) - workers_ * (each_ - 1);
    if (count <= 1) return {{order, workers_, std::accumulate(sizes_.begin(), sizes_.end(), int64_t{0})}};
    std::vector<WorkerGroup> groups(static_cast<std::size_t>(count));
    for (int64_t g = 0; WorkerGroup& group : groups) {
      group.workers = equal_shard_size(workers_, count, g++);
      for (; std::ssize(group.classes) <= group.workers * (each_ - 1); order.pop_back()) {
        group.classes.push_back(order.back());
        group.samples += size_of(order.back());
      }
    }
    for (int64_t left = kExchangesPerClass * std::ssize(sizes_); left > 0; --left) {
      const std::size_t a = below(groups.size()), b = (a + 1 + below(groups.size() - 1)) % groups.size();
      try_exchange(groups[a], groups[b]);
    }
    return groups;
  }

  /// Moves `count` random classes of a group to the end of its list, and returns their samples.
  int64_t pick_classes(WorkerGroup& group, std::size_t count) {
    int64_t samples = 0;
    for (std::size_t end = group.classes.size(); count > 0; --count, --end) {
      std::swap(group.classes[end - 1], group.classes[below(end)]);
      samples += size_of(group.classes[end - 1]);
      ++work_;
    }
    return samples;
  }

  /// Swaps up to two classes, and may move a worker with K - 1 more, unless that makes the shards less equal.
  void try_exchange(WorkerGroup& from, WorkerGroup& to) {
    const int64_t workers = from.workers > 1 && below(2) == 0 ? 1 : 0;
    const std::size_t taken = workers == 1 ? below(3) : 1 + below(2);
    const std::size_t given = taken + static_cast<std::size_t>(workers * (each_ - 1));
    int64_t samples = pick_classes(from, given);
    samples -= pick_classes(to, taken);
    if (squares_of_equal_parts(from.samples - samples, from.workers - workers) +
            squares_of_equal_parts(to.samples + samples, to.workers + workers) >
        squares_of_equal_parts(from.samples, from.workers) + squares_of_equal_parts(to.samples, to.workers))
      return;
    std::swap_ranges(to.classes.rbegin(), to.classes.rbegin() + static_cast<int64_t>(taken),
                     from.classes.rbegin() + static_cast<int64_t>(given - taken));
    for (std::size_t k = taken; k < given; ++k, from.classes.pop_back()) to.classes.push_back(from.classes.back());
    from.workers -= workers;
    to.workers += workers;
    from.samples -= samples;
    to.samples += samples;
  }

  /// Fills the workers of a group in turn. Each takes the rest of as many classes as leave few enough for the others,
  /// and the same fraction of the largest classes. Amounts are real numbers, since only the classes are kept.
  void fill_group(const WorkerGroup& group, HeldClasses& held) {
    using Rest = std::pair<double, int64_t>;  // the samples left of a class
    std::vector<Rest> rests;
    rests.reserve(group.classes.size());
    for (const int64_t c : group.classes) rests.emplace_back(static_cast<double>(size_of(c)), c);
    std::ranges::stable_sort(rests, {}, &Rest::first);
    const auto sum = [](auto begin, auto end) {
      return std::accumulate(begin, end, 0.0, [](double total, const Rest& rest) { return total + rest.first; });
    };
    const double shard = static_cast<double>(group.samples) / static_cast<double>(group.workers);
    for (int64_t others = group.workers - 1; others >= 0; --others) {
      const int64_t whole = std::max<int64_t>(0, std::ssize(rests) - 1 - others * (each_ - 1)), partial = each_ - whole;
      const auto largest = rests.end() - partial;
      const double available = sum(largest, rests.end());
      // The whole classes are neighbours in size. They leave the most both to take and to keep of the others.
      const auto margin = [&](double taken) { return std::min(shard - taken, taken + available - shard); };
      auto first = rests.begin();
      double taken = sum(first, first + whole);
      for (auto [next, total] = std::pair(first, taken); whole > 0 && next + whole != largest && total < shard;) {
        total += next[whole].first - next->first;
        ++next;
        if (margin(total) > margin(taken)) std::tie(first, taken) = std::pair(next, total);
      }
      for (const Rest& rest : std::span(first, first + whole)) held.push_back(rest.second);
      for (Rest& rest : std::span(largest, rests.end())) {
        held.push_back(rest.second);
        rest.first *= 1 - (shard - taken) / available;
      }
      rests.erase(first, first + whole);
      std::ranges::inplace_merge(rests, rests.end() - partial, {}, &Rest::first);
      work_ += std::ssize(rests);
    }
  }

  HeldClasses fill_groups() {
    HeldClasses held;
    for (const WorkerGroup& group : form_groups()) fill_group(group, held);
    return held;
  }

  /// Replaces a class of one worker, or swaps classes between two.
  void change(HeldClasses& held) {
    const std::size_t place = below(held.size());
    if (below(2) == 0)
      held[place] = static_cast<int64_t>(below(sizes_.size()));
    else
      std::swap(held[place], held[below(held.size())]);
  }

  bool is_valid(const HeldClasses& held) {
    work_ += kWorkPerTrial + std::ssize(held);
    std::vector<int64_t> holders(sizes_.size()), last_holder(sizes_.size(), -1);
    for (int64_t place = 0; const int64_t c : held) {
      const int64_t worker = place++ / each_;
      if (std::exchange(last_holder[static_cast<std::size_t>(c)], worker) == worker) return false;
      if (++holders[static_cast<std::size_t>(c)] > size_of(c)) return false;
    }
    return std::ranges::count(holders, 0) == 0;
  }

  /// Smaller is better.
  static std::tuple<bool, int64_t, int64_t, double> defects(const ClassShares& shares) {
    double small_shares = 0;
    for (const int64_t count : shares.counts) small_shares += 1 / static_cast<double>(count);
    const std::vector<int64_t>& sizes = shares.shard_sizes;
    return {!shares.is_equal, std::ranges::count(shares.counts, 1),
            std::inner_product(sizes.begin(), sizes.end(), sizes.begin(), int64_t{0}), small_shares};
  }

  /// Tries `start` and a series of changes to it. A change that does harm is undone.
  void improve(HeldClasses start) {
    if (!is_valid(start)) return;
    ClassShares current = try_classes(std::move(start));
    for (int64_t left = kChangesPerStart; left > 0 && !is_finished(); --left) {
      HeldClasses held = current.classes;
      do change(held);
      while (below(3) == 0);
      if (!is_valid(held)) continue;
      ClassShares changed = try_classes(std::move(held));
      if (defects(changed) <= defects(current)) current = std::move(changed);
    }
  }

  ClassShares try_classes(HeldClasses held) {
    ClassShares shares = share_classes(std::move(held), sizes_, workers_);
    work_ += shares.work;
    if (defects(shares) < defects(best_)) best_ = shares;
    return shares;
  }

  bool is_finished() const {
    if (work_ >= kSearchWork) return true;
    if (!best_.is_equal || !best_.is_even) return false;
    int64_t single_samples = 0;  // those of an even division
    for (std::size_t c = 0; c < sizes_.size(); ++c) single_samples += std::max<int64_t>(0, 2 * holders_[c] - sizes_[c]);
    return std::ranges::count(best_.counts, 1) <= single_samples;
  }

  std::vector<int64_t> sizes_;
  int64_t workers_, each_;
  Random random_;
  std::vector<int64_t> holders_;
  ClassShares best_;
  int64_t work_ = 0;
};

}  // namespace

Partition exact_classes_partition(int64_t each, std::span<const int32_t> labels, int classes, int workers,
                                  uint64_t seed) {
  const auto buckets = shuffled_class_buckets(labels, classes, seed);
  require_coverable_classes(each, std::ssize(buckets), workers);
  std::vector<int64_t> sizes;
  int64_t most_shares = 0;
  for (const auto& bucket : buckets) {
    sizes.push_back(std::ssize(bucket));
    most_shares += std::min<int64_t>(sizes.back(), workers);
  }
  REQUIRE(most_shares >= each * workers,
          "the classes have too few samples to give each of {} workers {} of them: the smallest has {}; lower K or "
          "--workers",
          workers, each, std::ranges::min(sizes));
  const ClassShares shares = ClassSearch(sizes, workers, each, seed).run();
  Partition partition(static_cast<std::size_t>(workers));
  for (std::size_t place = 0; place < shares.classes.size(); ++place) {
    const auto c = static_cast<std::size_t>(shares.classes[place]);
    sizes[c] -= shares.counts[place];
    std::vector<int64_t>& shard = partition[place / static_cast<std::size_t>(each)];
    shard.insert(shard.end(), buckets[c].begin() + sizes[c], buckets[c].begin() + sizes[c] + shares.counts[place]);
  }
  return partition;
}

}  // namespace skewbench::partitions
