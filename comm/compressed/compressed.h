// Exchanges vectors compressed by a codec (comm/codec), with optional error feedback. e_i is the residual.
//
//   p_i = e_i + x_i,  q_i = C(p_i),  e_i <- p_i - q_i    with error feedback; otherwise q_i = C(x_i)
//   out_i <- out_i + sum_j w_ij q_j                      over i and its in-neighbours, by ascending worker id
//
// Error feedback: Karimireddy, Rebjock, Stich, Jaggi, "Error feedback fixes signSGD and other gradient
// compression schemes", ICML 2019, algorithm 1.
// q_i + e_i = p_i to half a unit in the last place of e_i, and exactly for top_k and random_k.
// With a complete graph and weights 1/n, the sum is the global mean (all_reduce_sgd).
// Applied to each vector's change since the last round, it keeps sum_j w_ij x_j up to date (choco).
#pragma once

#include <vector>

#include "comm/codec/codec.h"
#include "comm/exchange/exchange.h"
#include "comm/exchange/worker_vectors.h"

namespace skewbench::compressed {

template <class T>
class Compressed {
 public:
  /// Compresses the first `exchanged` elements of vectors with this layout.
  /// With error feedback, declares e_i in the exchange's state.
  /// Rejects topologies with several lanes. The `listener`, if any, is a worker that receives but does not send.
  Compressed(exchange::Exchange& exchange, const codec::Choice& choice, bool has_feedback, const Layout& layout,
             int64_t exchanged, uint64_t seed, int listener = -1);

  /// Collective. Encodes and sends every local worker's vector on the graph of `phase` mod period.
  /// Shared scales are first gathered from all workers, regardless of the graph.
  void run(int64_t phase, const exchange::VectorOf<const T>& source);

  /// add() computes out(i) += sum_j w_ij q_j for every local worker i with a non-empty row. Call it once after run().
  /// Outputs may overlap the sources, and each other: a shared element receives all of its addends.
  struct Sum {
    const topology::MixingMatrix& weights;
    exchange::VectorOf<T> out;
  };
  void add(const std::vector<Sum>& sums);

 private:
  struct Addend {  // out += weight * the decoded message of worker `from`
    int from;
    std::span<const uint32_t> message;
    T weight;
    T* out;
  };

  std::span<uint32_t> message(int worker);
  void agree(const exchange::VectorOf<const T>& input);
  void add_scaled(T weight, const T* x, int64_t count, T* out);
  void subtract_sent(int worker, T* residual);
  void list_addends(int from, int to, const std::vector<Sum>& sums);

  exchange::Exchange& exchange_;
  codec::Codec<T> codec_;
  int64_t exchanged_, round_ = 0, phase_ = 0;
  int listener_;
  int channel_, residual_ = -1;             // handles; residual_ is -1 without error feedback
  std::vector<Buffer<uint32_t>> messages_;  // [local worker]
  std::vector<Addend> addends_;             // of the last add(), by ascending sender
};

/// run() and add() for all workers in one process. residual: empty without error feedback.
template <class T>
void compressed_ref(codec::Codec<T>& codec, int64_t round, const topology::MixingMatrix& weights,
                    const std::vector<std::vector<T>>& x, std::vector<std::vector<T>>& residual,
                    std::vector<std::vector<T>>& out);

}  // namespace skewbench::compressed
