#include "kernels/base/hdf5_handles.h"

#include <array>
#include <climits>
#include <cstring>

namespace skewbench::hdf5 {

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

Handle access_without_lock() {
  Handle access = take(H5Pcreate(H5P_FILE_ACCESS), H5Pclose, "cannot create file access properties");
#if H5_VERSION_GE(1, 12, 1) || (H5_VERSION_GE(1, 10, 7) && !H5_VERSION_GE(1, 11, 0))
  check(H5Pset_file_locking(access, /*use_file_locking=*/false, /*ignore_when_disabled=*/true),
        "cannot turn off locks");
#endif
  return access;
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
      reason.find("already open for write") == reason.npos,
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

Handle text_type() {
  Handle type = take(H5Tcopy(H5T_C_S1), H5Tclose, "cannot create a string type");
  check(H5Tset_size(type, H5T_VARIABLE), "cannot make the string type variable-length");
  check(H5Tset_cset(type, H5T_CSET_UTF8), "cannot set the string encoding to UTF-8");
  return type;
}

void write_text(hid_t object, const std::string& name, const std::string& text) {
  const Handle type = text_type(),
               space = take(H5Screate(H5S_SCALAR), H5Sclose, "attribute '{}' cannot be described", name);
  const Handle attribute = take(H5Acreate2(object, name.c_str(), type, space, H5P_DEFAULT, H5P_DEFAULT), H5Aclose,
                                "attribute '{}' cannot be created", name);
  const char* const start = text.c_str();
  check(H5Awrite(attribute, type, &start), "attribute '{}' cannot be written", name);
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
