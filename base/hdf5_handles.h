// RAII handles and error checking for HDF5. Failed calls throw an Error that includes HDF5's message.
//
// Everything that the functions below write has a checksum: datasets by the Fletcher-32 filter, and attributes as part
// of their object's header. Strings have a fixed length, because the heap of variable-length strings has no checksum.
// There are no timestamps, so equal contents give equal bytes.
#pragma once

#include <hdf5.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/error.h"

namespace skewbench::hdf5 {

/// An HDF5 identifier and the function that closes it.
class Handle {
 public:
  Handle() = default;
  Handle(hid_t id, herr_t (*closer)(hid_t)) : id_(id), close_(closer) {}
  Handle(Handle&& other) noexcept : id_(std::exchange(other.id_, -1)), close_(other.close_) {}
  Handle& operator=(Handle&& other) noexcept {
    std::swap(id_, other.id_);
    std::swap(close_, other.close_);
    return *this;
  }
  ~Handle() { static_cast<void>(close()); }

  bool is_open() const { return id_ >= 0; }
  herr_t close() { return id_ >= 0 ? close_(std::exchange(id_, -1)) : 0; }
  operator hid_t() const { return id_; }

 private:
  hid_t id_ = -1;
  herr_t (*close_)(hid_t) = nullptr;
};

/// Stops HDF5 from printing its error stack. Call it before the first call that may fail.
void silence();

/// Returns the most specific message of the last failed call,
/// e.g. "unable to open file: ... No such file or directory".
std::string error_text();

/// Creates or overwrites a file. Writing takes no lock, since some shared file systems have none.
/// HDF5_USE_FILE_LOCKING overrides that, and is the only way before HDF5 1.10.7 and in 1.12.0.
Handle create_file(const std::string& path);

/// Opens a file from create_file() to add to it.
Handle open_output(const std::string& path);

/// Opens a user's file read-only. The error distinguishes a file that another program has open from a damaged one.
Handle open_input(const std::string& path);

/// Returns the path of the file that holds an object. An external link leads to another file than the opened one.
std::string file_name(hid_t object);

/// Creates a group and its missing parents. Readers get its members in the order of their creation.
Handle create_group(hid_t parent, const std::string& name);

/// Writes a dataset of shape `dims`, which must not be empty. `values` have the memory layout of `type`.
void write_dataset(hid_t parent, const std::string& name, const std::vector<hsize_t>& dims, hid_t type,
                   const void* values);

/// Writes a table of integers without holding it in memory. `fill` is called for each row, in their order.
void write_table(hid_t parent, const std::string& name, hsize_t rows, hsize_t columns,
                 const std::function<void(std::span<int64_t>)>& fill);

/// Writes a one-dimensional dataset of strings.
void write_texts(hid_t parent, const std::string& name, const std::vector<std::string>& texts);

/// Writes a scalar attribute of a file, group or dataset. `value` has the memory layout of `type`.
void write_attribute(hid_t object, const std::string& name, hid_t type, const void* value);

/// Writes a string attribute. A text of over 60,000 bytes fits in no header, and becomes a dataset of one string.
void write_text(hid_t object, const std::string& name, const std::string& text);

/// Reads a fixed- or variable-length string attribute. Returns nullopt if there is none.
std::optional<std::string> read_text(hid_t object, const std::string& name);

/// Throws "<message>: <HDF5's text>" if the call that returned `status` failed.
template <class... Args>
void check(herr_t status, fmt::format_string<Args...> message, Args&&... args) {
  if (status < 0) fail("{}: {}", fmt::format(message, std::forward<Args>(args)...), error_text());
}

/// Like check(), for a call that returns an identifier. Takes ownership of it.
template <class... Args>
Handle take(hid_t id, herr_t (*closer)(hid_t), fmt::format_string<Args...> message, Args&&... args) {
  if (id < 0) fail("{}: {}", fmt::format(message, std::forward<Args>(args)...), error_text());
  return Handle(id, closer);
}

}  // namespace skewbench::hdf5
