// Takes a validation set from the training set.
#include <algorithm>
#include <iterator>
#include <numeric>

#include "base/error.h"
#include "partitions/datasets/dataset.h"
#include "partitions/datasets/sample_fingerprints.h"
#include "partitions/partition.h"

namespace skewbench::partitions {

void hold_out(Dataset& dataset, int64_t count, uint64_t seed) {
  Split& train = dataset.train;
  REQUIRE(count >= 1 && count < train.count, "cannot hold out {} of the {} training samples of {}", count, train.count,
          dataset.name);
  const std::vector<int64_t> held =
      stratified_subset(train.labels, dataset.classes, count, seed, /*leaves_each_class=*/true);
  const auto label = [&](int64_t i) { return train.labels[static_cast<std::size_t>(i)]; };
  const SampleShape from = dataset.train_shape();
  const CentreCrop crop(from, dataset.shape);
  Split test;
  test.count = count;
  test.samples.reserve(static_cast<std::size_t>(count * dataset.shape.bytes()));
  for (const int64_t i : held) {
    test.labels.push_back(label(i));
    if (!train.groups.empty()) test.groups.push_back(train.groups[static_cast<std::size_t>(i)]);
    for (int64_t h = 0; h < crop.rows; ++h) {
      const std::byte* const begin = train.sample(i, from) + crop.first + h * crop.stride;
      test.samples.insert(test.samples.end(), begin, begin + crop.row_bytes);
    }
  }
  std::vector<int64_t> all(static_cast<std::size_t>(train.count)), rest, groups;
  std::iota(all.begin(), all.end(), int64_t{0});
  std::ranges::set_difference(all, held, std::back_inserter(rest));
  std::vector<int32_t> labels;
  for (const int64_t i : rest) {
    labels.push_back(label(i));
    if (!train.groups.empty()) groups.push_back(train.groups[static_cast<std::size_t>(i)]);
  }
  train.count = std::ssize(rest);
  train.places = std::move(rest);  // a freshly loaded dataset has none to compose with
  train.labels = std::move(labels);
  train.groups = std::move(groups);
  dataset.test = std::move(test);
}

}  // namespace skewbench::partitions
