#include "partitions/similarity.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <limits>

#include "base/error.h"
#include "partitions/shards.h"

namespace skewbench::partitions {
namespace {

constexpr int64_t kMaxSubsetSize = 10000;  // training samples, as in Dick et al.
constexpr int kSteps = 10;                 // Lloyd iterations
constexpr std::size_t kFeatures = 32;

using Point = std::array<int16_t, kFeatures>;

int64_t distance(const Point& a, const Point& b) {
  int32_t sum = 0;  // features are at most about 1,000
  for (std::size_t f = 0; f < kFeatures; ++f) sum += (a[f] - b[f]) * (a[f] - b[f]);
  return sum;
}

std::size_t nearest(const Point& to, const std::vector<Point>& points) {
  std::size_t best = 0;
  int64_t min_distance = std::numeric_limits<int64_t>::max();
  for (std::size_t i = 0; i < points.size(); ++i)
    if (const int64_t d = distance(to, points[i]); d < min_distance) {
      best = i;
      min_distance = d;
    }
  return best;
}

/// A random projection and the projected training samples that are clustered.
class ProjectedSubset {
 public:
  ProjectedSubset(const Dataset& dataset, uint64_t seed)
      : shape_(dataset.shape), signs_(static_cast<std::size_t>(shape_.elements())) {
    REQUIRE(shape_.type == SampleType::u8, "skew 'similar' needs uint8 samples, but those of {} are floats",
            dataset.name);
    REQUIRE(dataset.larger.empty(), "skew 'similar' compares training and test images, but those of {} differ in size",
            dataset.name);
    Random random = partition_random(seed, 0, Draw::signs);
    for (Point& signs : signs_)
      for (uint32_t bits = random.bits(); int16_t& sign : signs) {
        sign = bits & 1 ? 1 : -1;
        bits >>= 1;
      }
    indices = permutation(dataset.train.count, partition_random(seed, 0, Draw::order));
    indices.resize(static_cast<std::size_t>(std::min(dataset.train.count, kMaxSubsetSize)));
    for (const int64_t i : indices) points.push_back(point(dataset.train, i));
  }

  Point point(const Split& split, int64_t number) const {
    std::array<int32_t, kFeatures> sums{};
    const std::byte* value = split.sample(number, shape_);
    for (const Point& signs : signs_) {
      const auto pixel = std::to_integer<int32_t>(*value++);
      for (std::size_t f = 0; f < kFeatures; ++f) sums[f] += pixel * signs[f];
    }
    Point features;
    const auto scale = static_cast<int32_t>(std::sqrt(static_cast<double>(signs_.size())));
    for (std::size_t f = 0; f < kFeatures; ++f) features[f] = static_cast<int16_t>(sums[f] / scale);
    return features;
  }

  std::vector<int64_t> indices;  // indices into the training set
  std::vector<Point> points;

 private:
  SampleShape shape_;
  std::vector<Point> signs_;  // [byte of a sample]
};

struct Cluster {
  Point centre;
  std::vector<std::size_t> members;

