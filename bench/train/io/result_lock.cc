#include "bench/train/io/result_lock.h"

#include <fcntl.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cmath>
#include <cstdlib>
#include <cstring>
#include <fstream>

#include "base/error.h"
#include "base/liveness.h"
#include "base/partial_file.h"
#include "bench/train/io/result_formats.h"

namespace skewbench::train {
namespace {

constexpr double kMinWatchSeconds = 15;  // longer than the interval between heartbeats

/// True if `job` is this Slurm job before it was requeued. That attempt cannot still be running.
bool is_earlier_attempt(const std::string& job) {
  const std::string own = job_name();
  return !own.empty() && job != own && job.substr(0, job.find(' ')) == own.substr(0, own.find(' '));
}

bool exists(const std::string& path) {
  std::error_code none;
  return std::filesystem::symlink_status(path, none).type() != std::filesystem::file_type::not_found;
}

/// Checks the heartbeat of a writer whose process cannot be inspected.
void require_no_heartbeat(const std::string& path, const std::string& writer) {
  REQUIRE(!is_alive({}, path),
          "{} is being written by {}; its last heartbeat was {:.0f} s ago, and the lock expires after {:.0f} s", path,
          writer, seconds_of_silence(path), kSilenceSeconds);
}

void require_dead_owner(const std::string& running) {
  std::ifstream file(running);
  if (!file && errno == ENOENT) return;
  Attributes owner = result_formats::read_header(file);
  const std::string host = owner["host"], started = owner["started_utc"], job = owner["job"];
  FileWriter process{owner["pid_space"], std::atoll(owner["pid"].c_str())};
  REQUIRE(owner["suite"] == "skewbench" && process.pid > 0,
          "{} exists but is not a readable skewbench result; move it away", running);
  if (tm utc{}; strptime(started.c_str(), "%Y-%m-%dT%H:%M:%SZ", &utc))
    process.started = static_cast<double>(timegm(&utc));

  if (is_earlier_attempt(job) || !is_alive(process, running)) return;
  REQUIRE(!process.is_visible(), "{} is being written by process {} on this host (started {})", running, process.pid,
          started);
  require_no_heartbeat(running, fmt::format("process {} on host {} ({}{}started {})", process.pid, host,
                                            host == host_name() ? "another container or boot, " : "",
                                            job.empty() ? "" : "job " + job + ", ", started));
}

/// True for NAME.running and NAME.interrupted-NUMBER.
bool is_name_of_unfinished_run(std::string_view name) {
  const std::string_view before_number = name.substr(0, name.find_last_not_of("0123456789") + 1);
  return name.ends_with(".running") || (before_number != name && before_number.ends_with(".interrupted-"));
}

}  // namespace

ResultPaths::ResultPaths(const std::string& path) {
  const std::filesystem::path file(path);
  name = file.stem().string();
  REQUIRE(file.extension() == ".h5" && !name.empty(), "a result file must be named NAME.h5, not '{}'", path);
  REQUIRE(!is_name_of_unfinished_run(name),
          "a result file cannot be named '{}': the name is reserved for unfinished runs", path);
  folder = file.parent_path().empty() ? std::filesystem::path(".") : file.parent_path();
  complete = path;
  running = (folder / (name + ".running.txt")).string();
}

void require_startable(const ResultPaths& paths) {
  std::error_code ignored;
  REQUIRE(std::filesystem::is_directory(paths.folder, ignored), "cannot write {}: there is no folder {}",
          paths.complete, paths.folder.string());
  REQUIRE(access(paths.folder.c_str(), W_OK | X_OK) == 0, "cannot write {}: the folder {} is not writable ({})",
          paths.complete, paths.folder.string(), std::strerror(errno));
  // Fail now rather than at the first checkpoint. Most file systems allow 255 characters, an encrypted home only 143.
  const std::string longest = paths.name + ".step-1000000000000.checkpoint";
  const int probe = open((paths.folder / longest).c_str(), O_PATH | O_CLOEXEC);
  REQUIRE(
      probe >= 0 || errno != ENAMETOOLONG,
      "{} needs a shorter name: its checkpoints get names of up to {} characters, longer than the file system allows",
      paths.complete, longest.size());
  if (probe >= 0) close(probe);
  require_dead_owner(paths.running);
  // Checked last, because a finishing run creates its result before it releases the lock.
  REQUIRE(!exists(paths.complete), "{} exists already and will not be overwritten; delete it, or give another --out",
          paths.complete);
}

void wait_for_lock_of_job(const ResultPaths& paths) {
  std::ifstream file(paths.running);
  Attributes owner = result_formats::read_header(file);
  const FileWriter process{owner["pid_space"], std::atoll(owner["pid"].c_str())};
  const std::string job = owner["job"];
  if (process.pid <= 0 || is_earlier_attempt(job) || process.is_visible()) return;
  std::error_code ignored;  // the owner may finish, and remove the file
  const auto heartbeat = std::filesystem::last_write_time(paths.running, ignored);
  const double silence = seconds_of_silence(paths.running);
  if (silence > kMaxClockSkewSeconds || (job.empty() && std::abs(silence) <= kSilenceSeconds)) return;

  const double timeout = std::clamp(kSilenceSeconds + 1 - silence, kMinWatchSeconds, kSilenceSeconds + 1);
  const std::string writer = job.empty() ? "host " + owner["host"] : "job " + job;
  fmt::print("waiting up to {:.0f} s for the lock of {} to expire\n", timeout, writer);
  std::fflush(stdout);
  for (int seconds = 0; seconds < timeout; ++seconds) {
    sleep(1);
    const auto latest = std::filesystem::last_write_time(paths.running, ignored);
    if (latest < heartbeat) return;  // released or removed
    REQUIRE(latest == heartbeat, "{} is being written by {}", paths.running, writer);
  }
  // The owner is dead. If its clock was ahead, the lock would still look fresh.
  const std::chrono::seconds lead(std::lround(-silence));
  if (silence < 0) std::filesystem::last_write_time(paths.running, heartbeat - lead, ignored);
}

void move_interrupted_aside(const ResultPaths& paths) {
  for (int n = 1;; ++n) {
    const std::string aside = (paths.folder / fmt::format("{}.interrupted-{}.txt", paths.name, n)).string();
    if (std::filesystem::exists(aside)) continue;
    if (!std::filesystem::exists(paths.running)) return;
    require_dead_owner(paths.running);  // a live owner would fail if its file were gone for a moment
    rename_without_overwriting(paths.running, aside);
    try {
      require_dead_owner(aside);  // another run may have taken the lock since the first check
    } catch (const Error&) {
      rename_without_overwriting(aside, paths.running);
      throw;
    }
    return;
  }
}

std::string job_name() {
  const char* job = std::getenv("SLURM_JOB_ID");
  const char* restarts = std::getenv("SLURM_RESTART_COUNT");
  return job ? fmt::format("{} restart {}", job, restarts ? restarts : "0") : "";
}

}  // namespace skewbench::train
