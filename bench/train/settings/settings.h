// The parsed and validated options of a run. parsing/parse_settings.h creates them.
#pragma once

#include <map>
#include <string>

#include "bench/train/settings/hyperparameters.h"
#include "bench/train/settings/learning_rate.h"
#include "bench/train/settings/options.h"
#include "bench/train/settings/python_file.h"
#include "comm/exchange/simulated_clock.h"
#include "comm/topology/topology.h"
#include "kernels/device/queue.h"
#include "partitions/sampler.h"

namespace skewbench::train {

/// Chosen by reasoning, not measured: with the streams for messages, four stay within the 8 hardware queues that CUDA
/// uses by default.
inline constexpr int kCudaStreams = 4;

struct Settings {
  Options options;  ///< with files identified by their content
  std::string case_string;
  std::string data;       ///< the folder of --data, or empty
  std::string variant{};  ///< distinguishes runs of one case, such as "ranks=4,mpi=tcp"; may be empty
  std::map<std::string, std::string> located;  ///< the options that may name a file, with its path
  std::optional<PythonFile> task{};            ///< --task, with the path of its file
  std::optional<PythonFile> algorithm_file{};  ///< --algorithm FILE.py, likewise
  std::string initial_model{};                 ///< the path of --init file:PATH, or empty
  bool is_quadratics = false, has_images = true;
  std::string norm = "group";
  int64_t groups = 2;
  int workers = 16;
  topology::Topology topology;
  LearningRate learning_rate;
  Hyperparameters hyper;
  bool on_device = false;
  device::Choice kernels{};  ///< kernel versions on a device
  Duration epochs{3}, eval_every{1};
  std::optional<double> eval_seconds{};      ///< --eval-every in simulated seconds, which then replaces eval_every
  std::optional<double> eval_growth{};       ///< --eval-every in %, as a fraction; it replaces eval_every too
  std::optional<double> stop_at_loss{};      ///< ends the run early; it counts from the optimum, if that is known
  std::optional<double> stop_at_accuracy{};  ///< likewise, as a fraction
  bool stops_on_full = false;                ///< that target must hold on the whole test set
  std::string evaluated = "x";               ///< name of the vectors in the state that are evaluated
  int64_t eval_gossip = 0;                   ///< rounds of averaging after the last step
  int64_t eval_samples = 2000, eval_full = 1;
  int eval_workers = 64;
  bool eval_own = false;
  int64_t holdout = 0;                   ///< training samples that are evaluated instead of the test set
  double drop = 0;                       ///< probability that a message is lost
  exchange::Speeds speeds{};             ///< for simulated time
  std::optional<SpreadValues> stream{};  ///< samples per simulated second and worker; unset without --stream
  partitions::Augmentation augmentation;
  bool trajectory = false;
  std::string save_model = "none";     ///< or average, or all; not part of the case
  bool preflight = false;              ///< not part of the case
  bool comm_trace = false;             ///< record the steps for a replay; not part of the case
  bool cuda_graph = true;              ///< a local step is one graph launch; not part of the case
  int cuda_streams = kCudaStreams;     ///< at most; not part of the case
  int threads = 1;                     ///< compute threads per rank on the host; not part of the case
  std::vector<std::string> choices{};  ///< log messages about options that the driver has set
  std::string warning{};               ///< why the method is unsound or not reproducible; usually empty

  std::string replica_check = "auto";  ///< or sample or all; not part of the case
};

/// Returns the `config` group of a result: every option, and `task` if there is one.
std::map<std::string, std::string> result_config(const Settings& settings);

/// Returns an option that reads or changes the samples as images, such as "--augment mirror". Empty if there is none.
std::string option_that_needs_images(const Settings& settings);

}  // namespace skewbench::train
