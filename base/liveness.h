// Tells whether the writer of a file is alive, across hosts and containers.
// Python has the same rule in python/skewbench/results/liveness.py.
#pragma once

#include <chrono>
#include <cstdint>
#include <limits>
#include <string>
#include <thread>

namespace skewbench {

/// Heartbeat timeout for a writer whose pid is not visible. It exceeds NFS cache delays.
constexpr double kSilenceSeconds = 60;

/// The scope in which this process's pid is valid: "BOOT_ID-PID_NAMESPACE". Empty without /proc.
/// A host name would not do, as containers share host names but not pids.
std::string pid_space();

/// The process that a file records as its writer.
struct FileWriter {
  std::string pid_space;
  int64_t pid = 0;
  double started = std::numeric_limits<double>::infinity();  ///< Unix time; after a later start, the heartbeat decides

  bool is_visible() const;  ///< true if its pid is valid for this process
};

/// True if the writer of `path` is alive. The pid decides for a visible writer, the file's modification time
/// for any other.
bool is_alive(const FileWriter& writer, const std::string& path);

/// Seconds since the file was modified, by the file server's clock; 0 if that is unknown.
double seconds_of_silence(const std::string& path);

/// Periodically updates a file's modification time until the returned thread is destroyed.
[[nodiscard]] std::jthread start_heartbeat(const std::string& path,
                                           std::chrono::milliseconds interval = std::chrono::seconds(10));

}  // namespace skewbench
