// Simulated time of each worker, based on the machine and link speeds of the case. It allows time comparisons without the hardware.
// Algorithms base their timing decisions on it, so results are the same on every machine.
//
//   computation  takes samples x seconds per sample. Updates and vector sums take no time.
//   messages     leave a worker one at a time, by ascending receiver, while it keeps computing. Each takes latency + bytes / bandwidth.
//                All bytes for one receiver in a round form one message. Empty messages are free.
//   a round      ends for a worker when it has finished computing and all its incoming messages are due, including lost ones.
//   all-reduce   starts when the last worker is ready. It takes 2 (n-1) ring rounds with 1/n of the vector each, at the speed of the
//                slowest link between workers i and i + 1.
#pragma once

#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/exchange/placement.h"
#include "kernels/base/spread_values.h"
#include "kernels/device/state.h"

namespace skewbench::exchange {

/// The simulated machine and link speeds of a case.
struct Speeds {
  SpreadValues sample_time;  ///< seconds for a sample's gradient, by worker
  SpreadValues latency;      ///< seconds, by sender and receiver
  SpreadValues bandwidth;    ///< bytes per second, by sender and receiver
};

/// The clocks of the local workers. They stay at 0 until start().
class VirtualClock {
 public:
  /// Starts the clocks at 0. `speeds` must outlive this object.
  void start(StateTable& state, const Placement& placement, const Speeds& speeds);
  bool runs() const { return speeds_ != nullptr; }

  double now(int worker) const { return runs() ? times(worker)[0] : 0; }  ///< seconds
  void wait_until(int worker, double seconds);
  void compute(int worker, double samples);

  // Sends a message and returns its arrival time.
  double send(int from, int to, int64_t bytes);
  /// Collective. Waits for the last worker, then adds the time of `rounds` rounds on a ring of all workers.
  void run_ring_rounds(const Communicator& communicator, int64_t rounds, double bytes);

 private:
  double* times(int worker) const { return state_->worker<double>(times_, worker).data(); }  // {now, end of the last send}

  const Speeds* speeds_ = nullptr;
  StateTable* state_ = nullptr;
  int times_ = 0;  // state handle
  double ring_latency_ = 0, ring_bandwidth_ = 0;
};

}  // namespace skewbench::exchange
