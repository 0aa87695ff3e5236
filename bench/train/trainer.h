// What the steps of a case need, put together in one place: device, state, exchange, task, samples, algorithm.
#pragma once

#include <memory>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/settings/settings.h"
#include "kernels/device/queue.h"

namespace skewbench::train {

template <class T>
class Trainer {
 public:
  /// Collective; what one rank refuses, every rank throws. Settings, data set and communicator must outlive it. `task` in place
  /// of the settings' own: for several runs that share one, and for tests.
  Trainer(const Settings& settings, const partitions::Dataset& dataset, const partitions::Partition& partition,
          const exchange::Communicator& communicator, std::shared_ptr<Task<T>> task = nullptr);

  /// The next step of every worker; `epoch` tells its learning rate.
  void step(double epoch);

  Context<T>& context() { return *ctx_; }
  const Algorithm& algorithm() const { return *algorithm_; }
  device::Queue* queue() const { return queue_.get(); }  ///< null on the host

 private:
  void exchange_setup_messages(const partitions::Dataset& dataset);

  const Settings& settings_;
  const exchange::Placement placement_;
  exchange::Meter meter_;
  const std::unique_ptr<device::Queue> queue_;
  const std::unique_ptr<Arena> arena_;  // null on a device, and where ranks do not share memory
  StateTable state_;
  const int steps_;  // state handle: steps done
  exchange::Exchange exchange_;
  std::shared_ptr<Task<T>> task_;
  std::unique_ptr<DataFeed> feed_;
  std::unique_ptr<Context<T>> ctx_;
  std::unique_ptr<Algorithm> algorithm_;
};

}  // namespace skewbench::train
