// Simulated time of each worker, based on the machine and link speeds of the case. It allows time comparisons without
// the hardware. Algorithms base their timing decisions on it, so results are the same on every machine.
//
// A computation takes samples x seconds per sample. Updates, codecs and vector sums take no time.
// Messages, lost ones included, take the time that comm/topology/timing.h gives them.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "base/spread_values.h"
#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/rank_times.h"
#include "comm/topology/comm_trace.h"
#include "comm/topology/node_timing.h"
#include "comm/topology/timing.h"
#include "kernels/device/state.h"

namespace skewbench::exchange {

/// The simulated machines and links of a case.
struct Speeds {
  SpreadValues sample_time;  ///< seconds for a sample's gradient, by worker, before the slowdown of its site
  topology::Network network;
  topology::Route route{};  ///< algorithm assumed for collectives
};

/// When workers wait for a collective: at once, or in SimulatedClock::await_collective().
enum class WaitMode { now, later };

/// The clocks of the local workers. They stay at 0 until start().
class SimulatedClock {
 public:
  /// Collective. Starts the clocks at 0. The references must outlive this object.
  void start(StateTable& state, const Communicator& communicator, const Placement& placement, const Speeds& speeds);
  bool is_running() const { return speeds_ != nullptr; }

  double now(int worker) const { return is_running() ? clock(worker).now : 0; }  ///< seconds
  double latest() const;                                                         ///< maximum over the local workers
  double latest_of_all() const;  ///< maximum over all workers; a blocking collective
  void wait_until(int worker, double seconds);
  void compute(int worker, double samples);
  /// Sets each worker among the keys to the latest time of itself and its listed workers, which any rank may host.
  /// All ranks pass the same lists, but a rank waits only for those that it needs a time from.
  void catch_up(const std::map<int, std::vector<int>>& dependencies);

  // For algorithms that schedule their own events. The clock must have been started.
  double seconds_for(int worker, double samples) const;  ///< compute time on any worker
  const topology::Network& network() const { return speeds_->network; }
  void set(int worker, double seconds) {
    clock(worker).busy_until = seconds;
    clock(worker).now = seconds;
  }

  /// On nodes, a round starts with count() for every worker, because the workers of a node share its uplink.
  /// If the ranks count only their own workers, they must then call the collective add_counts_of_other_ranks().
  bool needs_counts() const { return node_round_.has_value(); }
  void count(int from, const std::vector<topology::Outgoing>& messages);
  void add_counts_of_other_ranks();
  /// Sends a local worker's messages of a round.
  void send(int from, std::vector<topology::Outgoing>& messages);
  /// [worker]: the summary of what this rank has sent to it in this round. The ranks exchange these.
  std::span<topology::Incoming> sent() { return sent_; }
  /// Lets the local workers wait for their messages. `remote` has their summaries from other ranks,
  /// as [rank][local worker].
  void end_round(std::span<const topology::Incoming> remote = {});

  /// Collective. Starts exchanging the workers' times alongside a collective. Call it before its messages are sent,
  /// and run_collective() or run_mean_among() after them. The workers must not compute in between.
  void announce_times();
  /// Collective. Waits for the last worker, then adds the time of the collective.
  /// Only Collective::mean supports WaitMode::later.
  void run_collective(topology::Collective collective, double bytes, WaitMode wait_mode = WaitMode::now);
  void await_collective();
  /// Collective. Times an average of `members` through the hub of Speeds::route. The other workers wait too.
  /// Each member sends `up` bytes and receives `down`.
  void run_mean_among(const std::vector<int>& members, double up, double down);
  /// Collective. Waits for the last worker, then adds the time of an all-reduce in groups. Throws if there is a trace.
  void run_grouped_mean(double seconds);

  /// Adds computations, messages and collectives to the trace from now on. This rank must host all workers.
  void record_into(topology::CommTrace& comm_trace) { comm_trace_ = &comm_trace; }

 private:
  /// Returns the route that a collective takes, and its time.
  const topology::TimedRoute& cached_route(topology::Collective collective, double bytes);
  double start_of_collective();  // the latest of the announced times

  /// A view of one worker's entry in the state table, in seconds.
  struct WorkerClock {
    double& now;
    double& busy_until;  ///< when its last send or its non-blocking collective completes
  };
  WorkerClock clock(int worker) const {
    const std::span<double> times = state_->worker<double>(times_, worker);
    return {times[0], times[1]};
  }

  const Speeds* speeds_ = nullptr;
  StateTable* state_ = nullptr;
  const Communicator* communicator_ = nullptr;
  const Placement* placement_ = nullptr;
  std::unique_ptr<RankTimes> rank_times_;
  bool has_announced_ = false;
  int times_ = 0;  // state handle
  std::vector<topology::Incoming> sent_;
  std::optional<topology::NodeRound> node_round_;
  topology::CommTrace* comm_trace_ = nullptr;
  std::map<std::pair<topology::Collective, double>, topology::TimedRoute> routes_;  // by bytes
};

}  // namespace skewbench::exchange
