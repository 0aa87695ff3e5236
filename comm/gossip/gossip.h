// Gossip averaging: x_i <- sum_j w_ij x_j over i itself and its in-neighbours, with the weights of the topology.
//
// Sources: Xiao & Boyd, "Fast linear iterations for distributed averaging", 2004, section 4 (the weights); Lian et al.,
// "Can decentralized algorithms outperform centralized algorithms?", NeurIPS 2017 (as the averaging step of D-PSGD).
// The sum runs by ascending worker id, including i, in the scalar type with fused multiply-adds (kernels/mix).
// The result is therefore bit-identical on any number of ranks.
//
// If messages are lost, the remaining weights, including the worker's own, are rescaled to the original row sum.
// This follows epfml/relaysgd since commit 0e7551a. Earlier versions left the self-weight out of the sum,
// and the published runs diverged.
//
// An absent worker sends and receives nothing. The weights of its edges move to the diagonal at both ends,
// so symmetric weights still preserve the mean. We found no published rule for this.
//
// Column-stochastic weights (topology::push_weights) and a scalar `number` give push-sum
// (Kempe, Dobra, Gehrke, "Gossip-based computation of aggregate information", FOCS 2003).
// x_i / number_i converges to the mean on any strongly connected graph.
//
// With bf16 or int8, workers send q_j = Q(x_j), and x_i <- x_i + sum_j w_ij q_j - q_i (Carli et al., "Average consensus
// on networks with transmission noise or quantization", ECC 2007). Subtracting q_i preserves the mean, and with it all
// updates that are smaller than the rounding error. But mixing stops once neighbours round to equal values.
//
// On a fixed graph, workers can send differences instead. Their rounding error shrinks as the values settle:
//
//   q_i = Q(x_i - hat_i);   hat_i += q_i;   s_i += sum_j w_ij q_j - q_i;   x_i <- x_i + s_i
//
// This is CHOCO-Gossip with a step size of 1 (Koloskova et al., ICML 2019).
// The correction s_i = sum_j w_ij hat_j - hat_i is one vector, because with two large terms the mean would drift.
//
// If the topology has groups (topology::make_grouped_topology), the leader of each group forms the group's mean,
// the leaders gossip with these, and every worker takes its leader's result. Only the messages between leaders are
// rounded or lost. A round then takes a single vector, no number and no absent workers.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "comm/exchange/exchange.h"
#include "comm/exchange/outputs.h"
#include "comm/exchange/worker_vectors.h"
#include "comm/gossip/groups.h"
#include "kernels/mix/mix.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::gossip {

/// Input and output vectors of the local workers. Destinations may overlap sources, which costs a copy.
/// If destinations or numbers overlap each other, the round ends and then throws (comm/exchange/outputs.h).
template <class T>
struct Averaged {
  exchange::VectorOf<const T> source;
  exchange::VectorOf<T> destination;
};

template <class T>
class Gossip {
 public:
  /// Averages the first `count` elements over the exchange's topology.
  /// Further elements, up to `length`, are copied from the source.
  /// `weights` replaces the topology's mixing weights and is indexed [phase * lanes + lane].
  Gossip(exchange::Exchange& exchange, int64_t count, std::vector<topology::MixingMatrix> weights = {},
         int64_t length = 0);

  /// Sets the predicate for absent workers, which every round evaluates. Call it before the first round.
  /// Messages are then posted per edge, and are empty if either end is absent.
  void leave_out(std::function<bool(int worker)> is_absent) { is_absent_ = std::move(is_absent); }

  /// Sets the wire format of the `count` elements. Call it before the first round. Each lane has its own scale blocks.
  /// Throws if the exchange loses messages.
  void encode_as(const low_precision::Encoding& encoding);

  /// Like encode_as(), but sends differences. Declares two vectors per worker in the exchange's state.
  /// The estimates start at `initial` [count], which must be the same on all ranks, or at zero if it is null.
  /// Throws if the graph changes or workers may be absent. A round then takes a single vector.
  void encode_differences_as(const low_precision::Encoding& encoding, const T* initial);

  /// Runs a round overlapped with computation: prepare(i) writes worker i's sources while other workers' messages are
  /// in flight. The phase defaults to the exchange's round count. With groups, it is that of the named topology.
  void average(const std::function<void(int worker)>& prepare, std::vector<Averaged<T>> vectors,
               std::optional<int64_t> phase = {}, exchange::VectorOf<double> number = nullptr);

  /// Collective. Runs a round on the graphs of `phase` mod period, with any number of vectors per worker.
  /// number(i) is an optional host scalar that is mixed in place with the same weights. It requires a single lane.
  void run(int64_t phase, std::vector<Averaged<T>> vectors, exchange::VectorOf<double> number = nullptr);

