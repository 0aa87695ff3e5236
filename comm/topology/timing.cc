#include "comm/topology/timing.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "base/error.h"
#include "comm/topology/node_timing.h"

namespace skewbench::topology {
namespace {

constexpr int kMaxHubs = 256;

/// Times the routes of one collective.
struct RouteTimer {
  const Network& network;
  int workers;
  bool is_mean;
  double bytes;

  /// The number of workers to evaluate. Two are enough on a homogeneous network.
  int distinct() const { return network.is_uniform() ? 2 : workers; }
  double slice() const { return is_mean ? bytes / workers : bytes; }

  double ring() const {
    double sum = 0, slowest = 0, slowest_latency = 0;
    for (int from = 0; from < distinct(); ++from) {
      const int to = (from + 1) % workers;
      const double latency = network.link(from, to).latency,
                   transfer = transfer_seconds(network, from, to, slice(), slice(), slice());
      sum += latency + transfer;
      if (transfer > slowest) {
        slowest = transfer;
        slowest_latency = latency;
      }
    }
    const double rounds = (is_mean ? 2. : 1.) * (workers - 1);
    // The slowest link must carry all slices.
    return std::max(rounds * sum / distinct(), slowest_latency + rounds * slowest);
  }

  double tree() const {
    double seconds = 0;
    for (int distance = 1; distance < workers; distance *= 2) {
      const double part = slice() * std::min(distance, workers - distance);
      seconds += round_over(distance, part);
      if (is_mean) seconds += round_over(workers - distance, part);
    }
    return seconds;
  }

  double round_over(int distance, double part) const {
    double slowest = 0;
    for (int from = 0; from < distinct(); ++from)
      slowest = std::max(slowest, message_seconds(network, from, (from + distance) % workers, part, part, part));
    return slowest;
  }

  double direct() const {
    const double total = (workers - 1) * slice();
    double slowest = 0;
    for (int from = 0; from < distinct(); ++from) {
      for (int to = 0; to < distinct(); ++to)
        if (to != from) slowest = std::max(slowest, message_seconds(network, from, to, slice(), total, total));
    }
    return (is_mean ? 2 : 1) * slowest;
  }

  double through(int hub) const {
    const double others = workers - 1, reply_bytes = is_mean ? bytes : others * bytes;
    double upload = 0, download = 0;
    for (int i = 0; i < distinct(); ++i) {
      if (i == hub) continue;
      upload = std::max(upload, message_seconds(network, i, hub, bytes, bytes, others * bytes));
      download = std::max(download, message_seconds(network, hub, i, reply_bytes, others * reply_bytes, reply_bytes));
    }
    return upload + download;
  }

