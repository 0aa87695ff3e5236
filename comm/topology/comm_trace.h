// A communication trace: the computation and messages of each step of a run, independent of the network. Replaying
// it gives the run's simulated time on any network, without its model, data or algorithm. The text format is:
//
//   timetable 2 4000      workers, and the bytes of a model
//   step                  starts a kind of step; the kinds count from 0
//   compute 0 0.032       a worker, and its seconds before the slowdown of its site
//   send 0 1 4000         a sender, then the receiver and the bytes of each message. Consecutive messages of one
//                         size to ascending receivers are copies of one vector, unless a | separates them.
//   round                 all workers wait for their messages
//   mean 4000             an all-reduce of that many bytes; `gather` is an all-gather
//   start_mean 4000       the same, but non-blocking until `await`
//   mean_among 4000 0 1   a mean of the listed workers, through a hub
//   encoded_mean 1016     an all-reduce in bf16 or int8, which takes the direct route in every replay
//   encoded_mean_among 1016 4000 0 1     like mean_among, with the bytes to the hub and those from it
//   cycle 0 0 1           the kinds of the run's steps; the list repeats
#pragma once

#include <cstdint>
#include <istream>
#include <map>
#include <string>
#include <vector>

#include "comm/topology/timing.h"

namespace skewbench::topology {

/// A network and the route of its collectives. It caches their times, so replays should share one.
class RoutedNetwork {
 public:
  RoutedNetwork(Network network, Route route, int workers)
      : network_(std::move(network)), route_(route), workers_(workers) {}

  const Network& network() const { return network_; }
  double collective_seconds(Collective collective, double bytes);
  /// Returns the seconds to average `members` through the hub that a full all-reduce would use.
  double partial_mean_seconds(const std::vector<int>& members, double up, double down);

 private:
  Network network_;
  Route route_;
  int workers_;
  std::map<std::pair<Collective, double>, double> seconds_;  // by bytes
  std::map<double, int> hubs_;                               // by bytes
};

/// A permutation: worker k of a run has the links and the speed of worker placement[k] of the network.
using Placement = std::vector<int>;
Placement identity_placement(int workers);

class CommTrace {
 public:
  enum class Kind {
    compute,
    send,
    round,
    mean,
    gather,
    start_mean,
    await,
    mean_among,
    encoded_mean,
    encoded_mean_among
  };
  struct Event {
    Kind kind;
    int worker = 0;                    ///< for compute and send
    double seconds = 0;                ///< for compute
    std::vector<Outgoing> messages{};  ///< for send
    double bytes = 0;                  ///< each worker's input to a collective
    double reply_bytes = 0;            ///< from the hub to each member
    std::vector<int> members{};        ///< for mean_among and encoded_mean_among
    auto operator<=>(const Event&) const = default;
  };

  explicit CommTrace(int workers) : workers_(workers) {}
  /// Reads a text(), up to and including its line `cycle`. Throws for any other text.
  explicit CommTrace(std::istream& text);

  void set_model_bytes(double bytes) { model_bytes_ = bytes; }
  void add(Event event) { current_step_.push_back(std::move(event)); }
  void end_step();

  int workers() const { return workers_; }
  double model_bytes() const { return model_bytes_; }
  /// Serialises the trace, with the shortest cycle that generates its steps.
  std::string text() const;
  /// Repeats or truncates the cycle to that many steps. Further steps can then be added.
  void set_steps(int64_t steps);

  /// Returns Network::placed_for() the graphs of the trace's rounds.
  /// A trace with an all-reduce keeps consecutive workers on a node, as a real job does.
  Network place_on(const Network& network) const;

  /// Returns the time of the slowest worker after each of the `steps`, in seconds. They must ascend.
  /// `route` selects the algorithm of the collectives.
  std::vector<double> replay(const Network& network, const Route& route, const std::vector<int64_t>& steps) const;
  /// Like replay(), but with a placement, and much faster: once all clocks advance periodically, it skips whole
  /// periods. So the times agree only to about nine digits. Throws unless the placement is a permutation.
  std::vector<double> fast_replay(RoutedNetwork& network, const Placement& placement,
                                  const std::vector<int64_t>& steps) const;

 private:
  using Step = std::vector<Event>;

  const Step& step_at(int64_t step) const { return kinds_[steps_[static_cast<std::size_t>(step) % steps_.size()]]; }

  int workers_ = 0;
  double model_bytes_ = 0;
  std::map<Step, std::size_t> kind_indices_;  // index into kinds_
  std::vector<Step> kinds_;
  std::vector<std::size_t> steps_;  // [step]: index into kinds_
  Step current_step_;
};

}  // namespace skewbench::topology
