// --stream: training samples that arrive at each worker at its own constant rate, in simulated time.
//
// Drawing a batch waits for its last sample, so every algorithm supports streams.
// Samples stay in the worker's buffer until they are used or dropped. Dropping only costs arrival time:
// it does not skip samples in the worker's order.
#pragma once

#include <string>

#include "base/spread_values.h"
#include "comm/exchange/simulated_clock.h"
#include "kernels/device/state.h"

namespace skewbench::train {

/// Parses the samples per second of each worker. `text` is a value, a list,
/// a distribution (base/spread_values.h), or one of the ScaDLES paper's uniform38, uniform300,
/// normal64 and normal256, named after their means. Rates are limited to ScaDLES's batch sizes, 8 to 1024:
/// explicit values outside are rejected, and random ones are clamped.
SpreadValues parse_stream(const std::string& text, int workers, uint64_t seed);

class Streams {
 public:
  /// Serves the workers of `state` and stores its counters there. The references must outlive it.
  Streams(const SpreadValues& rates, exchange::SimulatedClock& clock, StateTable& state);

  double rate(int worker) const { return rates_(worker); }          ///< samples per second
  int64_t buffered(int worker) const;                               ///< samples at the worker's current time
  double waited(int worker) const { return wait_seconds(worker); }  ///< total seconds spent waiting for samples

  void take(int worker, int64_t count);  ///< waits for `count` samples and removes them
  void empty(int worker);                ///< drops all buffered samples

 private:
  double& consumed(int worker) const { return state_.worker<double>(handle_, worker)[0]; }  // samples used or dropped
  double& wait_seconds(int worker) const { return state_.worker<double>(handle_, worker)[1]; }

  const SpreadValues& rates_;
  exchange::SimulatedClock& clock_;
  StateTable& state_;
  int handle_;
};

}  // namespace skewbench::train
