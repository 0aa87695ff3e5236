#include "partitions/partition_file.h"

#include <filesystem>
#include <numeric>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "base/partial_file.h"

namespace skewbench::partitions {
namespace {

namespace fs = std::filesystem;
using hdf5::Handle;

constexpr const char* kSchema = "skewbench-partition";
constexpr int64_t kSchemaVersion = 1;

class Reader {
 public:
  explicit Reader(const std::string& path) : path_(path), file_(hdf5::open_input(path)) {}

  std::vector<int64_t> dataset(const char* name, std::vector<hsize_t>& dims) {
    Handle set(H5Dopen2(file_, name, H5P_DEFAULT), H5Dclose);
    check(set >= 0, name);
    Handle space(H5Dget_space(set), H5Sclose), type(H5Dget_type(set), H5Tclose);
    check(space >= 0 && type >= 0 && H5Tget_class(type) == H5T_INTEGER &&
              H5Sget_simple_extent_ndims(space) == static_cast<int>(dims.size()) &&
              H5Sget_simple_extent_dims(space, dims.data(), nullptr) >= 0,
          name);
    // In a file without checksums, a corrupt extent could ask for any amount of memory.
    check(H5Dget_storage_size(set) >= static_cast<hsize_t>(H5Sget_simple_extent_npoints(space)) * H5Tget_size(type),
          name);
    std::vector<int64_t> values(static_cast<std::size_t>(H5Sget_simple_extent_npoints(space)));
    hdf5::check(H5Dread(set, H5T_NATIVE_INT64, H5S_ALL, H5S_ALL, H5P_DEFAULT, values.data()), "{} is damaged", path_);
    return values;
  }

  template <class T>
  T number(const char* name, hid_t memory) {
    Handle attribute(H5Aopen(file_, name, H5P_DEFAULT), H5Aclose);
    check(attribute >= 0, name);
    Handle space(H5Aget_space(attribute), H5Sclose), type(H5Aget_type(attribute), H5Tclose);
    check(space >= 0 && type >= 0 && H5Sget_simple_extent_npoints(space) == 1 && H5Tget_class(type) == H5T_INTEGER,
          name);
    T value{};
    check(H5Aread(attribute, memory, &value) >= 0, name);
    return value;
  }

  std::string text(const char* name) {
    const auto value = hdf5::read_text(file_, name);
    check(value.has_value(), name);
    return *value;
  }

  void check(bool is_good, const char* name) {
    REQUIRE(is_good, "{} is not a partition file: its '{}' is missing or malformed", path_, name);
  }

 private:
  std::string path_;
  Handle file_;
};

void write_contents(const std::string& path, const PartitionFile& file) {
  std::vector<int64_t> indices, offsets = {0}, histogram;
  for (const auto& shard : file.partition) {
    indices.insert(indices.end(), shard.begin(), shard.end());
    offsets.push_back(std::ssize(indices));
  }
  for (const auto& row : file.histogram) histogram.insert(histogram.end(), row.begin(), row.end());
  Handle out = hdf5::create_file(path);
  hdf5::write_dataset(out, "indices", {indices.size()}, H5T_NATIVE_INT64, indices.data());
  hdf5::write_dataset(out, "offsets", {offsets.size()}, H5T_NATIVE_INT64, offsets.data());
  hdf5::write_dataset(out, "histogram", {file.histogram.size(), file.histogram.front().size()}, H5T_NATIVE_INT64,
                      histogram.data());
  const int64_t workers = std::ssize(file.partition);
  hdf5::write_text(out, "schema", kSchema);
  hdf5::write_attribute(out, "schema_version", H5T_NATIVE_INT64, &kSchemaVersion);
  hdf5::write_text(out, "dataset", file.dataset);
  hdf5::write_text(out, "spec", file.spec);
  hdf5::write_attribute(out, "seed", H5T_NATIVE_UINT64, &file.seed);
  hdf5::write_attribute(out, "workers", H5T_NATIVE_INT64, &workers);
  hdf5::check(out.close(), "closing the file");
}

}  // namespace

void write_partition_file(const std::string& path, const PartitionFile& file) {
  REQUIRE(!file.partition.empty() && file.histogram.size() == file.partition.size(),
          "a partition of {} workers with a histogram of {} rows cannot be written", file.partition.size(),
          file.histogram.size());
  REQUIRE(!fs::exists(path), "{} already exists and will not be overwritten", path);
  const auto folder = fs::absolute(path).parent_path();
  REQUIRE(fs::is_directory(folder), "{} cannot be written: there is no folder {}", path, folder.string());
  const PartialFile partial(folder);
  try {
    write_contents(partial.path(), file);
  } catch (const Error& error) {
    fail("{} cannot be written: {}", path, error.what());
  }
  sync_to_disk(partial.path());
  rename_without_overwriting(partial.path(), path);
}

PartitionFile read_partition_file(const std::string& path) {
  REQUIRE(fs::exists(path), "{} is missing", path);
  hdf5::silence();
  REQUIRE(H5Fis_hdf5(path.c_str()) != 0,
          "{0} is not an HDF5 file; for lists of sample indices, run `skewbench convert partition {0} --dataset NAME` "
          "(formats: docs/convert.md)",
          path);
  Reader reader(path);
  reader.check(reader.text("schema") == kSchema, "schema");
  const auto version = reader.number<int64_t>("schema_version", H5T_NATIVE_INT64);
  REQUIRE(version == kSchemaVersion, "{} has schema version {}, expected {}", path, version, kSchemaVersion);

  PartitionFile file;
  file.dataset = reader.text("dataset");
  file.spec = reader.text("spec");
  file.seed = reader.number<uint64_t>("seed", H5T_NATIVE_UINT64);
  const auto workers = reader.number<int64_t>("workers", H5T_NATIVE_INT64);
  std::vector<hsize_t> count(1), ends(1), table(2);
  const auto indices = reader.dataset("indices", count);
  const auto offsets = reader.dataset("offsets", ends);
  const auto histogram = reader.dataset("histogram", table);
  reader.check(workers >= 1 && std::ssize(offsets) == workers + 1, "offsets");
  reader.check(offsets.front() == 0 && offsets.back() == std::ssize(indices), "offsets");
  reader.check(static_cast<int64_t>(table[0]) == workers && table[1] >= 1, "histogram");

  for (const int64_t i : indices) reader.check(i >= 0, "indices");
  for (int64_t w = 0; w < workers; ++w) {
    const int64_t begin = offsets[static_cast<std::size_t>(w)], end = offsets[static_cast<std::size_t>(w) + 1];
    reader.check(begin < end && end <= std::ssize(indices), "offsets");
    file.partition.emplace_back(indices.begin() + begin, indices.begin() + end);
    const auto row = histogram.begin() + w * static_cast<int64_t>(table[1]);
    file.histogram.emplace_back(row, row + static_cast<int64_t>(table[1]));
    const auto& counts = file.histogram.back();
    reader.check(std::accumulate(counts.begin(), counts.end(), int64_t{0}) == end - begin, "histogram");
  }
  return file;
}

}  // namespace skewbench::partitions
