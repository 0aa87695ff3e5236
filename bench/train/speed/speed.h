// What bench_train measures: a function for each of its modes.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "bench/train/models/architecture.h"
#include "bench/train/settings/settings.h"
#include "bench/train/tasks/make_task.h"
#include "comm/exchange/mpi_support.h"

namespace skewbench::train {

/// A model with the norm and the images that it is measured with.
struct MeasuredNetwork {
  std::string model, norm;
  Shape input;
  std::string name() const;  ///< lenet/group 28x28x1
};

/// The norms and images of a model, the usual ones first; of the empty name a selection of models. Refuses an unknown name.
std::vector<MeasuredNetwork> measured_networks(const std::string& model);

// Forward, backward and update of one worker on one core: the networks alone, without exchange and data feed.

struct NetworkSpeedOptions {
  int64_t batch = 32, repetitions = 25;
  int64_t micro_batch = 0;  ///< samples at a time; 0: each model's own
  bool layers = false;      ///< also print where the time goes, layer by layer
  int threads = 1;
  bool takes_turns = false;  ///< with another program: measure_turns()
  std::string model = {};    ///< only this one; empty: a selection
};

/// Prints one row per network, with shares of `peak`, the core's FLOP/s. Returns whether every gradient was right and every share
/// possible; what is not prints no speed.
bool measure_networks(const NetworkSpeedOptions& options, double peak);

/// For jobs/bench_pytorch.py: prints the network and `peak` as a line of JSON. Then it answers every number that it reads with the mean
/// seconds of so many steps. Returns whether the gradient was right; otherwise it prints why.
bool measure_turns(const NetworkSpeedOptions& options, double peak);

// Whole training steps of all workers on all ranks, with the exchange, and what several workers per rank cost.

struct TrainingSpeedOptions {
  int64_t batch = 32, repetitions = 25;
  int workers_per_rank = 8;  ///< compared with one worker per rank
  bool is_oversubscribed = false;
  std::string model = {};  ///< only its steps; empty: all, and what each algorithm does besides
};

/// Collective, at least two ranks; rank 0 prints. Per network: d_psgd on a ring with one and with several workers per
/// rank, interleaved, and shares of `peak`, the FLOP/s of this rank's core with all others at work. Then what each algorithm
/// does besides. Returns whether all was right and
/// every share possible; what is not prints no speed.
bool measure_training(const TrainingSpeedOptions& options, double peak, const exchange::Communicator& communicator);

// What the workers of a run take in memory, summed over all ranks.

/// Collective; rank 0 prints. Runs a few steps and an evaluation as the driver does and reads each rank's peak resident
/// set. A process never forgets its peak, so a process measures one case. Returns whether what was computed is right.
bool measure_memory(const Settings& settings, const CaseData& data, double required_gigabytes, const exchange::Communicator& communicator);

}  // namespace skewbench::train
