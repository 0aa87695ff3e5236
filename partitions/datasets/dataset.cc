#include "partitions/datasets/dataset.h"

#include <algorithm>
#include <cmath>
#include <functional>
#include <numeric>

#include "base/error.h"
#include "partitions/datasets/loaders.h"

namespace skewbench::partitions {
namespace {

// Sums are exact integers, so their order does not matter. Datasets over 1 GiB are subsampled with a fixed stride.
void measure_channels(Dataset& dataset) {
  const auto channels = static_cast<std::size_t>(dataset.shape.dims[2]);
  std::vector<uint64_t> sum(channels), sum_of_squares(channels);
  const std::span<const std::byte> bytes = dataset.train.bytes();
  const auto sample_bytes = static_cast<std::size_t>(dataset.train_shape().bytes());
  const std::size_t stride = sample_bytes * (1 + bytes.size() / (std::size_t{1} << 30));
  uint64_t read = 0;
  for (std::size_t begin = 0; begin < bytes.size(); begin += stride, read += sample_bytes) {
    const auto* values = reinterpret_cast<const uint8_t*>(bytes.data() + begin);
    for (std::size_t i = 0; i < sample_bytes; i += channels) {
      for (std::size_t c = 0; c < channels; ++c) {
        const uint64_t value = values[i + c];
        sum[c] += value;
        sum_of_squares[c] += value * value;
      }
    }
  }
  const auto pixels = static_cast<double>(read / channels);
  for (std::size_t c = 0; c < channels; ++c) {
    const double mean = static_cast<double>(sum[c]) / pixels;
    const double variance = static_cast<double>(sum_of_squares[c]) / pixels - mean * mean;
    dataset.channel_mean.push_back(mean);
    dataset.channel_std.push_back(std::sqrt(std::max(variance, 0.0)));
  }
}

}  // namespace

int64_t element_bytes(SampleType type) {
  switch (type) {
    case SampleType::u8:
      return 1;
    case SampleType::f32:
      return 4;
    case SampleType::f64:
      return 8;
  }
  fail("sample type {} does not exist", static_cast<int>(type));
}

int64_t SampleShape::elements() const {
  return std::accumulate(dims.begin(), dims.end(), int64_t{1}, std::multiplies<>());
}

int64_t SampleShape::bytes() const { return elements() * element_bytes(type); }

Dataset load_dataset(const std::string& name, const std::string& data_dir, uint64_t seed) {
  const NameWithArgument parts = split_argument(name);
  Dataset dataset;
  if (parts.name == "synthetic")
    dataset = make_synthetic(parts.has_argument ? parts.argument : kSyntheticRecipe, seed);
  else if (parts.name == "file" && parts.has_argument)
    dataset = load_image_file(parts.argument);
  else if (name == "fashion_mnist")
    dataset = load_fashion_mnist(data_dir);
  else if (name == "cifar10")
    dataset = load_cifar10(data_dir);
  else if (name == "cifar100")
    dataset = load_cifar100(data_dir);
  else if (name == "ag_news")
    dataset = load_ag_news(data_dir);
  else
    fail_unknown("dataset", name, {"fashion_mnist", "cifar10", "cifar100", "ag_news", "file:PATH", "synthetic"});
  dataset.name = name;
  measure_channels(dataset);
  return dataset;
}

std::vector<Named> list_datasets() {
  return {
      {"fashion_mnist", "60,000 + 10,000 clothing images, 28x28x1, 10 classes (IDX files, gzipped or plain)"},
      {"cifar10", "50,000 + 10,000 photographs, 32x32x3, 10 classes: 'skewbench data fetch cifar10' downloads them"},
      {"cifar100", "50,000 + 10,000 photographs, 32x32x3, 100 classes: 'skewbench data fetch cifar100' downloads them"},
      {"ag_news",
       "120,000 + 7,600 articles as hashed word counts, 1x4096x1, 4 classes, for mlp and logistic (train.csv, "
       "test.csv)"},
      {"file:PATH", "your own images in an HDF5 file (see docs/own_data.md)"},
      {"synthetic:HxWxC,CLASSES,TRAIN,TEST",
       fmt::format("smooth patterns with noise, generated from the seed; default {}", kSyntheticRecipe)},
  };
}

}  // namespace skewbench::partitions
