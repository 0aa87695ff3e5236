#include "comm/exchange/simulated_clock.h"

#include <algorithm>

namespace skewbench::exchange {

namespace {

using EventKind = topology::CommTrace::Kind;

EventKind event_kind(topology::Collective collective, WaitMode wait_mode) {
  if (collective == topology::Collective::gather) return EventKind::gather;
  if (collective == topology::Collective::encoded_mean) return EventKind::encoded_mean;
  return wait_mode == WaitMode::now ? EventKind::mean : EventKind::start_mean;
}

}  // namespace

void SimulatedClock::start(StateTable& state, const Communicator& communicator, const Placement& placement,
                           const Speeds& speeds) {
  speeds_ = &speeds;
  state_ = &state;
  communicator_ = &communicator;
  placement_ = &placement;
  rank_times_ = std::make_unique<RankTimes>(communicator, placement);
  times_ = state.declare_worker("virtual_clock", ScalarType::f64, 2, Location::host);
  sent_.resize(static_cast<std::size_t>(placement.workers()));
  if (speeds.network.has_nodes()) node_round_.emplace(speeds.network);
}

double SimulatedClock::latest() const {
  double latest = 0;
  for (int i = state_->first(); i < state_->last(); ++i) latest = std::max(latest, now(i));
  return latest;
}

double SimulatedClock::latest_of_all() const {
  double last = latest();
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &last, 1, MPI_DOUBLE, MPI_MAX, communicator_->handle()));
  return last;
}

void SimulatedClock::announce_times() {
  if (!is_running()) return;
  rank_times_->announce(latest());
  has_announced_ = true;
}

double SimulatedClock::start_of_collective() {
  if (!has_announced_) announce_times();
  has_announced_ = false;
  return rank_times_->await_latest();
}

void SimulatedClock::catch_up(const std::map<int, std::vector<int>>& dependencies) {
  const int own_rank = placement_->rank();
  std::vector<RankTimes::Outgoing> outgoing;
  std::vector<int> senders, receiving_workers;
  std::map<int, double> from_this_rank;  // by local worker
  for (const auto& [worker, others] : dependencies) {
    std::map<int, double> latest_on;  // by rank; only this rank's time is known
    for (const int other : others) {
      double& time = latest_on[placement_->rank_of(other)];
      if (placement_->hosts(other)) time = std::max(time, now(other));
    }
    if (!placement_->hosts(worker)) {
      if (latest_on.contains(own_rank)) outgoing.push_back({placement_->rank_of(worker), latest_on[own_rank]});
      continue;
    }
    from_this_rank[worker] = latest_on[own_rank];
    latest_on.erase(own_rank);
    for (const auto& [rank, unknown] : latest_on) {
      senders.push_back(rank);
      receiving_workers.push_back(worker);
    }
  }
  const std::vector<double> incoming = rank_times_->swap(std::move(outgoing), senders);
  for (std::size_t k = 0; k < incoming.size(); ++k) wait_until(receiving_workers[k], incoming[k]);
  for (const auto& [worker, seconds] : from_this_rank) wait_until(worker, seconds);
}

void SimulatedClock::wait_until(int worker, double seconds) {
  if (is_running()) clock(worker).now = std::max(clock(worker).now, seconds);
}

void SimulatedClock::compute(int worker, double samples) {
  if (comm_trace_)
    comm_trace_->add({.kind = EventKind::compute, .worker = worker, .seconds = samples * speeds_->sample_time(worker)});
  if (is_running()) clock(worker).now += seconds_for(worker, samples);
}

double SimulatedClock::seconds_for(int worker, double samples) const {
  return samples * speeds_->sample_time(worker) * speeds_->network.slowdown(worker);
}

void SimulatedClock::count(int from, const std::vector<topology::Outgoing>& messages) {
  if (node_round_) node_round_->count(from, messages);
}

void SimulatedClock::add_counts_of_other_ranks() {
  if (node_round_) rank_times_->sum(node_round_->loads().counts());
}

void SimulatedClock::send(int from, std::vector<topology::Outgoing>& messages) {
  if (comm_trace_) comm_trace_->add({.kind = EventKind::send, .worker = from, .messages = messages});
  double& busy_until = clock(from).busy_until;
  const double start = std::max(busy_until, now(from));
  busy_until = node_round_ ? node_round_->delivery(from, messages).send(start, sent_)
                           : topology::send_round(speeds_->network, from, start, messages, sent_);
}

void SimulatedClock::end_round(std::span<const topology::Incoming> remote) {
  if (comm_trace_) comm_trace_->add({EventKind::round});
  const auto local = static_cast<std::size_t>(state_->last() - state_->first());
  for (int to = state_->first(); to < state_->last(); ++to) {
    topology::Incoming incoming = sent_[static_cast<std::size_t>(to)];
    for (auto at = static_cast<std::size_t>(to - state_->first()); at < remote.size(); at += local)
      incoming.merge(remote[at]);
    wait_until(to, incoming.due(speeds_->network.downlink(to)));
  }
  std::ranges::fill(sent_, topology::Incoming{});
  if (node_round_) node_round_->clear();
}

const topology::TimedRoute& SimulatedClock::cached_route(topology::Collective collective, double bytes) {
  const std::pair key{collective, bytes};
  const auto workers = static_cast<int>(sent_.size());
  if (!routes_.contains(key))
    routes_[key] = topology::time_collective(speeds_->network, workers, collective, bytes, speeds_->route);
  return routes_[key];
}

void SimulatedClock::run_collective(topology::Collective collective, double bytes, WaitMode wait_mode) {
  if (!is_running()) return;
  if (comm_trace_) comm_trace_->add({.kind = event_kind(collective, wait_mode), .bytes = bytes});
  const double end = start_of_collective() + cached_route(collective, bytes).seconds;
  for (int i = state_->first(); i < state_->last(); ++i) {
    if (wait_mode == WaitMode::now)
      wait_until(i, end);
    else
      clock(i).busy_until = end;
  }
}

void SimulatedClock::await_collective() {
  if (!is_running()) return;
  if (comm_trace_) comm_trace_->add({EventKind::await});
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, clock(i).busy_until);
}

void SimulatedClock::run_mean_among(const std::vector<int>& members, double up, double down) {
  if (!is_running()) return;
  if (comm_trace_) {
    const EventKind kind = up == down ? EventKind::mean_among : EventKind::encoded_mean_among;
    comm_trace_->add({.kind = kind, .bytes = up, .reply_bytes = down, .members = members});
  }
  const int hub = cached_route(topology::Collective::mean, down).route.hub.value_or(0);  // a single worker has no route
  const double end = start_of_collective() + topology::hub_seconds(network(), hub, members, up, down);
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, end);
}

void SimulatedClock::run_grouped_mean(double seconds) {
  REQUIRE(!comm_trace_, "a communication trace cannot hold an all-reduce in groups; train it with --network");
  const double end = start_of_collective() + seconds;
  for (int i = state_->first(); i < state_->last(); ++i) wait_until(i, end);
}

}  // namespace skewbench::exchange
