#include "partitions/datasets/file_checksum.h"

#include <fmt/ranges.h>
#include <sys/stat.h>
#include <zlib.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "base/error.h"
#include "base/hdf5_handles.h"
#include "partitions/datasets/value_name.h"

namespace skewbench::partitions {
namespace {

namespace fs = std::filesystem;
using hdf5::Handle;

constexpr int64_t kCachedOnDiskFrom = 1'000'000'000;  // bytes
constexpr int64_t kCachedInMemoryFrom = 16'000'000;   // two edits of a smaller file may get the same mtime

/// The arrays of partition files and image files, in the order in which python/skewbench/data hashes them.
constexpr std::array kHashedArrays = {"indices",     "offsets",     "train/labels", "train/groups",
                                      "test/labels", "test/groups", "train/images", "test/images"};

uLong file_crc(const std::string& path) {
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen(path.c_str(), "rb"), std::fclose);
  REQUIRE(file, "{} cannot be opened: {}", path, std::strerror(errno));
  std::vector<unsigned char> buffer(1 << 18);
  uLong crc = 0;
  while (const std::size_t count = std::fread(buffer.data(), 1, buffer.size(), file.get()))
    crc = crc32_z(crc, buffer.data(), count);
  REQUIRE(!std::ferror(file.get()), "{} cannot be read: {}", path, std::strerror(errno));
  return crc;
}

/// Continues `crc` over an array of integers. It stops at what cannot be read, which the loaders report.
uLong array_crc(uLong crc, hid_t array) {
  constexpr hsize_t kBlockBytes = 1 << 24;
  const Handle type(H5Dget_type(array), H5Tclose), space(H5Dget_space(array), H5Sclose);
  std::array<hsize_t, H5S_MAX_RANK> start{}, block{};
  const int rank = H5Sget_simple_extent_dims(space, block.data(), nullptr);
  const hssize_t elements = H5Sget_simple_extent_npoints(space);
  if (rank < 1 || elements < 1 || H5Tget_class(type) != H5T_INTEGER) return crc;
  const hsize_t rows = block[0];
  const hsize_t row_bytes = static_cast<hsize_t>(elements) / rows * H5Tget_size(type);
  std::vector<unsigned char> buffer;
  for (; start[0] < rows; start[0] += block[0]) {
    block[0] = std::min(rows - start[0], 1 + kBlockBytes / row_bytes);
    buffer.resize(block[0] * row_bytes);
    const Handle in_memory(H5Screate_simple(rank, block.data(), nullptr), H5Sclose);
    H5Sselect_hyperslab(space, H5S_SELECT_SET, start.data(), nullptr, block.data(), nullptr);
    if (H5Dread(array, type, in_memory, space, H5P_DEFAULT, buffer.data()) < 0) break;
    crc = crc32_z(crc, buffer.data(), buffer.size());
  }
  return crc;
}

/// Here and below, `file` is closed unless the input is in HDF5 format.
std::vector<Handle> hashed_arrays(const Handle& file) {
  std::vector<Handle> arrays;
  if (!file.is_open()) return arrays;
  for (const char* name : kHashedArrays) {
    Handle array(H5Dopen2(file, name, H5P_DEFAULT), H5Dclose);
    if (array.is_open()) arrays.push_back(std::move(array));
  }
  return arrays;
}

/// Returns false if the attribute content_shapes, which lists the dimensions of all hashed arrays, is out of date.
bool has_recorded_shapes(const Handle& file) {
  std::vector<hsize_t> all;
  for (const Handle& array : hashed_arrays(file)) {
    std::array<hsize_t, H5S_MAX_RANK> dims{};
    const int rank = H5Sget_simple_extent_dims(Handle(H5Dget_space(array), H5Sclose), dims.data(), nullptr);
    all.insert(all.end(), dims.begin(), dims.begin() + std::max(rank, 0));
  }
  const auto recorded = hdf5::read_text(file, "content_shapes");
  return !recorded || *recorded == fmt::format("{}", fmt::join(all, " "));
}

/// Returns an empty path if the user has no cache folder.
fs::path cache_entry(const std::string& version) {
  const char* const cache = std::getenv("XDG_CACHE_HOME");
  const char* const home = std::getenv("HOME");
  if (cache && *cache) return fs::path(cache) / "skewbench/checksums" / version;
  return home ? fs::path(home) / ".cache/skewbench/checksums" / version : fs::path();
}

/// A cache that is damaged or cannot be written only costs time.
uLong crc_through_disk_cache(const fs::path& entry, const std::function<uLong()>& compute) {
  std::string digits;
  std::ifstream(entry) >> digits;
  const uLong cached = std::strtoul(digits.c_str(), nullptr, 16);
  if (digits == fmt::format("{:08x}", cached)) return cached;
  const uLong crc = compute();
  std::error_code ignored;
  fs::create_directories(entry.parent_path(), ignored);
  std::ofstream(entry) << fmt::format("{:08x}", crc);
  return crc;
}

int64_t nanoseconds(const timespec& time) { return time.tv_sec * 1'000'000'000 + time.tv_nsec; }

/// Returns compute(), which must depend only on the file. Without a `suffix`, the entry is the CRC of all its bytes,
/// which python/skewbench/file_checksum.py reads and writes too.
uLong cached_crc(const std::string& path, const char* suffix, const std::function<uLong()>& compute) {
  struct stat status{};
  if (stat(path.c_str(), &status) != 0 || status.st_size < kCachedInMemoryFrom) return compute();
  const std::string version = fmt::format("{}-{}-{}-{}{}", status.st_ino, status.st_size, nanoseconds(status.st_mtim),
                                          nanoseconds(status.st_ctim), suffix);
  static std::map<std::string, uLong> known;  // a sweep calls this for every case
  if (known.contains(version)) return known[version];
  const bool is_large = status.st_size >= kCachedOnDiskFrom;
  known[version] = is_large ? crc_through_disk_cache(cache_entry(version), compute) : compute();
  return known[version];
}

uLong content_crc(const std::string& path, const Handle& file) {
  const auto stored = file.is_open() ? hdf5::read_text(file, kContentDigits) : std::nullopt;
  if (stored && has_recorded_shapes(file)) {
    const uLong of_arrays = cached_crc(path, "-arrays", [&] {
      uLong crc = 0;
      for (const Handle& array : hashed_arrays(file)) crc = array_crc(crc, array);
      return crc;
    });
    if (fmt::format("{:08x}", of_arrays) == *stored) return of_arrays;
  }
  return cached_crc(path, "", [&] { return file_crc(path); });
}

/// Continues `crc` over an array that is behind an external link or has external storage.
uLong external_data_crc(uLong crc, const Handle& file, hid_t array) {
  const Handle properties(H5Dget_create_plist(array), H5Pclose);
  if (H5Pget_external_count(properties) > 0) return array_crc(crc, array);
  const std::string owner = hdf5::file_name(array);
  if (owner == hdf5::file_name(file)) return crc;
  const auto owner_crc = static_cast<uint32_t>(content_crc(owner, Handle(H5Iget_file_id(array), H5Fclose)));
  return crc32_z(crc, reinterpret_cast<const Bytef*>(&owner_crc), sizeof owner_crc);
}

}  // namespace

std::string file_checksum(const std::string& path) {
  hdf5::silence();
  const Handle file = H5Fis_hdf5(path.c_str()) > 0 ? hdf5::open_input(path) : Handle();
  uLong crc = content_crc(path, file);
  for (const Handle& array : hashed_arrays(file)) crc = external_data_crc(crc, file, array);
  return fmt::format("{:08x}", crc);
}

}  // namespace skewbench::partitions
