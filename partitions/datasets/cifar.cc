#include <filesystem>

#include "base/error.h"
#include "partitions/datasets/data_folder.h"
#include "partitions/datasets/input_file.h"
#include "partitions/datasets/loaders.h"

namespace skewbench::partitions {
namespace {

constexpr int64_t kSide = 32, kChannels = 3, kPlane = kSide * kSide;
constexpr int64_t kMaxRecordBytes = 2 + kChannels * kPlane;
constexpr int kTrainFiles = 5;

// A record is `labels` label bytes, the last of which is the class, followed by the colour planes.
// The images overwrite the records in place, so that no second copy is needed.
void append_file(const std::filesystem::path& path, int64_t records, int64_t labels, int classes, Split& split) {
  const int64_t record_bytes = labels + kChannels * kPlane;
  InputFile file(find_data_file(path.parent_path(), path.filename()));
  const std::size_t old_size = split.samples.size();
  file.read(records * record_bytes, "images", split.samples);
  file.expect_end();
  std::byte* const first = split.samples.data() + old_size;
  std::byte* out = first;
  std::vector<std::byte> record;
  for (int64_t i = 0; i < records; ++i) {
    record.assign(first + i * record_bytes, first + (i + 1) * record_bytes);
    const std::byte* planes = record.data() + labels;
    const int label = std::to_integer<int>(planes[-1]);
    REQUIRE(label < classes, "{} holds label {} at record {}, expected 0 to {}", file.path(), label, i, classes - 1);
    split.labels.push_back(label);
    for (int64_t pixel = 0; pixel < kPlane; ++pixel) {
      for (int64_t c = 0; c < kChannels; ++c) *out++ = planes[c * kPlane + pixel];
    }
  }
  split.samples.resize(old_size + static_cast<std::size_t>(records * kChannels * kPlane));
  split.count += records;
}

std::filesystem::path find_cifar(const std::string& directory, const std::string& name, const std::string& file) {
  const std::string advice = fmt::format(
      "run 'skewbench data fetch {}', which downloads the binary version; with --from PATH it converts an archive or "
      "the Python version",
      name);
  return find_dataset({name, file, {name + "-batches-bin", name + "-binary", "cifar"}, advice}, directory);
}

Dataset empty_cifar(const std::filesystem::path& folder, int classes, int64_t records) {
  Dataset dataset;
  dataset.shape = {SampleType::u8, {kSide, kSide, kChannels}};
  dataset.classes = classes;
  dataset.source = folder.string();
  dataset.train.samples.reserve(static_cast<std::size_t>(kTrainFiles * records * kMaxRecordBytes));
  dataset.test.samples.reserve(static_cast<std::size_t>(records * kMaxRecordBytes));
  return dataset;
}

}  // namespace

std::filesystem::path find_cifar10(const std::string& directory) {
  return find_cifar(directory, "cifar10", "data_batch_1.bin");
}

std::filesystem::path find_cifar100(const std::string& directory) {
  return find_cifar(directory, "cifar100", "train.bin");
}

Dataset load_cifar10(const std::string& directory, int64_t records) {
  const auto folder = find_cifar10(directory);
  Dataset dataset = empty_cifar(folder, 10, records);
  for (int i = 1; i <= kTrainFiles; ++i)
    append_file(folder / fmt::format("data_batch_{}.bin", i), records, 1, 10, dataset.train);
  append_file(folder / "test_batch.bin", records, 1, 10, dataset.test);
  return dataset;
}

Dataset load_cifar100(const std::string& directory, int64_t records) {
  const auto folder = find_cifar100(directory);
  Dataset dataset = empty_cifar(folder, 100, records);
  append_file(folder / "train.bin", kTrainFiles * records, 2, 100, dataset.train);
  append_file(folder / "test.bin", records, 2, 100, dataset.test);
  return dataset;
}

}  // namespace skewbench::partitions
