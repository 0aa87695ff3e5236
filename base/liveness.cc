#include "base/liveness.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cerrno>
#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <mutex>

namespace skewbench {
namespace {

constexpr double kClockToleranceSeconds = 2;  // start times are truncated to seconds

/// Returns the time of a new file beside `path`, or this host's time if none can be created.
time_t file_server_time(const std::string& path) {
  std::string probe = std::filesystem::path(path).replace_filename(".clock-XXXXXX");
  const int descriptor = mkstemp(probe.data());
  if (descriptor < 0) return time(nullptr);
  struct stat file{};
  const bool is_known = fstat(descriptor, &file) == 0;
  close(descriptor);
  unlink(probe.c_str());
  return is_known ? file.st_mtime : time(nullptr);
}

bool is_process_alive(int64_t pid, double latest_start, const std::string& path) {
  std::string text;  // read before the kill() probe, in case the process exits in between
  std::ifstream stat_file(fmt::format("/proc/{}/stat", pid));
  std::getline(stat_file, text, '\0');
  if (kill(static_cast<pid_t>(pid), 0) != 0 && errno != EPERM) return false;
  std::error_code ignored;
  // /proc may belong to another namespace.
  if (std::filesystem::read_symlink("/proc/self", ignored) != std::to_string(getpid())) return true;
  const auto end_of_name = text.rfind(')');  // the name may contain spaces and parentheses
  char state = '?';
  unsigned long long ticks = 0;  // field 22: clock ticks from boot to the start; the state is field 3
  // If the state is unknown, assume alive.
  if (end_of_name == std::string::npos ||
      sscanf(text.c_str() + end_of_name + 1,
             " %c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %*u %*u %*d %*d %*d %*d %*d %*d %llu", &state, &ticks) != 2)
    return true;
  if (state == 'Z' || state == 'X') return false;
  timespec now{}, since_boot{};
  if (clock_gettime(CLOCK_REALTIME, &now) != 0 || clock_gettime(CLOCK_BOOTTIME, &since_boot) != 0) return true;
  const double start = static_cast<double>(now.tv_sec - since_boot.tv_sec) +
                       static_cast<double>(ticks) / static_cast<double>(sysconf(_SC_CLK_TCK));
  // A younger process has reused the pid, unless the clock was set forward.
  return start <= latest_start || seconds_of_silence(path) <= kSilenceSeconds;
}

}  // namespace

std::string pid_space() {
  std::string boot_id;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot_id;
  struct stat space{};
  return boot_id.empty() || stat("/proc/self/ns/pid", &space) != 0 ? "" : fmt::format("{}-{}", boot_id, space.st_ino);
}

bool FileWriter::is_visible() const { return pid > 0 && !pid_space.empty() && pid_space == skewbench::pid_space(); }

bool is_alive(const FileWriter& writer, const std::string& path) {
  if (writer.is_visible()) return is_process_alive(writer.pid, writer.started + kClockToleranceSeconds, path);
  return seconds_of_silence(path) <= kSilenceSeconds;
}

double seconds_of_silence(const std::string& path) {
  struct stat file{};
  return stat(path.c_str(), &file) == 0 ? difftime(file_server_time(path), file.st_mtime) : 0;
}

std::jthread start_heartbeat(const std::string& path, std::chrono::milliseconds interval) {
  return std::jthread([path, interval](const std::stop_token& stop) {
    std::mutex mutex;
    std::condition_variable_any wake;
    std::unique_lock lock(mutex);
    while (!wake.wait_for(lock, stop, interval, [&] { return stop.stop_requested(); }))
      utimensat(AT_FDCWD, path.c_str(), nullptr, 0);
  });
}

}  // namespace skewbench
