#include "partitions/data_warnings.h"

#include <algorithm>
#include <set>
#include <string_view>

#include "kernels/base/error.h"

namespace skewbench::partitions {
namespace {

/// Returns up to 256 evenly spaced images, since a dataset may be larger than memory.
std::vector<std::string_view> spaced_images(const Split& split, const SampleShape& shape, int64_t count) {
  std::vector<std::string_view> images;
  for (int64_t i = 0; i < count; i += 1 + count / 256)
    images.emplace_back(reinterpret_cast<const char*>(split.sample(i, shape)), static_cast<std::size_t>(shape.bytes()));
  return images;
}

void warn_about_split(const Split& split, const SampleShape& shape, const char* part,
                      std::vector<std::string>& warnings) {
  if (split.count < 2) return;
  if (std::ranges::count(split.labels, split.labels[0]) == split.count)
    warnings.push_back(fmt::format("all {} labels are {}", part, split.labels[0]));
  const auto images = spaced_images(split, shape, split.count);
  if (std::ranges::all_of(
          images, [](auto image) { return image.find_first_not_of(std::string_view("\0\1", 2)) == image.npos; }))
    warnings.push_back(
        fmt::format("the {} images hold only 0 and 1: multiply floats by 255 before converting them to uint8", part));
  else if (std::ranges::count(images, images[0]) == std::ssize(images))
    warnings.push_back(fmt::format("all {} {} images that were compared are identical", images.size(), part));
}

}  // namespace

std::vector<std::string> data_warnings(const Dataset& dataset) {
  if (!dataset.name.starts_with("file:")) return {};
  std::vector<std::string> warnings;
  const Split &train = dataset.train, &test = dataset.test;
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
  warn_about_split(train, dataset.train_shape(), "training", warnings);
  warn_about_split(test, dataset.shape, "test", warnings);
  const int64_t common = std::min(train.count, test.count);
  if (spaced_images(train, dataset.train_shape(), common) == spaced_images(test, dataset.shape, common))
    warnings.push_back("the test images repeat the first training images, so test accuracy will be too high");
  return warnings;
}

}  // namespace skewbench::partitions