 private:
  void begin(int64_t phase, std::vector<Averaged<T>> vectors, exchange::VectorOf<double> number);
  void end();
  void average_groups(const std::function<void(int)>& prepare, const Averaged<T>& vector, int64_t phase);
  void open_channels();
  /// Indexes an array of the shape [row][local worker].
  std::size_t at_worker(std::size_t row, int worker) const {
    return row * workers_.size() + (worker - workers_.front()) / exchange_.topology().group_size;
  }
  std::size_t at(int vector, int lane) const {
    return static_cast<std::size_t>(vector * exchange_.topology().lanes + lane);
  }
  void post_vectors();
  void post(int channel, int lane, int from, exchange::Slice message);
  const topology::MixingRow& row_without_absent(int lane, int worker);
  const topology::MixingRow& row(int lane, int worker);
  mix::Input<T> input(int vector, int lane, int from, int to, int64_t begin, T weight) const;
  void mix_vectors(int64_t begin, int64_t end);
  std::vector<double> mixed_numbers();
  void place_outputs();
  T* output(int vector, int worker);
  Buffer<uint32_t>& encoded(int vector, int lane, int worker);
  void encode_difference(int lane, int worker);
  void encode_vectors(bool with_remote_receivers);
  void post_encoded();
  std::vector<low_precision::WeightedMessage<T>> weighted_messages(int vector, int lane, int worker);
  void mix_encoded(int vector, int lane, int worker);
  void mix_differences(int lane, int worker);
  void await_and_mix();
  void await_and_mix_encoded();

  exchange::Exchange& exchange_;
  int64_t count_, length_;
  std::vector<int> workers_;  // the local ones that gossip: all, or the leaders of groups. Arrays list only these.
  std::optional<Groups<T>> groups_;
  exchange::Outputs<T> outputs_{exchange_.memory(), length_};  // [vector][local worker]

  std::vector<int> channels_;                    // [vector][lane], opened on demand
  std::vector<Buffer<T>> packed_;                // [vector][lane][local worker], allocated on demand
  std::vector<topology::MixingMatrix> weights_;  // [phase * lanes + lane]; empty for those of the topology
  int64_t phase_ = 0;                            // this and the next two describe the current round
  std::vector<Averaged<T>> vectors_;
  exchange::VectorOf<double> number_;
  int number_channel_ = -1;                // opened on demand
  std::function<bool(int)> is_absent_;     // null if all workers always participate
  topology::MixingRow present_;            // the result of row_without_absent()
  topology::MixingRow arrived_;            // the result of row() after message loss
  mix::Sums<T> sums_{exchange_.memory()};  // empty between calls; a member, so that short rounds need not allocate

  std::vector<low_precision::Encoding> encodings_;  // [lane]; empty without encode_as()
  std::vector<Buffer<uint32_t>> encoded_;           // [vector][lane][local worker]

  struct DifferenceState {
    int estimate, correction;  // the state handles of hat_i and s_i
  };
  std::vector<DifferenceState> differences_;  // [lane]; empty without encode_differences_as()
  Buffer<T> tile_{exchange_.memory()};        // a part of x_i - hat_i
};

/// The same round for all workers in one process: x[i] -> mixed[i], each of `count` elements.
template <class T>
void gossip_ref(const topology::Topology& topology, int64_t phase, std::vector<std::vector<T>> x,
                std::vector<std::vector<T>>& mixed,
                const std::function<bool(int from, int to, int lane)>& is_lost = nullptr);

/// The same after encode_as(). Returns the mixed vectors.
template <class T>
std::vector<std::vector<T>> encoded_gossip_ref(const topology::Topology& topology, int64_t phase,
                                               const low_precision::Encoding& encoding, std::vector<std::vector<T>> x);

/// The same for groups of consecutive workers. `gossip` returns the mixed vectors of the groups, given their means.
template <class T>
std::vector<std::vector<T>> group_gossip_ref(
    int group_size, const std::vector<std::vector<T>>& x,
    const std::function<std::vector<std::vector<T>>(const std::vector<std::vector<T>>& means)>& gossip);

/// encoded_gossip_ref() after encode_differences_as().
class DifferenceGossipReference {
 public:
  using Vectors = std::vector<std::vector<float>>;

  /// `initial` may be empty, for zeros.
  DifferenceGossipReference(const topology::Topology& topology, const low_precision::Encoding& encoding,
                            std::vector<float> initial = {});
  /// Returns the mixed vectors of the next round.
  Vectors step(Vectors x);

 private:
  topology::Topology topology_;
  low_precision::Encoding encoding_;
  Vectors estimates_, corrections_;
};

}  // namespace skewbench::gossip