  /// The route must be a ring, a tree, direct or through a given hub.
  double seconds(const Route& route) const {
    if (network.has_nodes())
      return cost_on_nodes(network, is_mean ? Collective::mean : Collective::gather, bytes, route).seconds;
    if (route.hub) return through(*route.hub);
    return route.kind == Route::Kind::ring ? ring() : route.kind == Route::Kind::tree ? tree() : direct();
  }
};

}  // namespace

double transfer_seconds(const Network& network, int from, int to, double bytes, double sent, double received) {
  return std::max({bytes / network.link(from, to).bandwidth, sent / network.sending_port(from, to),
                   received / network.receiving_port(from, to)});
}

double message_seconds(const Network& network, int from, int to, double bytes, double sent, double received) {
  return network.link(from, to).latency + transfer_seconds(network, from, to, bytes, sent, received);
}

void Incoming::merge(const Incoming& other) {
  begins_at = std::max(begins_at, other.begins_at);
  ends_at = std::max(ends_at, other.ends_at);
  bytes += other.bytes;  // whole numbers, so the order does not matter
}

double Incoming::due(double downlink) const {
  return bytes > 0 ? std::max(ends_at, begins_at + bytes / downlink) : ends_at;
}

double send_round(const Network& network, int from, double start, std::vector<Outgoing>& messages,
                  std::span<Incoming> incoming) {
  std::ranges::sort(messages, {}, &Outgoing::to);
  double sent = 0, send_end = start;
  for (const Outgoing& message : messages) sent += message.bytes;
  for (std::size_t at = 0; at < messages.size();) {
    const int to = messages[at].to;
    double bytes = 0;
    for (; at < messages.size() && messages[at].to == to; ++at) bytes += messages[at].bytes;
    if (bytes == 0) continue;
    const double begins_at = start + network.link(from, to).latency;
    // Incoming::due() adds the downlink.
    const double transfer = transfer_seconds(network, from, to, bytes, sent, /*received=*/0);
    incoming[static_cast<std::size_t>(to)].merge({begins_at, begins_at + transfer, bytes});
    send_end = std::max(send_end, start + transfer);
  }
  return send_end;
}

double send_async(const Network& network, int from, int to, double bytes, double start, double& uplink_free,
                  double& downlink_free) {
  const Link link = network.link(from, to);
  uplink_free = std::max(uplink_free, start) + bytes / network.sending_port(from, to);
  downlink_free = std::max(downlink_free, start) + bytes / network.receiving_port(from, to);
  return std::max({start + bytes / link.bandwidth, uplink_free, downlink_free}) + link.latency;
}

double step_seconds(const Network& network, const Topology& topology, double bytes, double compute, Copies copies) {
  const auto workers = static_cast<std::size_t>(topology.workers);
  std::vector<double> now(workers), send_end(workers);
  std::vector<Outgoing> messages;
  const auto messages_of = [&](int phase, int from) -> std::vector<Outgoing>& {
    messages.clear();
    for (int lane = 0; lane < topology.lanes; ++lane) {
      const std::span<const int> receivers = topology.graph(phase, lane).out(from);
      for (const int to : receivers)
        messages.push_back({to, bytes / topology.lanes, copies != Copies::per_edge && to != receivers.front()});
    }
    return messages;
  };
  std::vector<std::vector<Delivery>> deliveries(network.has_nodes() ? topology.period : 0);  // [phase][sender]
  for (int phase = 0; phase < std::ssize(deliveries); ++phase) {
    NodeRound round(network);
    for (int from = 0; from < topology.workers; ++from) round.count(from, messages_of(phase, from));
    for (int from = 0; from < topology.workers; ++from)
      deliveries[phase].push_back(round.delivery(from, messages_of(phase, from)));
  }
  const auto take_steps = [&](int steps) {
    for (int phase = 0; phase < steps * topology.stages(); ++phase) {
      std::vector<Incoming> incoming(workers);
      for (std::size_t i = 0; i < workers; ++i) {
        const int from = static_cast<int>(i);
        if (phase % topology.stages() == 0) now[i] += compute * network.slowdown(from);
        const double start = std::max(now[i], send_end[i]);
        send_end[i] = network.has_nodes() ? deliveries[phase % topology.period][i].send(start, incoming)
                                          : send_round(network, from, start, messages_of(phase, from), incoming);
      }
      for (std::size_t i = 0; i < workers; ++i)
        now[i] = std::max(now[i], incoming[i].due(network.downlink(static_cast<int>(i))));
    }
    return std::ranges::max(now);
  };
  // On a directed ring the pattern of waiting repeats after a lap, so both parts are whole laps and whole periods.
  const int lap = topology.graph(0).is_complete() ? 2 : 2 * topology.workers,
            steps = lap * topology.named().period * std::max(1, 200 / lap);
  const double warmed_up = take_steps(steps);
  return (take_steps(steps) - warmed_up) / steps;
}

std::string Route::name() const {
  switch (kind) {
    case Kind::ring:
      return "ring";
    case Kind::tree:
      return "tree";
    case Kind::direct:
      return "direct";
    case Kind::best:
      return "best";
    case Kind::hub:
      return hub ? fmt::format("hub:{}", *hub) : "hub";
    default:
      return "fastest";
  }
}

Route parse_route(const std::string& text, int workers) {
  const NameWithArgument typed = split_argument(text);
  if (typed.name == "hub" && text != "hub") {
    const int64_t hub = parse_integer(typed.argument, "the hub");
    REQUIRE(hub >= 0 && hub < workers, "the hub must be a worker from 0 to {}, not {}", workers - 1, hub);
    return {Route::Kind::hub, static_cast<int>(hub)};
  }
  std::vector<std::string> known;
  using enum Route::Kind;
  for (const Route::Kind kind : {fastest, ring, tree, hub, direct}) {
    const Route route{kind};
    if (route.name() == text) return route;
    known.push_back(route.name());
  }
  fail_unknown("--mean-route", text, known);
}

TimedRoute time_collective(const Network& network, int workers, Collective collective, double bytes,
                           const Route& allowed) {
  using RouteKind = Route::Kind;
  if (collective == Collective::encoded_mean) {
    const Route direct{RouteKind::direct};
    if (network.has_nodes()) return {direct, cost_on_nodes(network, collective, bytes, direct).seconds};
    return time_collective(network, workers, Collective::mean, bytes, direct);
  }
  if (workers == 1) return {allowed.kind == RouteKind::fastest ? Route{RouteKind::ring} : allowed, 0};
  const RouteTimer timer{network, workers, collective == Collective::mean, bytes};
  if (allowed.kind == RouteKind::direct) return {allowed, timer.seconds(allowed)};
  if (allowed.kind == RouteKind::best) {
    const double ring_tree_or_hub = time_collective(network, workers, collective, bytes).seconds;
    const double one_hop = time_collective(network, workers, Collective::gather, bytes, {RouteKind::direct}).seconds;
    return {allowed, std::min({ring_tree_or_hub, timer.seconds({RouteKind::direct}), one_hop})};
  }
  const auto is_allowed = [&](RouteKind kind) { return allowed.kind == kind || allowed.kind == RouteKind::fastest; };
  TimedRoute best{allowed, std::numeric_limits<double>::infinity()};
  const auto consider = [&](Route route) {
    if (const double seconds = timer.seconds(route); seconds < best.seconds) best = {route, seconds};
  };
  if (is_allowed(RouteKind::ring)) consider({RouteKind::ring});
  if (is_allowed(RouteKind::tree)) consider({RouteKind::tree});
  if (allowed.hub)
    consider(allowed);
  else if (is_allowed(RouteKind::hub))
    for (int hub = 0; hub < std::min(timer.distinct(), kMaxHubs); ++hub) consider({RouteKind::hub, hub});
  return best;
}

double hub_seconds(const Network& network, int hub, const std::vector<int>& members, double up, double down) {
  if (network.has_nodes()) return hub_cost_on_nodes(network, hub, members, up, down).seconds;
  const auto others = static_cast<double>(std::ssize(members) - std::ranges::count(members, hub));
  double upload = 0, download = 0;
  for (const int i : members) {
    if (i == hub) continue;
    upload = std::max(upload, message_seconds(network, i, hub, up, up, up * others));
    download = std::max(download, message_seconds(network, hub, i, down, down * others, down));
  }
  return upload + download;
}

}  // namespace skewbench::topology
