#include "partitions/partition.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <map>
#include <numeric>
#include <set>

#include "base/error.h"
#include "base/random.h"
#include "partitions/dirichlet.h"
#include "partitions/exact_classes.h"
#include "partitions/label_skew.h"
#include "partitions/partition_file.h"
#include "partitions/shards.h"
#include "partitions/similarity.h"

namespace skewbench::partitions {
namespace {

struct Request {
  std::string text;     // the argument as typed
  double argument = 0;  // its value, if numeric
  std::span<const int32_t> labels;
  int classes = 0, workers = 0;
  uint64_t seed = 0;
  std::string dataset;
  const Dataset* samples = nullptr;
  std::string class_split;
};

Partition iid_partition(const Request& r) {
  return split_equally(permutation(std::ssize(r.labels), partition_random(r.seed, 0, Draw::order)), r.workers);
}

Partition quantity_partition(const Request& r) {
  const int64_t total = std::ssize(r.labels), more = total - r.workers;  // every worker gets at least one
  std::vector<double> parts;  // in log space at first: a small ALPHA draws e^-10000
  for (int64_t w = 0; w < r.workers; ++w)
    parts.push_back(partition_random(r.seed, w, Draw::proportions).log_gamma_draw(r.argument));
  const double largest = std::ranges::max(parts);
  for (double& part : parts) part = std::exp(part - largest);
  const double sum = std::accumulate(parts.begin(), parts.end(), 0.0);
  const auto order = permutation(total, partition_random(r.seed, 0, Draw::order));
  Partition partition;
  double before = 0;
  int64_t begin = 0;
  for (int64_t w = 0; w < r.workers; ++w) {
    before += parts[static_cast<std::size_t>(w)];
    const int64_t end =
        w + 1 == r.workers ? total : w + 1 + std::min(more, std::lround(before / sum * static_cast<double>(more)));
    partition.emplace_back(order.begin() + begin, order.begin() + end);
    begin = end;
  }
  return partition;
}

/// Assigns each group, largest first, to the worker with the fewest samples. The seed orders groups of equal size.
Partition groups_partition(const Request& r) {
  REQUIRE(r.samples && !r.samples->train.groups.empty(),
          "skew 'groups' needs a group for each sample: pass groups= to TorchTask, or use a file: dataset with "
          "train/groups");
  const std::vector<int64_t>& group = r.samples->train.groups;
  std::map<int64_t, std::vector<int64_t>> samples;
  for (std::size_t i = 0; i < group.size(); ++i) samples[group[i]].push_back(static_cast<int64_t>(i));
  REQUIRE(std::ssize(samples) >= r.workers, "{0} groups are too few for {1} workers; try --workers {0}", samples.size(),
          r.workers);
  std::vector<const std::vector<int64_t>*> groups;
  for (const auto& [name, members] : samples) groups.push_back(&members);
  std::vector<const std::vector<int64_t>*> order;
  for (const int64_t i : permutation(std::ssize(groups), partition_random(r.seed, 0, Draw::order)))
    order.push_back(groups[static_cast<std::size_t>(i)]);
  std::ranges::stable_sort(order, std::greater<>(), [](const auto* members) { return members->size(); });
  Partition partition(static_cast<std::size_t>(r.workers));
  for (const auto* members : order) {
    auto& shard =
        *std::ranges::min_element(partition, std::less<>(), [](const auto& candidate) { return candidate.size(); });
    shard.insert(shard.end(), members->begin(), members->end());
  }
  return partition;
}

/// Removes the held-out samples from the shards, and renumbers the others by their position in `kept`, which is sorted.
Partition without_held_out(const Partition& whole, const std::vector<int64_t>& kept) {
  Partition rest;
  for (const std::vector<int64_t>& shard : whole) {
    std::vector<int64_t>& remaining = rest.emplace_back();
    for (const int64_t sample : shard) {
      const auto place = std::ranges::lower_bound(kept, sample);
      if (place != kept.end() && *place == sample) remaining.push_back(place - kept.begin());
    }
    REQUIRE(!remaining.empty(), "all {} samples of worker {} are held out", shard.size(), rest.size() - 1);
  }
  return rest;
}

Partition file_partition(const Request& r) {
  PartitionFile file = read_partition_file(r.text);
  REQUIRE(file.dataset == r.dataset, "{0} is a partition of {1}, not {2}; try --dataset {1}", r.text, file.dataset,
          r.dataset);
  REQUIRE(std::ssize(file.partition) == r.workers,
          "{0} is a partition of {1} over {2} workers, not {3}; try --workers {2}", r.text, file.dataset,
          file.partition.size(), r.workers);
  const bool has_holdout = r.samples && !r.samples->train.places.empty();
  const std::size_t all = r.labels.size() + (has_holdout ? r.samples->test.labels.size() : 0);
  for (const auto& shard : file.partition) {
    const auto highest = static_cast<std::size_t>(std::ranges::max(shard));
    REQUIRE(highest < all, "{} has the sample index {}, but {} has {} samples", r.text, highest, file.dataset, all);
  }
  if (has_holdout) return without_held_out(file.partition, r.samples->train.places);
  return std::move(file.partition);
}

constexpr std::string_view kPath = "PATH";  // the only non-numeric argument

struct Partitioner {
  const char* name;
  const char* argument;  // as shown by --list; empty if there is none
  double smallest, largest;
  const char* description;
  std::function<Partition(const Request&)> make;
};

// To add a partitioner, add an entry here.
const std::vector<Partitioner>& partitioners() {
  static const std::vector<Partitioner> table = {
      {"iid", "", 0, 0, "a random permutation cut into equal shards", iid_partition},
      {"dirichlet", "ALPHA", kMinAlpha, kMaxAlpha,
       "class proportions of each worker ~ Dir(ALPHA), equal shards; 0.1 = a few classes each, 100 = all mixed",
       [](const Request& r) { return dirichlet_partition(r.argument, r.labels, r.classes, r.workers, r.seed); }},
      {"dirichlet-published", "ALPHA", kMinAlpha, kMaxAlpha,
       "as in the RelaySum and quasi-global momentum code: Dirichlet within groups of ten workers, recut into equal "
       "shards",
       [](const Request& r) {
         return dirichlet_published_partition(r.argument, r.labels, r.classes, r.workers, r.seed);
       }},
      {"label", "PERCENT", 0, 100,
       "PERCENT of the samples sorted by label and cut into equal shards, the others at random",
       [](const Request& r) { return label_partition(r.argument, r.labels, r.classes, r.workers, r.seed); }},
      {"label-mod", "", 0, 0, "worker w has the samples with label % workers == w; at most as many workers as classes",
       [](const Request& r) { return label_mod_partition(r.labels, r.classes, r.workers); }},
      {"classes", "K", 1, 65536, "K classes per worker, covering all classes, with shards as equal as possible",
       [](const Request& r) {
         REQUIRE(r.argument == std::floor(r.argument), "K of skew 'classes' must be a whole number, not {}", r.text);
         const auto make = r.class_split == "exact" ? exact_classes_partition : classes_partition;
         return make(static_cast<int64_t>(r.argument), r.labels, r.classes, r.workers, r.seed);
       }},
      {"quantity", "ALPHA", kMinAlpha, kMaxAlpha, "random samples, with shard sizes ~ Dir(ALPHA)", quantity_partition},
      {"groups", "", 0, 0,
       "all samples of a group (a user, a place) on one worker, for tasks with groups= and files with train/groups",
       groups_partition},
      {"noise", "SIGMA", 0, 1,
       "iid with Gaussian noise on training images, rising linearly from 0 on worker 0 to SIGMA of the pixel range on "
       "the last",
       iid_partition},
      {"rotation", "DEGREES", -360, 360,
       "iid with rotated training images, rising linearly from 0 on worker 0 to DEGREES on the last", iid_partition},
      {"similar", "P", 1, 1,
       "one cluster of similar samples per worker, for training and for testing; the replication factor P must be 1",
       [](const Request& r) {
         REQUIRE(r.samples, "skew 'similar' needs the samples, but only labels were given");
         return similar_partition(*r.samples, r.workers, r.seed);
       }},
      {"file", "PATH", 0, 0, "a partition file written by 'skewbench data split' or 'skewbench convert partition'",
       file_partition},
  };
  return table;
}

const Partitioner& find_partitioner(const std::string& name) {
  std::vector<std::string> known;
  for (const Partitioner& partitioner : partitioners()) {
    if (name == partitioner.name) return partitioner;
    known.emplace_back(partitioner.name);
  }
  fail_unknown("skew", name, known);
}

double parse_argument(const Partitioner& partitioner, const NameWithArgument& parts) {
  const std::string_view argument = partitioner.argument;
  if (argument.empty()) {
    REQUIRE(!parts.has_argument, "skew '{}' takes no argument, but '{}' was given", parts.name, parts.argument);
    return 0;
  }
  REQUIRE(parts.has_argument, "skew '{}' requires {}, as in {}:{} ({})", parts.name, argument, parts.name, argument,
          partitioner.description);
  if (argument == kPath) return 0;
  const double value = parse_number(parts.argument, fmt::format("{} of skew '{}'", argument, parts.name));
  REQUIRE(value >= partitioner.smallest && value <= partitioner.largest,
          "{} of skew '{}' must be from {} to {}, not {}", argument, parts.name, partitioner.smallest,
          partitioner.largest, parts.argument);
  return value;
}

void check_labels(std::span<const int32_t> labels, int classes) {
  REQUIRE(classes >= 1, "the number of classes must be at least 1, not {}", classes);
  for (std::size_t i = 0; i < labels.size(); ++i) {
    REQUIRE(labels[i] >= 0 && labels[i] < classes, "sample {} has label {}, expected 0 to {}", i, labels[i],
            classes - 1);
  }
}

}  // namespace

Partition make_partition(const std::string& spec, std::span<const int32_t> labels, int classes, int workers,
                         uint64_t seed, const std::string& dataset, const Dataset* samples,
                         const std::string& class_split) {
  if (class_split != "exact" && class_split != "fitted") fail_unknown("class split", class_split, {"exact", "fitted"});
  const NameWithArgument parts = split_argument(spec);
  const Partitioner& partitioner = find_partitioner(parts.name);
  const double argument = parse_argument(partitioner, parts);
  REQUIRE(workers >= 1, "the number of workers must be at least 1, not {}", workers);
  REQUIRE(workers <= std::ssize(labels), "{} samples are too few for {} workers; lower --workers", labels.size(),
          workers);
  check_labels(labels, classes);
  Partition partition =
      partitioner.make({parts.argument, argument, labels, classes, workers, seed, dataset, samples, class_split});
  for (std::size_t w = 0; w < partition.size(); ++w) {
    REQUIRE(!partition[w].empty(), "skew '{}' leaves worker {} of {} without a sample", spec, w, workers);
  }
  return partition;
}

std::vector<int64_t> shard_order(const std::string& name, int workers, uint64_t seed) {
  if (name == "random") return permutation(workers, partition_random(seed, 0, Draw::shard_order));
  if (name != "sequential") fail_unknown("shard order", name, {"sequential", "random"});
  std::vector<int64_t> order(static_cast<std::size_t>(workers));
  std::iota(order.begin(), order.end(), 0);
  return order;
}

bool sorts_workers_by_label(const std::string& spec) {
  const std::string name = spec.substr(0, spec.find(':'));
  return name == "label" || name == "label-mod" || name == "classes";
}

Partition assign_shards(Partition shards, std::span<const int64_t> order) {
  Partition assigned;
  for (const int64_t shard : order) assigned.push_back(std::move(shards[static_cast<std::size_t>(shard)]));
  return assigned;
}

int64_t total_shard_size(const Partition& partition) {
  int64_t total = 0;
  for (const auto& shard : partition) total += std::ssize(shard);
  return total;
}

std::string coverage_warning(const Partition& partition, int64_t samples) {
  std::vector<bool> is_used(static_cast<std::size_t>(samples));
  for (const auto& shard : partition)
    for (const int64_t i : shard) is_used[static_cast<std::size_t>(i)] = true;
  const int64_t used = std::count(is_used.begin(), is_used.end(), true);
  const int64_t total = total_shard_size(partition);
  if (used == samples && total == samples) return "";
  return fmt::format("the partition uses {} of {} training samples{}, so an epoch has {}", used, samples,
                     total > used ? ", some of them repeatedly" : "", total);
}

void check_partition_spec(const std::string& spec) {
  const NameWithArgument parts = split_argument(spec);
  parse_argument(find_partitioner(parts.name), parts);
}

std::vector<Named> list_partitioners() {
  std::vector<Named> list;
  for (const Partitioner& partitioner : partitioners()) {
    const std::string argument = partitioner.argument;
    list.push_back({partitioner.name + (argument.empty() ? "" : ":" + argument), partitioner.description});
  }
  return list;
}

Partition partition_test_set(const Partition& training, std::span<const int64_t> training_kinds,
                             std::span<const int64_t> test_kinds, uint64_t seed) {
  std::map<int64_t, std::vector<std::size_t>> holders;  // [kind] the worker of each training sample, ascending
  for (std::size_t w = 0; w < training.size(); ++w)
    for (const int64_t i : training[w]) holders[training_kinds[static_cast<std::size_t>(i)]].push_back(w);
  std::map<int64_t, std::vector<int64_t>> samples_by_kind;
  for (const int64_t i : permutation(std::ssize(test_kinds), partition_random(seed, 0, Draw::test_order)))
    samples_by_kind[test_kinds[static_cast<std::size_t>(i)]].push_back(i);
  Partition test_shards(training.size());
  for (const auto& [kind, samples] : samples_by_kind) {
    const std::vector<std::size_t>& workers = holders[kind];
    if (workers.empty()) continue;
    for (std::size_t k = 0; k < samples.size(); ++k) {
      const std::size_t middle = (2 * k + 1) * workers.size() / (2 * samples.size());  // centre of the k-th interval
      test_shards[workers[middle]].push_back(samples[k]);
    }
  }
  for (std::vector<int64_t>& shard : test_shards) std::ranges::sort(shard);
  return test_shards;
}

std::vector<std::array<int64_t, 2>> workers_of_groups(const Partition& partition, std::span<const int64_t> groups) {
  std::set<std::array<int64_t, 2>> pairs;
  for (std::size_t w = 0; w < partition.size(); ++w)
    for (const int64_t i : partition[w]) pairs.insert({groups[static_cast<std::size_t>(i)], static_cast<int64_t>(w)});
  return {pairs.begin(), pairs.end()};
}

Histogram class_histogram(const Partition& partition, std::span<const int32_t> labels, int classes) {
  Histogram histogram;
  for (const auto& shard : partition) {
    auto& row = histogram.emplace_back(static_cast<std::size_t>(classes));
    for (const int64_t i : shard) ++row[static_cast<std::size_t>(labels[static_cast<std::size_t>(i)])];
  }
  return histogram;
}

std::vector<double> skew_per_worker(const Histogram& histogram) {
  const std::size_t classes = histogram.empty() ? 0 : histogram.front().size();
  std::vector<double> global(classes);
  double total = 0;
  for (const auto& row : histogram) {
    for (std::size_t c = 0; c < classes; ++c) global[c] += static_cast<double>(row[c]);
  }
  for (const double count : global) total += count;
  std::vector<double> distances;
  for (const auto& row : histogram) {
    const auto size = static_cast<double>(std::accumulate(row.begin(), row.end(), int64_t{0}));
    double sum = 0;
    for (std::size_t c = 0; c < classes; ++c) sum += std::abs(static_cast<double>(row[c]) / size - global[c] / total);
    distances.push_back(0.5 * sum);
  }
  return distances;
}

double mean_skew(const Histogram& histogram) {
  const std::vector<double> distances = skew_per_worker(histogram);
  return std::accumulate(distances.begin(), distances.end(), 0.0) / static_cast<double>(distances.size());
}

namespace {

/// Divides `count` in proportion to the sizes of the classes. Each quota is rounded up or down.
std::vector<int64_t> proportional_quotas(const std::vector<int64_t>& sizes, int64_t count, uint64_t seed) {
  std::vector<int64_t> quotas(sizes.size());
  const auto [smallest, largest] = std::ranges::minmax(sizes);
  const bool is_balanced = smallest > 1 && largest - smallest <= 1 && count <= smallest * std::ssize(sizes);
  if (is_balanced) {
    for (int64_t k = 0; k < count; ++k) ++quotas[static_cast<std::size_t>(k) % quotas.size()];
    return quotas;
  }
  // Systematic sampling, so that many small classes are represented in proportion too.
  const int64_t total = std::accumulate(sizes.begin(), sizes.end(), int64_t{0});
  Random random(seed, 0, 1, Purpose::evaluation_subset);
  auto carried = static_cast<int64_t>(random.below(static_cast<uint64_t>(total)));
  for (std::size_t c = 0; c < sizes.size(); ++c) {
    carried += sizes[c] * count;
    quotas[c] = carried / total;
    carried %= total;
  }
  return quotas;
}

/// Lowers by one each quota that would take a whole class, and raises that of the class with the most samples left.
void leave_one_of_each(const std::vector<int64_t>& sizes, std::vector<int64_t>& quotas) {
  for (std::size_t c = 0; c < sizes.size(); ++c) {
    if (quotas[c] < sizes[c]) continue;
    std::size_t fullest = 0;
    for (std::size_t other = 0; other < sizes.size(); ++other)
      if (sizes[other] - quotas[other] > sizes[fullest] - quotas[fullest]) fullest = other;
    --quotas[c];
    ++quotas[fullest];
  }
}

}  // namespace

std::vector<int64_t> stratified_subset(std::span<const int32_t> labels, int classes, int64_t count, uint64_t seed,
                                       bool leaves_each_class) {
  REQUIRE(count >= 1 && count <= std::ssize(labels), "a subset of {} samples cannot be chosen from {}", count,
          labels.size());
  check_labels(labels, classes);
  const auto order = permutation(std::ssize(labels), Random(seed, 0, 0, Purpose::evaluation_subset));
  auto buckets = bucket_by_class(order, labels, classes);
  std::erase_if(buckets, [](const auto& bucket) { return bucket.empty(); });
  std::vector<int64_t> sizes;
  for (const auto& bucket : buckets) sizes.push_back(std::ssize(bucket));
  std::vector<int64_t> quotas = proportional_quotas(sizes, count, seed);
  if (leaves_each_class) {
    REQUIRE(std::ssize(labels) - count >= std::ssize(sizes),
            "holding out {} of {} samples would leave some of their {} classes without one", count, labels.size(),
            sizes.size());
    leave_one_of_each(sizes, quotas);
  }
  std::vector<int64_t> chosen;
  for (std::size_t c = 0; c < buckets.size(); ++c)
    chosen.insert(chosen.end(), buckets[c].begin(), buckets[c].begin() + quotas[c]);
  std::sort(chosen.begin(), chosen.end());
  return chosen;
}

}  // namespace skewbench::partitions
