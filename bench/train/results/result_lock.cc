#include "bench/train/results/result_lock.h"

#include <fcntl.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <regex>

#include "bench/train/results/result_file.h"
#include "kernels/base/error.h"
#include "kernels/base/hdf5_handles.h"
#include "kernels/base/liveness.h"
#include "kernels/base/partial_file.h"

namespace skewbench::train {
namespace {

// Who writes a running file, as its root says.
struct Owner {
  std::string host, started_utc, job;
  FileWriter process;
};

std::optional<int64_t> read_integer(hid_t file, const char* name) {
  const hdf5::Handle attribute(H5Aopen(file, name, H5P_DEFAULT), H5Aclose);
  if (!attribute.is_open()) return std::nullopt;
  const hdf5::Handle type(H5Aget_type(attribute), H5Tclose), space(H5Aget_space(attribute), H5Sclose);
  int64_t value = 0;
  if (H5Tget_class(type) != H5T_INTEGER || H5Sget_simple_extent_npoints(space) != 1 || H5Aread(attribute, H5T_NATIVE_INT64, &value) < 0)
    return std::nullopt;
  return value;
}

std::optional<Owner> read_owner(const std::string& path) {
  const hdf5::Handle file = open_unfinished(path);
  if (!file.is_open() || hdf5::read_text(file, "suite") != "skewbench") return std::nullopt;
  const auto host = hdf5::read_text(file, "host"), started = hdf5::read_text(file, "started_utc");
  const auto pid = read_integer(file, "pid");
  if (!host || !started || !pid || *pid <= 0) return std::nullopt;
  FileWriter process{hdf5::read_text(file, "pid_space").value_or(""), *pid};
  if (tm utc{}; strptime(started->c_str(), "%Y-%m-%dT%H:%M:%SZ", &utc)) process.started = static_cast<double>(timegm(&utc));
  return Owner{*host, *started, hdf5::read_text(file, "job").value_or(""), process};
}

// A job that the scheduler has started anew runs nowhere else.
bool is_of_earlier_start(const std::string& job) {
  const std::string own = job_name();
  return !own.empty() && job != own && job.substr(0, job.find(' ')) == own.substr(0, own.find(' '));
}

bool exists(const std::string& path) {
  std::error_code none;
  return std::filesystem::symlink_status(path, none).type() != std::filesystem::file_type::not_found;
}

void require_dead_owner(const std::string& running) {
  auto owner = read_owner(running);
  // While HDF5 opens it, its writer may close it, which leaves it too short for a moment, or another run take its name.
  for (int look = 1; !owner && look <= 20; owner = read_owner(running), ++look) {
    if (!exists(running)) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(look));
  }
  REQUIRE(owner, "{} is in the way and is no result file of this suite; move it away", running);
  if (is_of_earlier_start(owner->job) || !is_alive(owner->process, running)) return;
  if (owner->process.is_visible())
    fail("{} is being written by process {} on this host since {}", running, owner->process.pid, owner->started_utc);
  fail("{} is being written by process {} on host {}{}{} since {}: its last sign is {:.0f} s old, and after {:.0f} s it counts as dead",
       running, owner->process.pid, owner->host, owner->host == host_name() ? " (another container or boot)" : "",
       owner->job.empty() ? "" : ", job " + owner->job, owner->started_utc, seconds_of_silence(running), kSilenceSeconds);
}

}  // namespace

ResultPaths::ResultPaths(const std::string& path) {
  const std::filesystem::path file(path);
  name = file.stem().string();
  REQUIRE(file.extension() == ".h5" && !name.empty(), "a result file must be named NAME.h5, not '{}'", path);
  static const std::regex kUnfinished(R"((.*)\.(running|interrupted-\d+))");
  REQUIRE(!std::regex_match(name, kUnfinished), "a result file cannot be named '{}': that is the name of an unfinished one", path);
  folder = file.parent_path().empty() ? std::filesystem::path(".") : file.parent_path();
  complete = path;
  running = (folder / (name + ".running.h5")).string();
}

void require_startable(const ResultPaths& paths) {
  std::error_code ignored;
  REQUIRE(std::filesystem::is_directory(paths.folder, ignored), "{} cannot be written: there is no folder {}", paths.complete,
          paths.folder.string());
  REQUIRE(access(paths.folder.c_str(), W_OK | X_OK) == 0, "{} cannot be written: the folder {} is not writable ({})", paths.complete,
          paths.folder.string(), std::strerror(errno));
  // Ask the file system now, not at the first checkpoint: most take names of 255 characters, an encrypted home only 143.
  const std::string longest = paths.name + ".step-1000000000000.checkpoint";
  const int probe = open((paths.folder / longest).c_str(), O_PATH | O_CLOEXEC);
  REQUIRE(probe >= 0 || errno != ENAMETOOLONG,
          "{} needs a shorter name: its checkpoints get names of up to {} characters, longer than the file system allows", paths.complete,
          longest.size());
  if (probe >= 0) close(probe);
  REQUIRE(!exists(paths.complete), "{} exists already and is not overwritten", paths.complete);
  if (exists(paths.running)) require_dead_owner(paths.running);
}

void move_interrupted_aside(const ResultPaths& paths) {
  for (int n = 1;; ++n) {
    const std::string aside = (paths.folder / fmt::format("{}.interrupted-{}.h5", paths.name, n)).string();
    if (std::filesystem::exists(aside)) continue;
    if (!std::filesystem::exists(paths.running)) return;
    rename_without_overwriting(paths.running, aside);
    try {
      require_dead_owner(aside);  // since the check another run may have done the same and put its own file there
    } catch (const Error&) {
      rename_without_overwriting(aside, paths.running);
      throw;
    }
    return;
  }
}

hdf5::Handle open_unfinished(const std::string& path) {
  hdf5::silence();
  // A killed writer leaves the file marked as being written, and it opens as such only; one that closed it unmarked it.
  hdf5::Handle file(H5Fopen(path.c_str(), H5F_ACC_RDONLY | H5F_ACC_SWMR_READ, hdf5::reader_access()), H5Fclose);
  if (!file.is_open()) file = hdf5::Handle(H5Fopen(path.c_str(), H5F_ACC_RDONLY, H5P_DEFAULT), H5Fclose);
  // HDF5 reads zeros beyond the end of a file that was cut off, and can read a text of zeros for ever.
  std::error_code error;
  hsize_t needed = 0;
  if (file.is_open() && (H5Fget_filesize(file, &needed) < 0 || needed > std::filesystem::file_size(path, error))) return {};
  return file;
}

std::string job_name() {
  const char* job = std::getenv("SLURM_JOB_ID");
  const char* restarts = std::getenv("SLURM_RESTART_COUNT");
  return job ? fmt::format("{} restart {}", job, restarts ? restarts : "0") : "";
}

std::string why_result_cannot_start(const std::string& path) {
  try {
    require_startable(ResultPaths(path));
    return "";
  } catch (const Error& reason) {
    return reason.what();
  }
}

}  // namespace skewbench::train
