// The options as a run needs them: parsed and checked. Of the files that they name only an edge list is understood here.
#pragma once

#include <map>
#include <string>

#include "bench/train/context.h"
#include "bench/train/models/architecture.h"
#include "bench/train/settings/learning_rate.h"
#include "bench/train/settings/options.h"
#include "comm/topology/topology.h"
#include "kernels/device/queue.h"

namespace skewbench::train {

struct Settings {
  Options options;  ///< files by their content
  std::string case_string;
  std::string data;                            ///< the folder of --data, or empty
  std::string variant{};                       ///< what tells this run from others of its case, "ranks=4,mpi=tcp", or empty
  std::map<std::string, std::string> located;  ///< `dataset`, `topology` and `skew`, files by their place
  bool is_quadratics = false, has_images = true;
  Norm norm = Norm::group;
  int64_t groups = 2;
  int workers = 16;
  topology::Topology topology;
  LearningRate learning_rate;
  Hyperparameters hyper;
  bool on_device = false;
  device::Choice kernels{};  ///< on a device
  Duration epochs{3}, eval_every{1};
  std::optional<double> stop_at{};  ///< suboptimality at which the run ends early
  std::string evaluated = "x";      ///< name of the vectors in the state that are evaluated
  int64_t eval_gossip = 0;          ///< rounds of averaging after the last step
  int64_t eval_samples = 2000, eval_full = 1;
  int eval_workers = 64;
  int64_t holdout = 0;                   ///< training samples that are evaluated instead of the test set
  double drop = 0;                       ///< probability that a message is lost
  exchange::Speeds speeds{};             ///< of the virtual clock
  std::optional<SpreadValues> stream{};  ///< training samples a second of that clock, by worker; none: all are there
  partitions::Augmentation augmentation;
  bool trajectory = false;
  bool preflight = false;  ///< no part of the case
  int threads = 1;         ///< on which each rank computes, on the host; no part of the case
  std::string warning{};   ///< why the result is that of no sound method; empty if it is
};

/// Refuses what cannot be run, in one sentence: unknown names, impossible combinations, zero or negative sizes. What
/// only the data can tell (a batch larger than a share) is refused when they are loaded. Reads each file that an option
/// names, for its content's name: `data` is where they are looked for. With `is_only_named` a file of which the content is
/// named already need not be there; settings with such a file say what the case is, and cannot be run.
Settings check_options(Options options, const std::string& data = "", bool is_only_named = false);

}  // namespace skewbench::train
