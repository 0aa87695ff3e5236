#include "partitions/datasets/dataset_name.h"

#include <fstream>
#include <map>
#include <optional>

#include "base/error.h"
#include "partitions/datasets/data_folder.h"
#include "partitions/datasets/input_file.h"
#include "partitions/datasets/loaders.h"
#include "partitions/datasets/sha1.h"

namespace skewbench::partitions {
namespace {

constexpr const char* kPublishedSuffix = "@published";
constexpr std::size_t kCrcDigits = 8, kSha1Digits = 40;

struct PublicFile {
  std::string name;
  std::string checksum;  // the published CRC-32 if known, else the SHA-1, else empty
};

struct PublicDataset {
  std::filesystem::path (*find_folder)(const std::string& directory);
  std::vector<PublicFile> files;
};

/// Returns the length of the prefix "collaboration:", which derives a dataset from another.
std::size_t dataset_prefix_length(const std::string& value) {
  constexpr std::string_view kCollaboration = "collaboration:";
  return value.starts_with(kCollaboration) ? kCollaboration.size() : 0;
}

/// Returns null if a value of --dataset reads no public dataset.
const PublicDataset* find_public_dataset(const std::string& value) {
  static const std::map<std::string, PublicDataset> table = {
      {"fashion_mnist",
       {find_fashion_mnist,
        {{"train-images-idx3-ubyte", "b4f29f28"},
         {"train-labels-idx1-ubyte", "741a4657"},
         {"t10k-images-idx3-ubyte", "678fe0b1"},
         {"t10k-labels-idx1-ubyte", "80142c1f"}}}},
      {"cifar10",
       {find_cifar10,
        {{"data_batch_1.bin", "b3220c1f"},
         {"data_batch_2.bin", "c439a348"},
         {"data_batch_3.bin", "8c6f54f0"},
         {"data_batch_4.bin", "6a83637e"},
         {"data_batch_5.bin", "2f355afd"},
         {"test_batch.bin", "19777d49"}}}},
      {"cifar100",
       {find_cifar100,
        {{"train.bin", "e207cd2e05b73b1393c74c7f5e7bea451d63e08e"},
         {"test.bin", "8fb6623e830365ff53cf14adec797474f5478006"}}}},
      {"ag_news", {find_ag_news, {{"train.csv", ""}, {"test.csv", ""}}}}};
  const auto found = table.find(value.substr(0, value.find('@')).substr(dataset_prefix_length(value)));
  return found == table.end() ? nullptr : &found->second;
}

/// Returns the CRC-32 in the trailer of a gzip file, or "" for another file. It covers only the last gzip member.
std::string gzip_trailer_checksum(const std::string& path) {
  constexpr int kTrailerBytes = 8;
  std::ifstream file(path, std::ios::binary);
  if (file.get() != 0x1f || file.get() != 0x8b) return "";
  uint32_t crc = 0;
  file.seekg(-kTrailerBytes, std::ios::end).read(reinterpret_cast<char*>(&crc), sizeof crc);
  return fmt::format("{:08x}", crc);
}

/// Returns a checksum of the same kind as the `published` one.
std::string uncompressed_checksum(const std::string& path, const std::string& published) {
  if (published.size() == kSha1Digits) return sha1_of_file(path);
  // This saves decompressing the file. Loading verifies its trailer and its length.
  if (!published.empty() && gzip_trailer_checksum(path) == published) return published;
  InputFile file(path);
  std::vector<std::byte> buffer(1 << 19);
  uLong crc = 0;
  while (const int64_t count = file.read_some(buffer.data(), std::ssize(buffer)))
    crc = crc32_z(crc, reinterpret_cast<const Bytef*>(buffer.data()), static_cast<std::size_t>(count));
  return fmt::format("{:08x}", crc);
}

/// Returns "@published" or "@1a2b3c4d", or nothing if the files cannot be read.
std::optional<std::string> checksum_suffix(const PublicDataset& dataset, const std::string& directory) {
  std::string found, published;
  try {
    const std::filesystem::path folder = dataset.find_folder(directory);
    for (const PublicFile& file : dataset.files) {
      found += uncompressed_checksum(find_data_file(folder, file.name), file.checksum);
      published += file.checksum;
    }
  } catch (const Error&) {
    return std::nullopt;
  }
  if (found == published) return kPublishedSuffix;
  return fmt::format("@{:08x}", crc32_z(0, reinterpret_cast<const Bytef*>(found.data()), found.size()));
}

NamedValue name_public_dataset(const PublicDataset& dataset, const std::string& value, const std::string& folder,
                               bool is_only_named) {
  const std::string name = without_dataset_checksum(value);
  const std::string typed = value.substr(name.size());
  const bool has_digits =
      typed.size() == 1 + kCrcDigits && typed.find_first_not_of("0123456789abcdef", 1) == typed.npos;
  REQUIRE(typed.empty() || typed == kPublishedSuffix || has_digits,
          "dataset '{}' needs 8 hexadecimal digits or 'published' after the @", value);
  std::string suffix = typed;
  if (typed.empty() || !is_only_named) {
    static std::map<std::pair<std::string, std::string>, std::optional<std::string>> known;  // for the cases of a sweep
    const std::pair key{name, folder};
    if (!known.contains(key)) known[key] = checksum_suffix(dataset, folder);
    suffix = known[key].value_or(typed);
  }
  REQUIRE(typed.empty() || suffix == typed, "the files in {} are {}{}, not {}; specify its folder with --data",
          dataset.find_folder(folder).string(), name, suffix, value);
  return {suffix == kPublishedSuffix ? name : name + suffix, name};
}

}  // namespace

NamedValue name_dataset(const std::string& value, const std::string& folder, bool is_only_named) {
  if (const PublicDataset* dataset = find_public_dataset(value))
    return name_public_dataset(*dataset, value, folder, is_only_named);
  const std::string prefix = value.substr(0, dataset_prefix_length(value));
  const NamedValue file = name_by_content(value.substr(prefix.size()), folder, is_only_named);
  return {prefix + file.name, prefix + file.located};
}

std::string without_dataset_checksum(const std::string& value) {
  return find_public_dataset(value) ? value.substr(0, value.find('@')) : value;
}

std::string pin_published_dataset(const std::string& value) {
  const PublicDataset* dataset = find_public_dataset(value);
  const bool is_published = dataset && !dataset->files[0].checksum.empty() && !value.contains('@');
  return is_published ? value + kPublishedSuffix : value;
}

}  // namespace skewbench::partitions
