// A case that is ready for its first step: its data, its trainer, and the metadata that the log and the result report.
#pragma once

#include <string>

#include "bench/harness/environment.h"
#include "bench/train/io/result_file.h"
#include "bench/train/run/preflight.h"
#include "bench/train/run/trainer.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {

template <class T>
struct LoadedCase {
  /// Collective. If the case cannot run, all ranks throw. The references must outlive this object.
  LoadedCase(const Settings& checked, const std::string& result_path, const exchange::Communicator& ranks);

  /// Collective. Returns gather_user_sources() for the task and the algorithm.
  std::string user_sources(const std::string& earlier = "") const;

  const Settings& settings;
  const exchange::Communicator& communicator;
  const std::string out;  ///< NAME.h5
  const CaseData data;
  const std::string build;  ///< the hash of the program's sources
  Trainer<T> trainer;
  Context<T>& ctx = trainer.context();
  harness::Cores cores;
  Platform platform;
  bool has_checkpoints = false;  ///< rank 0 has found checkpoint_files()
  std::string warning;           ///< about the data, the options and the platform, in one line
  std::string gpu_affinity;      ///< names the ranks that are far from their GPUs; usually empty
  std::string note;              ///< about a batch that is large for the data; usually empty
  std::string preflight_report;
  TextPairs topology_texts;  ///< on rank 0
};

/// Identifies what a run depends on besides its case string and the program.
std::string data_checksum(const CaseData& data);

}  // namespace skewbench::train