  void centre_on(const std::vector<Point>& points) {
    const auto count = static_cast<int64_t>(members.size());
    for (std::size_t f = 0; f < kFeatures && count > 0; ++f) {
      int64_t sum = 0;
      for (const std::size_t i : members) sum += points[i][f];
      centre[f] = static_cast<int16_t>(sum / count);
    }
  }
};

/// k-means++ seeding: draws each centre with probability proportional to its squared distance from
/// the nearest earlier one.
std::vector<Point> draw_centres(const std::vector<Point>& points, int count, Random random) {
  std::vector<Point> centres = {points[random.below(points.size())]};
  std::vector<int64_t> square(points.size(), std::numeric_limits<int64_t>::max());
  while (std::ssize(centres) < count) {
    int64_t total = 0;
    for (std::size_t i = 0; i < points.size(); ++i) {
      square[i] = std::min(square[i], distance(points[i], centres.back()));
      total += square[i];
    }
    auto left = static_cast<int64_t>(random.below(static_cast<uint64_t>(std::max<int64_t>(total, 1))));
    std::size_t i = 0;
    while (i + 1 < points.size() && left >= square[i]) left -= square[i++];
    centres.push_back(points[i]);
  }
  return centres;
}

void balance(std::vector<Cluster>& clusters, const std::vector<Point>& points) {
  const std::size_t n = clusters.size(), min_size = std::max<std::size_t>(1, points.size() / (2 * n)),
                    max_size = (2 * points.size() + n - 1) / n;
  const auto size = [](const Cluster& cluster) { return cluster.members.size(); };
  for (;;) {  // terminates because the sum of squared sizes decreases
    Cluster& smallest = *std::ranges::min_element(clusters, {}, size);
    if (size(smallest) >= min_size && size(*std::ranges::max_element(clusters, {}, size)) <= max_size) return;
    Cluster& neighbour = *std::ranges::min_element(clusters, {}, [&](const Cluster& other) {
      return &other == &smallest ? std::numeric_limits<int64_t>::max() : distance(other.centre, smallest.centre);
    });
    neighbour.members.insert(neighbour.members.end(), smallest.members.begin(), smallest.members.end());
    smallest.members.clear();
    Cluster& largest = *std::ranges::max_element(clusters, {}, size);
    std::vector<std::size_t> remaining;
    for (std::size_t k = 0; k < largest.members.size(); ++k) {
      if (k % 2 == 1)
        smallest.members.push_back(largest.members[k]);
      else
        remaining.push_back(largest.members[k]);
    }
    largest.members = std::move(remaining);
    for (Cluster* changed : {&smallest, &neighbour, &largest}) changed->centre_on(points);
  }
}

}  // namespace

Partition similar_partition(const Dataset& dataset, int workers, uint64_t seed) {
  const ProjectedSubset subset(dataset, seed);
  REQUIRE(workers <= std::ssize(subset.points), "skew 'similar' clusters {} samples, too few for {} workers",
          subset.points.size(), workers);
  std::vector<Point> centres = draw_centres(subset.points, workers, partition_random(seed, 0, Draw::centres));
  std::vector<Cluster> clusters;
  for (int step = 0; step < kSteps; ++step) {
    clusters.clear();
    for (const Point& centre : centres) clusters.push_back({centre, {}});
    for (std::size_t i = 0; i < subset.points.size(); ++i)
      clusters[nearest(subset.points[i], centres)].members.push_back(i);
    for (std::size_t w = 0; w < centres.size(); ++w) {
      clusters[w].centre_on(subset.points);
      centres[w] = clusters[w].centre;
    }
  }
  balance(clusters, subset.points);

  std::vector<std::size_t> assignment(subset.points.size());
  std::vector<bool> is_placed(static_cast<std::size_t>(dataset.train.count));
  Partition partition;
  for (std::size_t w = 0; w < clusters.size(); ++w) {
    partition.emplace_back();
    for (const std::size_t i : clusters[w].members) {
      assignment[i] = w;
      partition[w].push_back(subset.indices[i]);
      is_placed[static_cast<std::size_t>(subset.indices[i])] = true;
    }
  }
  for (int64_t i = 0; i < dataset.train.count; ++i)
    if (!is_placed[static_cast<std::size_t>(i)])
      partition[assignment[nearest(subset.point(dataset.train, i), subset.points)]].push_back(i);
  return partition;
}

std::vector<int32_t> best_workers(const Dataset& dataset, const Partition& partition, uint64_t seed) {
  const ProjectedSubset subset(dataset, seed);
  std::vector<int32_t> assignment(static_cast<std::size_t>(dataset.train.count)), best;
  for (std::size_t w = 0; w < partition.size(); ++w)
    for (const int64_t i : partition[w]) assignment[static_cast<std::size_t>(i)] = static_cast<int32_t>(w);
  for (int64_t i = 0; i < dataset.test.count; ++i)
    best.push_back(
        assignment[static_cast<std::size_t>(subset.indices[nearest(subset.point(dataset.test, i), subset.points)])]);
  return best;
}

}  // namespace skewbench::partitions
