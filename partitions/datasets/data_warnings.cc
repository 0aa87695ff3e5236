#include "partitions/datasets/data_warnings.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <set>
#include <string_view>

#include "base/error.h"
#include "partitions/datasets/sample_fingerprints.h"

namespace skewbench::partitions {
namespace {

constexpr int64_t kFewestToJudge = 8;       // fewer samples may be alike by chance
constexpr double kToleratedRepeats = 0.05;  // collected datasets have a few duplicates

bool is_own_file(const Dataset& dataset) { return dataset.name.starts_with("file:"); }

std::string_view image_bytes(const Split& split, const SampleShape& shape, int64_t i) {
  return {reinterpret_cast<const char*>(split.sample(i, shape)), static_cast<std::size_t>(shape.bytes())};
}

bool holds_only_0_and_1(const Split& split, const SampleShape& shape) {
  for (int64_t i = 0; i < split.count; i += 1 + split.count / 4096)
    if (image_bytes(split, shape, i).find_first_not_of(std::string_view("\0\1", 2)) != std::string_view::npos)
      return false;
  return true;
}

void require_different_images(const Dataset& dataset, const Split& split, const SampleShape& shape, const char* part) {
  int64_t same = 0;
  while (same < split.count && image_bytes(split, shape, same) == image_bytes(split, shape, 0)) ++same;
  REQUIRE(same < split.count || same < kFewestToJudge,
          "all {} images in {}/images of {} are identical; write them again, with values from 0 to 255", same, part,
          dataset.source);
}

/// Samples with few possible values repeat by chance, but then as often within the training set as in the test set.
/// Like the channel statistics, this reads only a part of a training set over 1 GiB.
void require_unseen_test_images(const Dataset& dataset) {
  const int64_t step = 1 + std::ssize(dataset.train.bytes()) / (int64_t{1} << 30);
  std::vector<uint64_t> train = sample_fingerprints(dataset, dataset.train, step);
  const std::vector<uint64_t> test = sample_fingerprints(dataset, dataset.test);
  const auto common = static_cast<std::ptrdiff_t>(std::min(train.size(), test.size()));
  const bool is_copy = common >= kFewestToJudge && std::equal(test.begin(), test.begin() + common, train.begin()) &&
                       std::count(test.begin(), test.begin() + common, test[0]) < common;
  std::ranges::sort(train);
  const auto with_copies = [&](const std::vector<uint64_t>& samples, std::size_t copies) {
    return std::ranges::count_if(samples, [&](uint64_t sample) {
      const auto [first, last] = std::equal_range(train.begin(), train.end(), sample);
      return static_cast<std::size_t>(last - first) >= copies;
    });
  };
  const int64_t repeated = with_copies(test, 1);
  const auto tests = static_cast<double>(test.size()), trained = static_cast<double>(train.size());
  const double chance = static_cast<double>(with_copies(train, 2)) / trained;
  const double noise = 4 * std::sqrt(chance * (1 - chance) * (1 / tests + 1 / trained));
  const double limit = tests * (chance + noise + kToleratedRepeats / static_cast<double>(step));
  REQUIRE(!is_copy && (repeated <= 1 || static_cast<double>(repeated) <= limit),
          "{}{} of the {} test images of {} are also training images, so the test accuracy would be too high; remove "
          "them from one of the two sets, or evaluate on training images that are left out with --holdout N",
          step > 1 ? "at least " : "", repeated, test.size(), dataset.source);
}

bool has_one_label(const Split& split) {
  return split.count >= kFewestToJudge && std::ranges::count(split.labels, split.labels[0]) == split.count;
}

}  // namespace

void require_sound_images(const Dataset& dataset, bool uses_test) {
  if (!is_own_file(dataset)) return;
  require_different_images(dataset, dataset.train, dataset.train_shape(), "train");
  if (!uses_test) return;
  require_different_images(dataset, dataset.test, dataset.shape, "test");
  const bool is_binary = holds_only_0_and_1(dataset.train, dataset.train_shape());
  REQUIRE(
      dataset.test.count < kFewestToJudge || is_binary == holds_only_0_and_1(dataset.test, dataset.shape),
      "{}/images of {} holds only 0 and 1, unlike {}/images: multiply floats by 255 before converting them to uint8",
      is_binary ? "train" : "test", dataset.source, is_binary ? "test" : "train");
  require_unseen_test_images(dataset);
}

void require_sound_labels(const Dataset& dataset, bool uses_test) {
  if (!is_own_file(dataset)) return;
  REQUIRE(!has_one_label(dataset.train), "all training labels of {} are {}, but a classifier needs two classes or more",
          dataset.source, dataset.train.labels[0]);
  REQUIRE(!uses_test || !has_one_label(dataset.test),
          "all test labels of {} are {}; if the true ones are unknown, evaluate on training images with --holdout N",
          dataset.source, dataset.test.labels[0]);
}

std::vector<std::string> data_warnings(const Dataset& dataset) {
  if (!is_own_file(dataset)) return {};
  std::vector<std::string> warnings;
  const Split& train = dataset.train;
  if (const auto& dims = dataset.shape.dims; dims[2] > 4 && dims[0] * dims[1] > 1)
    warnings.push_back(fmt::format("the images have {} channels: {} is read as height, width, channels", dims[2],
                                   fmt::join(dims, "x")));
  const std::set<int32_t> used(train.labels.begin(), train.labels.end());
  if (std::ssize(used) < dataset.classes) {
    int32_t first = 0;
    while (used.contains(first)) ++first;
    warnings.push_back(fmt::format(
        "no training image has label {}, and only {} of {} classes have any: labels count from 0 without gaps", first,
        used.size(), dataset.classes));
  }
  if (std::ssize(used) == train.count)
    warnings.push_back(fmt::format("each of the {} training images has its own label", train.count));
  if (train.count >= 2 && holds_only_0_and_1(train, dataset.train_shape()))
    warnings.push_back("the training images hold only 0 and 1: multiply floats by 255 before converting them to uint8");
  return warnings;
}

}  // namespace skewbench::partitions
