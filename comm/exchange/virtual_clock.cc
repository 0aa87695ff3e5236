#include "comm/exchange/virtual_clock.h"

#include <algorithm>

namespace skewbench::exchange {

void VirtualClock::start(StateTable& state, const Placement& placement, const Speeds& speeds) {
  speeds_ = &speeds;
  state_ = &state;
  times_ = state.declare_worker("virtual_clock", ScalarType::f64, 2, Location::host);
  sent_.resize(static_cast<std::size_t>(placement.workers()));
}

double VirtualClock::latest() const {
  double latest = 0;
  for (int i = state_->first(); i < state_->last(); ++i) latest = std::max(latest, now(i));
  return latest;
}

double VirtualClock::latest(const Communicator& communicator) const {
  double last = latest();
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &last, 1, MPI_DOUBLE, MPI_MAX, communicator.handle()));
  return last;
}

void VirtualClock::wait_until(int worker, double seconds) {
  if (runs()) times(worker)[0] = std::max(times(worker)[0], seconds);
}

void VirtualClock::compute(int worker, double samples) {
  if (events_) events_->push_back([=](VirtualClock& clock, const Communicator&) { clock.compute(worker, samples); });
  if (runs()) times(worker)[0] += seconds_for(worker, samples);
}

double VirtualClock::seconds_for(int worker, double samples) const {
  return samples * speeds_->sample_time(worker) * speeds_->network.slowdown(worker);
}

void VirtualClock::send(int from, std::vector<topology::Outgoing>& messages) {
  if (events_)
    events_->push_back(
        [from, messages](VirtualClock& clock, const Communicator&) mutable { clock.send(from, messages); });
  double& left = busy_until(from);
  left = topology::send_round(speeds_->network, from, std::max(left, now(from)), messages, sent_);
}

void VirtualClock::end_round(std::span<const topology::Incoming> remote) {
  if (events_) events_->push_back([](VirtualClock& clock, const Communicator&) { clock.end_round(); });
  const auto local = static_cast<std::size_t>(state_->last() - state_->first());
  for (int to = state_->first(); to < state_->last(); ++to) {
    topology::Incoming incoming = sent_[static_cast<std::size_t>(to)];
    for (auto at = static_cast<std::size_t>(to - state_->first()); at < remote.size(); at += local)
      incoming.merge(remote[at]);
    wait_until(to, incoming.due(speeds_->network.downlink(to)));
  }
  std::ranges::fill(sent_, topology::Incoming{});
}

const topology::TimedRoute& VirtualClock::route_of(topology::Collective collective, double bytes) {
  const std::pair key{collective, bytes};
  const auto workers = static_cast<int>(sent_.size());
  if (!routes_.contains(key))
    routes_[key] = topology::time_collective(speeds_->network, workers, collective, bytes, speeds_->route);
  return routes_[key];
}

void VirtualClock::run_collective(const Communicator& communicator, topology::Collective collective, double bytes,
                                  Waiting waiting) {
  if (!runs()) return;
  if (events_)
    events_->push_back(
        [=](VirtualClock& clock, const Communicator& all) { clock.run_collective(all, collective, bytes, waiting); });
  const double end = latest(communicator) + route_of(collective, bytes).seconds;
  for (int i = state_->first(); i < state_->last(); ++i) {
    if (waiting == Waiting::now)
      wait_until(i, end);
    else
      busy_until(i) = end;
  }
}

void VirtualClock::await_collective() {
  if (!runs()) return;
  if (events_) events_->push_back([](VirtualClock& clock, const Communicator&) { clock.await_collective(); });
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, busy_until(i));
}

void VirtualClock::run_mean_among(const Communicator& communicator, const std::vector<int>& members, double bytes) {
  if (!runs()) return;
  if (events_)
    events_->push_back(
        [=](VirtualClock& clock, const Communicator& all) { clock.run_mean_among(all, members, bytes); });
  const int hub = route_of(topology::Collective::mean, bytes).route.hub.value_or(0);  // a single worker has no route
  const double end = latest(communicator) + topology::hub_seconds(network(), hub, members, bytes);
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, end);
}

void VirtualClock::repeat(const Communicator& communicator, const std::vector<Event>& events) {
  for (const Event& event : events) event(*this, communicator);
}

}  // namespace skewbench::exchange
