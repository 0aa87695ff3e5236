// Names and locks of result files (results/schema.md): which file a run may write, and how one takes its final name.
#pragma once

#include <filesystem>
#include <string>

#include "kernels/base/hdf5_handles.h"

namespace skewbench::train {

/// The files of the result `NAME.h5`.
struct ResultPaths {
  explicit ResultPaths(const std::string& path);  ///< refuses what is not named *.h5, or named like an unfinished file

  std::filesystem::path folder;
  std::string name;      ///< without ".h5"
  std::string complete;  ///< FOLDER/NAME.h5
  std::string running;   ///< FOLDER/NAME.running.h5
};

/// Throws the sentence of why_result_cannot_start() if there is one.
void require_startable(const ResultPaths& paths);

/// Moves the running file of a dead process, if there is one, to FOLDER/NAME.interrupted-N.h5, N = 1, 2, ... the first free.
void move_interrupted_aside(const ResultPaths& paths);

/// A result file that a process writes or that a killed one left; not open if it is none or was cut off.
hdf5::Handle open_unfinished(const std::string& path);

/// The batch job that this process belongs to, and how often the scheduler has started it anew: `4711 restart 2`. Empty outside of jobs.
std::string job_name();

}  // namespace skewbench::train
