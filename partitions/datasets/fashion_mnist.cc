#include <filesystem>

#include "base/error.h"
#include "partitions/datasets/data_folder.h"
#include "partitions/datasets/input_file.h"
#include "partitions/datasets/loaders.h"

namespace skewbench::partitions {
namespace {

constexpr uint32_t kImagesMagic = 0x803, kLabelsMagic = 0x801;  // type 8 = unsigned byte, with 3 and 1 dimensions
constexpr uint32_t kIdxSide = 28;
constexpr int kIdxClasses = 10;

int64_t read_count(InputFile& file, uint32_t expected_magic, const char* kind) {
  const uint32_t magic = file.read_big_endian("magic number");
  REQUIRE(magic == expected_magic, "{} is not an IDX file of {}: expected magic 0x{:08x}, found 0x{:08x}", file.path(),
          kind, expected_magic, magic);
  const int64_t count = file.read_big_endian("count");
  REQUIRE(count > 0, "{} holds no {}", file.path(), kind);
  return count;
}

Split load_split(const std::filesystem::path& directory, const std::string& prefix) {
  Split split;
  InputFile images(find_data_file(directory, prefix + "-images-idx3-ubyte"));
  split.count = read_count(images, kImagesMagic, "images");
  const uint32_t height = images.read_big_endian("height"), width = images.read_big_endian("width");
  REQUIRE(height == kIdxSide && width == kIdxSide, "{} holds images of {}x{}, expected {}x{}", images.path(), height,
          width, kIdxSide, kIdxSide);
  images.read(split.count * kIdxSide * kIdxSide, "images", split.samples);
  images.expect_end();

  InputFile labels(find_data_file(directory, prefix + "-labels-idx1-ubyte"));
  const int64_t label_count = read_count(labels, kLabelsMagic, "labels");
  REQUIRE(label_count == split.count, "{} holds {} labels, expected {} to match {}", labels.path(), label_count,
          split.count, images.path());
  AlignedVector<std::byte> bytes;
  labels.read(label_count, "labels", bytes);
  labels.expect_end();
  for (const std::byte byte : bytes) {
    const int label = std::to_integer<int>(byte);
    REQUIRE(label < kIdxClasses, "{} holds label {} at item {}, expected 0 to {}", labels.path(), label,
            split.labels.size(), kIdxClasses - 1);
    split.labels.push_back(label);
  }
  return split;
}

}  // namespace

std::filesystem::path find_fashion_mnist(const std::string& directory) {
  const std::string advice = "run 'skewbench data fetch fashion_mnist', or install Debian's dataset-fashion-mnist";
  return find_dataset({"fashion_mnist", "train-images-idx3-ubyte", {"fashion", "raw"}, advice}, directory);
}

Dataset load_fashion_mnist(const std::string& directory) {
  const auto folder = find_fashion_mnist(directory);
  Dataset dataset;
  dataset.shape = {SampleType::u8, {kIdxSide, kIdxSide, 1}};
  dataset.classes = kIdxClasses;
  dataset.source = folder.string();
  dataset.train = load_split(folder, "train");
  dataset.test = load_split(folder, "t10k");
  return dataset;
}

}  // namespace skewbench::partitions
