#include "partitions/dataset_info.h"

#include <map>
#include <set>

#include "kernels/base/error.h"
#include "partitions/loaders.h"
#include "partitions/value_name.h"

namespace skewbench::partitions {
namespace {

DatasetInfo image_file_info(const std::string& path) {
  static std::map<std::string, DatasetInfo> known;  // a sweep calls this for every case
  if (known.contains(path)) return known[path];
  const Dataset dataset = load_image_file(path, /*with_images=*/false);
  const std::set<int64_t> classes(dataset.train.labels.begin(), dataset.train.labels.end());
  const std::set<int64_t> groups(dataset.train.groups.begin(), dataset.train.groups.end());
  known[path] = {dataset.shape.dims, dataset.train.count, std::ssize(classes), std::ssize(groups)};
  return known[path];
}

DatasetInfo fashion_mnist_info(const std::string& folder) {
  static std::map<std::string, int64_t> samples;
  if (!samples.contains(folder)) samples[folder] = fashion_mnist_samples(folder);
  return {.dims = {28, 28, 1}, .samples = samples[folder], .classes = 10};
}

}  // namespace

DatasetInfo dataset_info(const std::string& name, const std::string& folder) {
  const NameWithArgument parts = split_argument(name);
  if (parts.name == "synthetic") return synthetic_info(parts.has_argument ? parts.argument : kSyntheticRecipe);
  if (parts.name == "file") return image_file_info(path_of_file(name, folder));
  if (name == "fashion_mnist") return fashion_mnist_info(folder);
  if (name == "cifar10") return {.dims = {32, 32, 3}, .samples = 50'000, .classes = 10};
  if (name == "cifar100") return {.dims = {32, 32, 3}, .samples = 50'000, .classes = 100};
  if (name == "ag_news") return {.dims = {1, 4096, 1}, .samples = 120'000, .classes = 4};
  fail("the sizes of the dataset '{}' are not known", name);
}

}  // namespace skewbench::partitions
