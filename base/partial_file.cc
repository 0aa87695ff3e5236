#include "base/partial_file.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "base/error.h"
#include "base/liveness.h"

namespace skewbench {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kPartialPrefix = ".skewbench-";

std::string partial_name(const FileWriter& writer) {
  return fmt::format("{}{}-{}.partial", kPartialPrefix, writer.pid_space, writer.pid);
}

bool is_unsupported(int error) { return error == EINVAL || error == ENOSYS || error == ENOTSUP || error == EPERM; }

}  // namespace

std::string host_name() {
  std::array<char, 256> name{};
  return gethostname(name.data(), name.size() - 1) == 0 ? name.data() : "unknown";
}

void rename_without_overwriting(const std::string& from, const std::string& to) {
  if (renameat2(AT_FDCWD, from.c_str(), AT_FDCWD, to.c_str(), RENAME_NOREPLACE) == 0) return;
  // Network file systems often lack renameat2, but link() never overwrites either.
  if (is_unsupported(errno) && link(from.c_str(), to.c_str()) == 0 && unlink(from.c_str()) == 0) return;
  // SMB and FUSE may lack hard links too. Then the check and the rename are two steps.
  if (is_unsupported(errno) && access(to.c_str(), F_OK) != 0 && rename(from.c_str(), to.c_str()) == 0) return;
  fail("{} cannot be renamed to {}: {}", from, to, std::strerror(errno));
}

void sync_to_disk(const std::string& path) {
  const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  // Some network file systems cannot sync a folder.
  const bool is_synced = descriptor >= 0 && (fsync(descriptor) == 0 || is_unsupported(errno));
  const int error = errno;
  if (descriptor >= 0) close(descriptor);
  REQUIRE(is_synced, "{} cannot be flushed to disk: {}", path, std::strerror(error));
}

PartialFile::PartialFile(const std::string& folder)
    : path_((fs::path(folder) / partial_name({pid_space().empty() ? host_name() : pid_space(), getpid()})).string()),
      heartbeat_(start_heartbeat(path_)) {
  std::error_code ignored;  // clean-up is best effort
  for (const auto& entry : fs::directory_iterator(folder, ignored)) {
    const std::string name = entry.path().filename().string();
    const std::size_t dash = name.rfind('-');
    if (!name.starts_with(kPartialPrefix)) continue;
    const FileWriter writer{name.substr(kPartialPrefix.size(), dash - kPartialPrefix.size()),
                            std::atoi(name.c_str() + dash + 1)};
    if (name == partial_name(writer) && !is_alive(writer, entry.path().string())) fs::remove(entry, ignored);
  }
}

PartialFile::~PartialFile() {
  std::error_code ignored;
  fs::remove(path_, ignored);
}

bool write_new_file(const std::string& path, const std::string& content) {
  const PartialFile partial(fs::absolute(path).parent_path());
  std::ofstream file(partial.path(), std::ios::binary);
  file << content;
  file.close();
  REQUIRE(file.good(), "{} cannot be written: {}", path, std::strerror(errno));
  try {
    rename_without_overwriting(partial.path(), path);
  } catch (const Error&) {
    if (std::error_code ignored; fs::exists(fs::symlink_status(path, ignored))) return false;
    throw;
  }
  return true;
}

}  // namespace skewbench
