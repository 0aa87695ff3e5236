// RelaySum: exact averaging of delayed values on a tree (Vogels et al., NeurIPS 2021, arXiv 2110.04175, section 3;
// epfml/relaysgd algorithms.py relaysum_model and utils/communication.py RelayMechanism).
//
// At each step every worker i, with its own value v_i, sends to each neighbour j
//     m_ij = v_i + sum over k in N(i), k != j, of the m_ki received in the previous step,  c_ij = 1 + sum of those c_ki
// and then forms, with C = 1 + sum_j c_ji over the counts just received,
//     x_i = (v_i + sum_j m_ji + (n - C) * reference) / n.
// On a tree, every value reaches i exactly once, delayed by its distance. C = n after `diameter` steps.
// Until then, `reference` replaces the missing values. epfml/relaysgd uses the initial model by default.
//
// Sums run by ascending neighbour id in the scalar type, with weights 1/n and (n - C)/n applied by fused multiply-adds
// (kernels/mix), so the result is bit-identical on any number of ranks and in relaysum_ref.
#pragma once

#include <vector>

#include "comm/exchange/exchange.h"
#include "comm/exchange/outputs.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/mix/mix.h"

namespace skewbench::relaysum {

/// Throws unless all graphs are trees. On a cycle, a value would be counted repeatedly.
void require_trees(const topology::Topology& topology);

/// Places the destinations of a round. An average reads each element of its own reference before it writes that one,
/// so a destination that is its reference needs no copy.
template <class T>
void place_averages(exchange::Outputs<T>& outputs, const exchange::Placement& placement,
                    const exchange::VectorOf<const T>& source, const exchange::VectorOf<T>& destination,
                    const exchange::VectorOf<const T>& reference) {
  outputs.clear();
  for (int i = placement.first(); i < placement.last(); ++i) {
    T* const average = destination(i);
    outputs.add(i, average);
    outputs.add_input(source(i));
    if (const T* const missing = reference ? reference(i) : nullptr; missing != average) outputs.add_input(missing);
  }
  outputs.place();
}

template <class T>
class RelaySum {
 public:
  /// Averages the first `count` elements, with one tree per lane. Declares two generations of messages
  /// per lane and edge in the exchange's state, because neighbours read one while the next is formed.
  /// Checkpoints hold only the last one, which is sufficient to resume a run.
  RelaySum(exchange::Exchange& exchange, int64_t count);

  /// Runs one round. source(i) is v_i. destination(i) receives x_i. Destinations may overlap the other vectors,
  /// which costs a copy. If they overlap each other, the round ends and then throws (comm/exchange/outputs.h).
  /// reference(i) replaces missing values, and a null vector means zero.
  /// If `reference` itself is empty, the sum is divided by C_i instead of n.
  void run(const exchange::VectorOf<const T>& source, const exchange::VectorOf<T>& destination,
           const exchange::VectorOf<const T>& reference);

  /// The two halves of run(). Sources of workers with remote receivers (exchange.crosses()) must be ready at begin(),
  /// the others at end(). They must then stay unchanged until end() returns.
  void begin(exchange::VectorOf<const T> source);
  void end(const exchange::VectorOf<T>& destination, const exchange::VectorOf<const T>& reference);

  /// C of the last round in a lane: how many workers' values are in worker i's sum.
  int64_t relayed_count(int worker, int lane) const { return relayed_count(worker, lane, rounds() - 1); }

 private:
  /// Channels alternate as well, because a round reads the messages of the previous one.
  struct Generation {
    int message_channel, count_channel;
    int counts;  // state handle
  };
  struct Lane {
    const topology::Graph* tree;
    int64_t length;  // elements of the lane
    Generation generations[2];
    int last_messages, new_messages;  // state handles; their memory is swapped after each round
  };

  int64_t& rounds() const { return exchange_.state().template global<int64_t>(rounds_)[0]; }
  int64_t& last_exchange_round() const { return exchange_.state().template global<int64_t>(rounds_)[1]; }
  const Generation& generation(int lane, int64_t round) const {
    return lanes_[static_cast<std::size_t>(lane)].generations[round % 2];
  }
  void post(int64_t round);
  void form_counts();
  void add_messages(bool to_other_ranks, int64_t begin, int64_t end);
  void add_averages(int64_t begin, int64_t end, const exchange::VectorOf<const T>& reference);
  int64_t relayed_count(int worker, int lane, int64_t round) const;
  std::vector<int> channels(int64_t round) const;

  exchange::Exchange& exchange_;
  exchange::Outputs<T> outputs_;  // [local worker]
  std::vector<Lane> lanes_;
  int rounds_;                             // state handle: {completed rounds, the exchange's number for the last round}
  exchange::VectorOf<const T> source_;     // of the current round
  mix::Sums<T> sums_{exchange_.memory()};  // empty between calls
};

/// The same recursion for all workers in one process.
template <class T>
class RelaySumReference {
 public:
  explicit RelaySumReference(const topology::Topology& topology);
  /// Computes average[i] from value[i] and reference[i], all of the same length.
  /// Divides by C_i if `reference` is empty.
  void step(std::vector<std::vector<T>> value, std::vector<std::vector<T>> reference,
            std::vector<std::vector<T>>& average,
            const std::function<bool(int from, int to, int lane)>& is_lost = nullptr);

 private:
  topology::Topology topology_;
  std::vector<std::vector<std::vector<T>>> messages_;  // [lane][edge of the tree][element], empty where nothing arrived
  std::vector<std::vector<int64_t>> counts_;           // [lane][edge], 0 where nothing arrived
};

}  // namespace skewbench::relaysum
