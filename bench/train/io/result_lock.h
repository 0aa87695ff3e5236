// File names and locking of results (docs/schema.md).
#pragma once

#include <filesystem>
#include <string>

namespace skewbench::train {

/// On Lustre, a file gets the time of its writer's clock, so only an older lock has certainly expired.
/// Slurm's authentication already fails if clocks differ by five minutes.
constexpr double kMaxClockSkewSeconds = 900;

/// The files of the result `NAME.h5`.
struct ResultPaths {
  explicit ResultPaths(const std::string& path);  ///< rejects names other than *.h5, and reserved names

  std::filesystem::path folder;
  std::string name;      ///< without ".h5"
  std::string complete;  ///< FOLDER/NAME.h5
  std::string running;   ///< FOLDER/NAME.running.txt
};

/// Throws if the folder is missing or read-only, the result exists, or the text file is foreign or belongs to a live
/// process. Has no side effects, so it can be called before the expensive set-up.
void require_startable(const ResultPaths& paths);

/// Watches the lock of another host until it expires, and throws if it is renewed. Its Slurm job may have been killed
/// just before the case was submitted again, or its clock may differ from ours.
void wait_for_lock_of_job(const ResultPaths& paths);

/// Renames the text file of a dead process, if any, to FOLDER/NAME.interrupted-N.txt with the first free N >= 1.
void move_interrupted_aside(const ResultPaths& paths);

/// Returns the Slurm job id and restart count, such as "4711 restart 2". Empty outside a job.
std::string job_name();

}  // namespace skewbench::train
