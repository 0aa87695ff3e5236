#include "comm/exchange/virtual_clock.h"

#include <algorithm>
#include <limits>

namespace skewbench::exchange {

void VirtualClock::start(StateTable& state, const Placement& placement, const Speeds& speeds) {
  speeds_ = &speeds;
  state_ = &state;
  times_ = state.declare_worker("virtual_clock", ScalarType::f64, 2, Location::host);
  ring_bandwidth_ = std::numeric_limits<double>::infinity();
  for (int i = 0, n = placement.workers(); i < n; ++i) {
    ring_latency_ = std::max(ring_latency_, speeds.latency(i, (i + 1) % n));
    ring_bandwidth_ = std::min(ring_bandwidth_, speeds.bandwidth(i, (i + 1) % n));
  }
}

void VirtualClock::wait_until(int worker, double seconds) {
  if (runs()) times(worker)[0] = std::max(times(worker)[0], seconds);
}

void VirtualClock::compute(int worker, double samples) {
  if (runs()) times(worker)[0] += samples * speeds_->sample_time(worker);
}

double VirtualClock::send(int from, int to, int64_t bytes) {
  double& left = times(from)[1];
  left = std::max(left, now(from)) + speeds_->latency(from, to) + static_cast<double>(bytes) / speeds_->bandwidth(from, to);
  return left;
}

void VirtualClock::run_ring_rounds(const Communicator& communicator, int64_t rounds, double bytes) {
  if (!runs()) return;
  double last = 0;
  for (int i = state_->first(); i < state_->last(); ++i) last = std::max(last, now(i));
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &last, 1, MPI_DOUBLE, MPI_MAX, communicator.handle()));
  const double end = last + static_cast<double>(rounds) * (ring_latency_ + bytes / ring_bandwidth_);
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, end);
}

}  // namespace skewbench::exchange
