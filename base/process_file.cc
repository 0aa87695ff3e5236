#include "base/process_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "base/error.h"

namespace skewbench {

ProcessFile describe_file(int descriptor, std::size_t bytes) {
  struct stat status{};
  return {getpid(), descriptor, fstat(descriptor, &status) == 0 ? status.st_ino : 0, bytes};
}

void* map_file(const ProcessFile& file, const std::string& what) {
  // In another container, the same numbers may name any other file, even a pipe that would block.
  const std::string path = fmt::format("/proc/{}/fd/{}", file.process, file.descriptor);
  const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  REQUIRE(descriptor >= 0, "cannot open {}: {}", what, std::strerror(errno));
  struct stat status{};
  const bool is_same_file = fstat(descriptor, &status) == 0 && status.st_ino == file.inode &&
                            status.st_size >= static_cast<off_t>(file.bytes);
  void* const pages =
      is_same_file ? mmap(nullptr, file.bytes, PROT_READ, MAP_SHARED | MAP_NORESERVE, descriptor, 0) : MAP_FAILED;
  const int saved_errno = errno;
  close(descriptor);
  REQUIRE(is_same_file, "cannot open {}: id {} refers to a different process here", what, file.process);
  REQUIRE(pages != MAP_FAILED, "cannot map the {} bytes of {}: {}", file.bytes, what, std::strerror(saved_errno));
  return pages;
}

}  // namespace skewbench
