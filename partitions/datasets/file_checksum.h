// The checksum that identifies an input file in a case string.
#pragma once

#include <string>

namespace skewbench::partitions {

/// Returns the CRC-32 of a file as eight hexadecimal digits, like `crc32 FILE`. Throws if the file cannot be read.
///
/// An HDF5 file with the attribute kContentDigits gets that value if its arrays still match it. Arrays that it keeps
/// in other files count too. Reading takes 0.7 s per GB. From 1 GB on, the checksum is cached by inode, size, mtime and
/// ctime in ${XDG_CACHE_HOME:-~/.cache}/skewbench/checksums.
std::string file_checksum(const std::string& path);

}  // namespace skewbench::partitions
