// RAII handles and error checking for HDF5. Failed calls throw an Error that includes HDF5's message.
#pragma once

#include <hdf5.h>

#include <optional>
#include <string>
#include <utility>

#include "kernels/base/error.h"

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

/// Returns file access properties that take no lock, since some shared file systems have none.
/// HDF5_USE_FILE_LOCKING overrides them, and is the only way before HDF5 1.10.7 and in 1.12.0.
Handle access_without_lock();

/// Opens a user's file read-only. The error distinguishes a file that another program has open from a damaged one.
Handle open_input(const std::string& path);

/// Returns the path of the file that holds an object. An external link leads to another file than the opened one.
std::string file_name(hid_t object);

/// Variable-length UTF-8 string type. Readers such as h5py would return a fixed-length string as bytes.
Handle text_type();

/// Writes `text` as an attribute of a file, group or dataset.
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
