// Maps a file that another process of this host has open, such as an anonymous one. It is reached through /proc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

namespace skewbench {

/// Identifies an open file, so that another process can map it.
struct ProcessFile {
  int process, descriptor;
  uint64_t inode;
  std::size_t bytes;
};

/// Describes the first `bytes` of a file that this process has open.
ProcessFile describe_file(int descriptor, std::size_t bytes);

/// Maps the file for reading; munmap() undoes that. Throws an Error that names it as `what`.
void* map_file(const ProcessFile& file, const std::string& what);

}  // namespace skewbench
