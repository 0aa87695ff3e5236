// Sequential reader for gzipped or plain data files. Checks every length.
#pragma once

#include <zlib.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "kernels/base/aligned.h"

namespace skewbench::partitions {

class InputFile {
 public:
  /// Opens `path`. Throws if it is missing or not a regular file.
  explicit InputFile(const std::string& path);

  const std::string& path() const { return path_; }

  /// Reads a 4-byte big-endian number. `what` names it in the error for a truncated file.
  uint32_t read_big_endian(const char* what);

  /// Appends the next `count` bytes to `out`. Throws if the file is too short.
  /// `out` grows as data arrives, so a corrupt length in a header cannot cause a huge allocation.
  void read(int64_t count, const char* what, AlignedVector<std::byte>& out);

  /// Reads the rest of the file, without a UTF-8 byte order mark. Throws for UTF-16 and UTF-32.
  std::string read_text();

  /// Throws if unread bytes remain.
  void expect_end();

  /// Reads `count` bytes, or fewer at the end of the file. Returns their number.
  int64_t read_some(std::byte* out, int64_t count);

 private:
  std::string path_;
  std::unique_ptr<gzFile_s, int (*)(gzFile)> file_;
  int64_t offset_ = 0;  // uncompressed bytes read
};

}  // namespace skewbench::partitions
