// Atomic file creation: a file appears complete or not at all, even if its writer is killed.
#pragma once

#include <string>
#include <thread>

namespace skewbench {

/// Returns this machine's name, or "unknown".
std::string host_name();

/// Renames atomically. Throws if `to` exists.
void rename_without_overwriting(const std::string& from, const std::string& to);

/// Blocks until the file or folder is on disk.
void sync_to_disk(const std::string& path);

/// A hidden temporary name, FOLDER/.skewbench-PID_SPACE-PID.partial. A process may use one per folder at a time. The
/// constructor removes files left by dead writers (liveness.h). The destructor removes the file unless it was renamed.
class PartialFile {
 public:
  explicit PartialFile(const std::string& folder);
  ~PartialFile();
  PartialFile(const PartialFile&) = delete;
  PartialFile& operator=(const PartialFile&) = delete;

  const std::string& path() const { return path_; }

 private:
  std::string path_;
  std::jthread heartbeat_;
};

/// Writes a new file through a PartialFile. Returns false if `path` exists. Throws if it cannot be written.
[[nodiscard]] bool write_new_file(const std::string& path, const std::string& content);

}  // namespace skewbench
