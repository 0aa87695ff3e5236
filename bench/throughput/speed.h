// The measurements of bench_train, one function per mode.
// A measurement that fails its check prints no speed and returns false.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "bench/train/models/architecture.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/make_task.h"
#include "comm/exchange/mpi_support.h"

namespace skewbench::train {

/// A model with the normalisation layer and the input shape that it is measured with.
struct ModelConfig {
  std::string model, norm;
  Shape input;
  std::string name() const;  ///< lenet/group 28x28x1
};

/// Returns a model's configurations, the usual one first, or a selection of models for "".
/// MODEL/NORM gives the usual one with that norm. Throws for an unknown name.
std::vector<ModelConfig> model_configs(const std::string& name);

/// Returns the settings of a run on `samples` synthetic images. `others` are options of train.
/// Throws if they are invalid.
Settings benchmark_settings(const ModelConfig& config, int workers, int64_t batch,
                            const std::map<std::string, std::string>& others = {}, int64_t samples = 50000);

/// Prints the model and the peak as a line of JSON, then answers each step count on stdin with time(count),
/// the seconds per step.
void serve_timing_requests(const ModelConfig& config, const Architecture& architecture, double peak,
                           const std::function<double(int64_t)>& time);

struct SpeedOptions {
  int64_t batch = 32, repetitions = 25;
  int64_t micro_batch = 0;  ///< 0: the model's default
  bool layers = false;      ///< also print the time per layer
  int threads = 1;
  bool is_interactive = false;  ///< alternate with python/skewbench/bench/pytorch.py
  int workers_per_rank = 8;     ///< compared with one worker per rank
  bool is_oversubscribed = false;
  std::string model = {};  ///< empty: a selection

  // Device options, with the same meaning as in train.
  int workers = 16, cuda_streams = kCudaStreams;
  std::string kernels = "hand", precision = "fp32", cuda_graph = "on";
};

/// Times forward, backward and update of one worker, without exchange or data feed. `peak` is the core's FLOP/s.
bool measure_models(const SpeedOptions& options, double peak);

/// Collective, on at least two ranks. Times d_psgd on a ring, alternating one and several workers per rank. Without
/// a model, it also times each algorithm's overhead. `peak` is the FLOP/s of this rank's core while all cores are busy.
bool measure_training(const SpeedOptions& options, double peak, const exchange::Communicator& communicator);

/// Times whole steps and their phases on the first GPU, with one rank. Throws without a device.
/// An emulated one is checked but not timed.
bool measure_device(const SpeedOptions& options, const exchange::Communicator& communicator);

/// Prints a row of measure_device() for the `seconds` of a worker's step. Peaks are per second.
/// Returns whether the speed is plausible.
bool print_device_row(const std::string& name, const Architecture& architecture, int64_t batch, int workers,
                      double seconds, double flops_peak, double bytes_peak);

/// Collective. Runs a few steps and an evaluation, and sums the ranks' peak resident sets.
/// Peaks persist, so call it once per process.
bool measure_memory(const Settings& settings, const CaseData& data, double required_gigabytes,
                    const exchange::Communicator& communicator);

}  // namespace skewbench::train
