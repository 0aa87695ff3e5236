// The settings that an algorithm reads during a step.
#pragma once

#include <cstdint>
#include <optional>

#include "base/parameters.h"
#include "bench/train/settings/absence.h"
#include "comm/codec/codecs.h"

namespace skewbench::train {

/// The common hyperparameters, and the parameters of the chosen algorithm.
struct Hyperparameters {
  double lr = 0;  ///< base learning rate, before the schedule
  double momentum = 0.9, weight_decay = 0;
  bool is_nesterov = true;  ///< false: heavy ball
  bool is_adam = false;     ///< uses `momentum` as beta1
  bool is_adamw = false;    ///< Adam whose weight decay is not part of the gradient
  int64_t batch = 32;
  std::optional<double> clip_norm{};  ///< largest norm of a worker's gradient
  bool mix_statistics = false;        ///< running statistics are exchanged like parameters
  bool sparse_statistics = false;     ///< and pass through the threshold or top-k; implies mix_statistics
  bool freeze_statistics = false;
  bool reference_kernels = false;    ///< --kernels ref, which includes the optimiser
  bool reduces_by_library = false;   ///< --all-reduce library
  bool averages_last_round = false;  ///< --last-round average
  uint64_t seed = 1;
  Absence absence{};
  bool partial_participation = false;  ///< a federated algorithm samples its workers, or leaves absent ones out
  codec::Choice codec{};               ///< for algorithms that support compression
  Parameters algorithm{};              ///< from --algorithm NAME:...
};

}  // namespace skewbench::train
