// Exchanges simulated times between ranks, point to point, so that the simulation adds no collective to a step.
//
// The maximum is reduced on each host's leader, exchanged between the leaders, and broadcast within each host.
// It crosses the network only once, and can overlap with an all-reduce.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "comm/exchange/placement.h"
#include "comm/exchange/transport.h"

namespace skewbench::exchange {

class RankTimes {
 public:
  /// Collective. The references must outlive this object.
  RankTimes(const Communicator& communicator, const Placement& placement);

  /// Collective. Starts sending this rank's time. Waits at most for the ranks of its own host.
  void announce(double seconds);
  /// Collective. Returns the latest of the times that the ranks have announced.
  double await_latest();

  struct Outgoing {
    int rank;
    double seconds;
  };
  /// Sends times, and returns one from each entry of `senders`. Two ranks must list their common times in the same
  /// order. Not between announce() and await_latest().
  std::vector<double> swap(std::vector<Outgoing> outgoing, const std::vector<int>& senders);

  /// Collective. Replaces whole numbers by their sums over the ranks. Not between announce() and await_latest().
  void sum(std::span<double> numbers);

 private:
  void begin(std::vector<Outgoing> outgoing, const std::vector<int>& senders);
  std::vector<Outgoing> latest_for(const std::vector<int>& ranks) const;
  void await_and_keep_latest();

  const Placement& placement_;
  const int leader_;                // the first rank of this host
  std::vector<int> followers_;      // on a leader: the other ranks of its host
  std::vector<int> other_leaders_;  // on a leader: the leaders of the other hosts
  double latest_ = 0;               // maximum time seen since announce()
  std::vector<Outgoing> outgoing_;
  std::vector<double> incoming_;
  std::vector<double> addends_;  // on rank 0: [other rank][number]
  std::vector<Message> receives_;
  const std::unique_ptr<Transport> transport_;  // last, because its destructor waits for messages
};

}  // namespace skewbench::exchange
