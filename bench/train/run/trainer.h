// Trainer builds and owns the objects that a training step uses: device, state, exchange, task,
// data feed and algorithm.
#pragma once

#include <memory>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/settings/settings.h"
#include "kernels/device/queue.h"

namespace skewbench::train {

template <class T>
class Trainer {
 public:
  /// Collective. If one rank fails, all ranks throw. The settings, dataset and communicator must outlive the trainer.
  /// `task` overrides the task in the settings, for --task, tests and runs that share a task.
  /// A task that owns its memory() must outlive the trainer too.
  Trainer(const Settings& settings, const partitions::Dataset& dataset, const partitions::Partition& partition,
          const exchange::Communicator& communicator, std::shared_ptr<Task<T>> task = nullptr);
  /// Rejects a temporary communicator, which would be freed before the first step.
  Trainer(const Settings&, const partitions::Dataset&, const partitions::Partition&, const exchange::Communicator&&,
          std::shared_ptr<Task<T>> = nullptr) = delete;

  /// Advances the step counter and sets the learning rate for `epoch`.
  /// Call algorithm().step() and end_step() next, or step() to do all three.
  void begin_step(double epoch);
  void end_step() {
    if (comm_trace_) comm_trace_->end_step();
  }
  void step(double epoch) {
    begin_step(epoch);
    algorithm_->step();
    end_step();
  }

  /// Converts a duration to steps, without rounding.
  double steps_in(const Duration& duration) const {
    return duration.is_steps ? duration.count : ctx_->samples().steps_in(duration.count);
  }
  /// Returns --epochs in steps, at least 1.
  int64_t planned_steps() const { return whole_steps_in(settings_.epochs); }
  bool is_shorter_than_a_step() const { return std::llround(steps_in(settings_.epochs)) < 1; }

  /// Returns the steps after which the models are evaluated, ascending.
  /// With an interval in simulated seconds, only the last is known.
  std::vector<int64_t> evaluation_steps() const { return evaluation_steps(planned_steps()); }

  /// Returns why this run cannot continue one of another length after `done` steps, or "" if it can.
  std::string why_not_continuable(const Duration& other_length, int64_t done) const;

  /// Collective. Returns the warnings of a run that has ended after `steps`.
  /// Some entries may be empty.
  std::vector<std::string> closing_warnings(int64_t steps);

  /// Returns the all-reduce algorithm that is simulated on that network, such as "hub:3".
  /// Empty if the run uses no all-reduce.
  std::string mean_route(const topology::Network& network) const;

  /// The communication trace so far, if it is enabled.
  const std::optional<topology::CommTrace>& comm_trace() const { return comm_trace_; }

  Context<T>& context() { return *ctx_; }
  Algorithm& algorithm() const { return *algorithm_; }
  device::Queue* queue() const { return queue_.get(); }  ///< null on the host

 private:
  int64_t whole_steps_in(const Duration& length) const { return std::max<int64_t>(1, std::llround(steps_in(length))); }
  std::vector<int64_t> evaluation_steps(int64_t steps) const;
  void exchange_setup_messages(const partitions::Dataset& dataset);
  int64_t samples_of_present_workers(int64_t step) const;
  void record_samples();
  void declare_comm_trace();
  std::string incomplete_round_warning(int64_t steps) const;
  std::string running_statistics_warning();
  void set_clocks_of_returning_workers();

  const Settings& settings_;
  const exchange::Placement placement_;
  exchange::Meter meter_;
  std::optional<topology::CommTrace> comm_trace_;
  const std::unique_ptr<device::Queue> queue_;
  const std::unique_ptr<Arena> arena_;  // null on a device, and where no other process maps the vectors
  StateTable state_;
  const int steps_;  // state handle: steps done
  exchange::Exchange exchange_;
  std::shared_ptr<Task<T>> task_;
  std::unique_ptr<DataFeed> feed_;
  std::unique_ptr<Context<T>> ctx_;
  std::unique_ptr<Algorithm> algorithm_;
};

}  // namespace skewbench::train
