// The two rounds within the groups, for gossip between groups (gossip.h). In the first, the leader of each group
// receives its members' vectors and forms their mean. In the last, the members copy the leader's result.
#pragma once

#include <vector>

#include "comm/exchange/exchange.h"
#include "comm/exchange/outputs.h"
#include "comm/exchange/worker_vectors.h"

namespace skewbench::gossip {

template <class T>
class Groups {
 public:
  /// The exchange's topology must have groups. Vectors have `length` elements, of which the first `count` are sent.
  Groups(exchange::Exchange& exchange, int64_t count, int64_t length);

  /// Starts the round that sends each source to its leader. Destinations may overlap sources.
  void begin_mean(int64_t phase, exchange::VectorOf<const T> source, const exchange::VectorOf<T>& destination);
  void end_mean();

  /// The mean of a local leader's group, after end_mean(). Beyond `count`, it has the leader's own elements.
  T* mean(int leader) { return means_[(leader - exchange_.placement().first()) / size_].data(); }
  /// Where a local leader must write its result, before broadcast().
  T* result(int worker) { return outputs_[worker - exchange_.placement().first()]; }

  /// Runs the round that sends each leader's result to its members, and completes the destinations.
  void broadcast(int64_t phase);

 private:
  int leader_of(int worker) const { return worker - worker % size_; }
  void copy_unsent(int worker, T* to);

  exchange::Exchange& exchange_;
  const int size_;
  const int64_t count_, length_;
  const int channel_;
  std::vector<Buffer<T>> means_;  // [local leader], allocated on demand
  exchange::VectorOf<const T> source_;
  exchange::Outputs<T> outputs_{exchange_.memory(), length_};  // [local worker]
};

}  // namespace skewbench::gossip
