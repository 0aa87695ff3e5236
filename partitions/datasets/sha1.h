// SHA-1 (FIPS 180-4), to recognise files whose published checksum is of this kind.
#pragma once

#include <string>

namespace skewbench::partitions {

/// Returns the SHA-1 of a gzipped or plain file's content, as 40 hexadecimal digits. Throws if it cannot be read.
std::string sha1_of_file(const std::string& path);

}  // namespace skewbench::partitions
