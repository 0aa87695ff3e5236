// Files that appear under their name complete or not at all, whatever ends their writer.
#pragma once

#include <string>
#include <thread>

namespace skewbench {

/// This machine's name, "unknown" where it has none.
std::string host_name();

/// Renames in one step; throws if `to` exists.
void rename_without_overwriting(const std::string& from, const std::string& to);

/// Returns when the file's or folder's content is on disk.
void sync_to_disk(const std::string& path);

/// A hidden name for a file that is being written: FOLDER/.skewbench-PID_SPACE-PID.partial. A process has one at a time in a folder.
/// The constructor removes those of dead writers (liveness.h). The destructor removes its own, unless that was renamed.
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

}  // namespace skewbench
