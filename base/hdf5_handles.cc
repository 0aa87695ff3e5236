#include "base/hdf5_handles.h"

#include <algorithm>
#include <array>
#include <climits>
#include <cstring>
#include <functional>
#include <numeric>

namespace skewbench::hdf5 {
namespace {

Handle access_without_lock() {
  Handle access = take(H5Pcreate(H5P_FILE_ACCESS), H5Pclose, "cannot create file access properties");
#if H5_VERSION_GE(1, 12, 1) || (H5_VERSION_GE(1, 10, 7) && !H5_VERSION_GE(1, 11, 0))
  check(H5Pset_file_locking(access, /*use_file_locking=*/false, /*ignore_when_disabled=*/true),
        "cannot turn off locks");
#endif
  return access;
}

/// The format of HDF5 1.10 is the first in which all metadata have checksums.
Handle output_access() {
  Handle access = access_without_lock();
  check(H5Pset_libver_bounds(access, H5F_LIBVER_V110, H5F_LIBVER_V110), "cannot choose the file format");
  return access;
}

/// For a file, group or dataset. Its attributes stay in its header, because long ones have no checksum elsewhere.
Handle creation_properties(hid_t kind) {
  Handle properties = take(H5Pcreate(kind), H5Pclose, "cannot create properties");
  check(H5Pset_obj_track_times(properties, false), "cannot turn off timestamps");
  check(H5Pset_attr_phase_change(properties, /*max_compact=*/USHRT_MAX, /*min_dense=*/0), "cannot place attributes");
  return properties;
}

/// For a file or group. Its links stay in its header too: HDF5 can crash while it lists a damaged heap of links.
Handle group_properties(hid_t kind) {
  Handle properties = creation_properties(kind);
  check(H5Pset_link_phase_change(properties, /*max_compact=*/USHRT_MAX, /*min_dense=*/0), "cannot place links");
  return properties;
}

Handle create_parents() {
  Handle properties = take(H5Pcreate(H5P_LINK_CREATE), H5Pclose, "cannot create properties");
  check(H5Pset_create_intermediate_group(properties, 1), "cannot create parent groups");
  return properties;
}

hsize_t element_count(const std::vector<hsize_t>& dims) {
  return std::accumulate(dims.begin(), dims.end(), hsize_t{1}, std::multiplies());
}

/// A filter works on chunks, each of which passes through memory as a whole.
std::vector<hsize_t> chunk_shape(std::vector<hsize_t> dims) {
  constexpr hsize_t kMaxElements = 1 << 20;
  while (element_count(dims) > kMaxElements) {
    hsize_t& longest = *std::ranges::max_element(dims);
    longest = (longest + 1) / 2;
  }
  return dims;
}

Handle create_dataset(hid_t parent, const std::string& name, const std::vector<hsize_t>& dims, hid_t type) {
  const int rank = static_cast<int>(dims.size());
  const Handle properties = creation_properties(H5P_DATASET_CREATE);
  if (element_count(dims) > 0) {
    check(H5Pset_chunk(properties, rank, chunk_shape(dims).data()), "dataset '{}'", name);
    check(H5Pset_fletcher32(properties), "dataset '{}'", name);
  }
  const Handle space = take(H5Screate_simple(rank, dims.data(), nullptr), H5Sclose, "dataset '{}'", name);
  return take(H5Dcreate2(parent, name.c_str(), type, space, H5P_DEFAULT, properties, H5P_DEFAULT), H5Dclose,
              "dataset '{}'", name);
}

/// UTF-8 strings of `bytes` bytes, including a final null.
Handle text_type(std::size_t bytes) {
  Handle type = take(H5Tcopy(H5T_C_S1), H5Tclose, "cannot create a string type");
  check(H5Tset_size(type, bytes), "cannot set the string length to {}", bytes);
  check(H5Tset_cset(type, H5T_CSET_UTF8), "cannot set the string encoding to UTF-8");
  return type;
}

}  // namespace

void silence() { H5Eset_auto2(H5E_DEFAULT, nullptr, nullptr); }

std::string error_text() {
  std::string text;
  // Walk up from the point of failure to the API call. The first entry is the most specific.
  const auto keep_first = [](unsigned position, const H5E_error2_t* error, void* result) -> herr_t {
    if (position == 0 && error->desc != nullptr) *static_cast<std::string*>(result) = error->desc;
    return 0;
  };
  H5Ewalk2(H5E_DEFAULT, H5E_WALK_UPWARD, keep_first, &text);
  // Extract the system error from
  // "file write failed: ..., errno = 28, error message = 'No space left on device', buf = ...".
  const std::string mark = "error message = '";
  if (const std::size_t at = text.find(mark); at != std::string::npos)
    return text.substr(at + mark.size(), text.find('\'', at + mark.size()) - at - mark.size());
  return text.empty() ? "unknown HDF5 error" : "HDF5: " + text;
}

Handle create_file(const std::string& path) {
  silence();
  return take(H5Fcreate(path.c_str(), H5F_ACC_TRUNC, group_properties(H5P_FILE_CREATE), output_access()), H5Fclose,
              "creating the file");
}

Handle open_output(const std::string& path) {
  return take(H5Fopen(path.c_str(), H5F_ACC_RDWR, output_access()), H5Fclose, "opening the file");
}

Handle open_input(const std::string& path) {
  silence();
  Handle file(H5Fopen(path.c_str(), H5F_ACC_RDONLY, H5P_DEFAULT), H5Fclose);
  if (file.is_open()) return file;
  std::string reason = error_text();
  REQUIRE(reason != std::strerror(EWOULDBLOCK), "{} is open for writing in another program: close it there", path);
  const Handle access = access_without_lock();
  file = Handle(H5Fopen(path.c_str(), H5F_ACC_RDONLY, access), H5Fclose);
  if (file.is_open()) return file;
  reason = error_text();
  REQUIRE(
      !reason.contains("already open for write"),
      "{} is open for writing in another program: close it there, or run 'h5clear -s' on it if that program was killed",
      path);
  REQUIRE(reason != std::strerror(ENOLCK), "{} is on a file system without locks: set HDF5_USE_FILE_LOCKING=FALSE",
          path);
  fail("{} is not a readable HDF5 file: {}", path, reason);
}

std::string file_name(hid_t object) {
  std::array<char, PATH_MAX> name{};
  REQUIRE(H5Fget_name(object, name.data(), name.size()) > 0, "cannot get the name of a file: {}", error_text());
  return name.data();
}

Handle create_group(hid_t parent, const std::string& name) {
  const Handle properties = group_properties(H5P_GROUP_CREATE);
  check(H5Pset_link_creation_order(properties, H5P_CRT_ORDER_TRACKED | H5P_CRT_ORDER_INDEXED), "group '{}'", name);
  return take(H5Gcreate2(parent, name.c_str(), create_parents(), properties, H5P_DEFAULT), H5Gclose, "group '{}'",
              name);
}

void write_dataset(hid_t parent, const std::string& name, const std::vector<hsize_t>& dims, hid_t type,
                   const void* values) {
  Handle set = create_dataset(parent, name, dims, type);
  check(H5Dwrite(set, type, H5S_ALL, H5S_ALL, H5P_DEFAULT, values), "dataset '{}'", name);
  check(set.close(), "dataset '{}'", name);  // small datasets are buffered until here
}

void write_table(hid_t parent, const std::string& name, hsize_t rows, hsize_t columns,
                 const std::function<void(std::span<int64_t>)>& fill) {
  Handle set = create_dataset(parent, name, {rows, columns}, H5T_NATIVE_INT64);
  const Handle whole = take(H5Dget_space(set), H5Sclose, "dataset '{}'", name);
  const hsize_t chunk_rows = chunk_shape({rows, columns})[0];
  std::vector<int64_t> values(chunk_rows * columns);
  for (hsize_t first = 0; first < rows; first += chunk_rows) {
    const hsize_t start[] = {first, 0}, shape[] = {std::min(chunk_rows, rows - first), columns};
    for (hsize_t row = 0; row < shape[0]; ++row) fill(std::span(values).subspan(row * columns, columns));
    const Handle part = take(H5Screate_simple(2, shape, nullptr), H5Sclose, "dataset '{}'", name);
    check(H5Sselect_hyperslab(whole, H5S_SELECT_SET, start, nullptr, shape, nullptr), "dataset '{}'", name);
    check(H5Dwrite(set, H5T_NATIVE_INT64, part, whole, H5P_DEFAULT, values.data()), "dataset '{}'", name);
  }
  check(set.close(), "dataset '{}'", name);
}

void write_texts(hid_t parent, const std::string& name, const std::vector<std::string>& texts) {
  std::size_t bytes = 1;
  for (const std::string& text : texts) bytes = std::max(bytes, text.size() + 1);
  std::string padded;
  for (const std::string& text : texts) padded += text + std::string(bytes - text.size(), '\0');
  write_dataset(parent, name, {texts.size()}, text_type(bytes), padded.data());
}

void write_attribute(hid_t object, const std::string& name, hid_t type, const void* value) {
  const Handle space = take(H5Screate(H5S_SCALAR), H5Sclose, "attribute '{}'", name);
  const Handle attribute =
      take(H5Acreate2(object, name.c_str(), type, space, H5P_DEFAULT, H5P_DEFAULT), H5Aclose, "attribute '{}'", name);
  check(H5Awrite(attribute, type, value), "attribute '{}'", name);
}

void write_text(hid_t object, const std::string& name, const std::string& text) {
  constexpr std::size_t kMaxAttributeBytes = 60'000;
  if (text.size() > kMaxAttributeBytes) return write_texts(object, name, {text});
  write_attribute(object, name, text_type(text.size() + 1), text.c_str());
}

std::optional<std::string> read_text(hid_t object, const std::string& name) {
  const Handle attribute(H5Aopen(object, name.c_str(), H5P_DEFAULT), H5Aclose);
  if (!attribute.is_open()) return std::nullopt;
  const Handle type(H5Aget_type(attribute), H5Tclose), space(H5Aget_space(attribute), H5Sclose);
  if (H5Tget_class(type) != H5T_STRING || H5Sget_simple_extent_npoints(space) != 1) return std::nullopt;
  if (H5Tis_variable_str(type) > 0) {
    char* start = nullptr;
    if (H5Aread(attribute, type, &start) < 0) return std::nullopt;
    std::string text(start == nullptr ? "" : start);
    H5free_memory(start);
    return text;
  }
  std::string text(H5Tget_size(type), '\0');
  if (H5Aread(attribute, type, text.data()) < 0) return std::nullopt;
  return text.c_str();  // strips the padding
}

}  // namespace skewbench::hdf5
