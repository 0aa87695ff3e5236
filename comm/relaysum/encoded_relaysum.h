// RelaySum (relaysum.h) with a codec C. An edge carries the change of its message, so rounding errors do not add up:
//
//   m_ij = v_i - origin + sum over the neighbours k != j of hat_ki     with the estimates of the last round
//   q_ij = C(m_ij - hat_ij) to neighbour j;  hat_ij += q_ij            both ends of an edge keep its estimate
//
// The estimates are those of CHOCO-SGD (Koloskova et al. 2019), but each edge has its own.
// Running statistics are sent as they are, without origin and estimate, so a variance cannot become negative.
// A lost message would corrupt an estimate permanently, so message loss is rejected.
// The counts then follow from the tree, and are not sent.
//
// Within a rank, both ends of an edge share one estimate. In bf16, int8 and int4, end() takes one tile of all vectors
// through the whole round before the next, so that each vector passes through memory once.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "comm/codec/codec.h"
#include "comm/exchange/exchange.h"
#include "comm/exchange/outputs.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/mix/mix.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::relaysum {

template <class T>
class EncodedRelaySum {
 public:
  /// Relays the first `count` elements of vectors with this layout, and declares the estimates in the exchange's state.
  /// `origin` is a vector that all workers know, such as the initial model, or null for zero.
  /// Throws for double trees, unless the codec is bf16, int8 or int4.
  EncodedRelaySum(exchange::Exchange& exchange, const codec::Choice& choice, const Layout& layout, int64_t count,
                  uint64_t seed, const T* origin = nullptr);

  /// Collective. The two halves of a round, with the arguments and rules of RelaySum::begin() and RelaySum::end().
  void begin(exchange::VectorOf<const T> source);
  void end(const exchange::VectorOf<T>& destination, const exchange::VectorOf<const T>& reference);

  /// Collective. A round that does not average: v_i += sum_j hat_ji. Throws as end() does if the values overlap.
  void add_relayed(const exchange::VectorOf<T>& value);

 private:
  using Inputs = std::vector<mix::Input<T>>;
  struct Lane {
    int id;
    const topology::Graph* tree;
    int64_t length, parameters;                       // elements, with and without running statistics
    std::optional<low_precision::Encoding> encoding;  // unless there is a codec_
    int channel;
    int sent, received, counts;  // state handles
    Buffer<T> origin;            // may be empty
    std::map<topology::Edge, Buffer<uint32_t>> messages;
  };
  struct Tile {  // consecutive elements of a lane
    Lane& lane;
    int64_t begin, length, parameters;
    std::optional<low_precision::Encoding> encoding{};
    int64_t word = 0;  // its offset in a message
  };
  struct Result {  // a weighted sum of whole lanes
    const Lane& lane;
    Inputs inputs;
    T* out;
  };

  void add_lane(const codec::Choice& choice, int64_t count, int64_t parameters, const T* origin);
  /// Worker i's estimate of what it has `sent` to its neighbour j, or `received` from it.
  T* hat(int direction, int i, int j) { return exchange_.state().template edge<T>(direction, i, j).data(); }
  Tile tile_at(Lane& lane, int64_t begin) const;
  const Inputs& advanced(const Inputs& inputs, int64_t elements);
  void form_change(const Tile& tile, topology::Edge edge);
  void encode_change(const Tile& tile, topology::Edge edge, uint32_t* words);
  void add_decoded(const Tile& tile, const uint32_t* words, T* estimate);
  void encode_remote_edges(const Tile& tile);
  void encode_local_edges(const Tile& tile);
  void update_received(const Tile& tile);
  void finish_round(const std::vector<Result>& results);
  std::vector<int64_t> totals(const Lane& lane);
  void advance_counts(const Lane& lane);
  Inputs value_and_received(const Lane& lane, int worker, T weight);

  exchange::Exchange& exchange_;
  exchange::Outputs<T> outputs_;          // [local worker]
  const int stride_;                      // the number of lanes
  std::optional<codec::Codec<T>> codec_;  // for other codecs than bf16, int8 and int4
  std::deque<Lane> lanes_;
  Buffer<T> change_, decoded_;          // one tile each
  Inputs terms_, advanced_;             // members, so that a tile need not allocate
  exchange::VectorOf<const T> source_;  // of the current round
  int64_t round_ = 0;
};

/// begin() and end() in bf16, int8 or int4, for all workers in one process.
template <class T>
class EncodedRelaySumReference {
 public:
  using Vectors = std::vector<std::vector<T>>;

  /// Elements after encoding.rounded() are running statistics. `origin` may be empty.
  EncodedRelaySumReference(const topology::Topology& topology, const low_precision::Encoding& encoding,
                           std::vector<T> origin = {});
  /// As RelaySumReference::step().
  void step(Vectors value, Vectors reference, Vectors& average);

 private:
  struct Estimate {
    std::vector<T> hat;  // a whole vector, of which the lane uses its elements
    int64_t count = 0;
  };
  void relay(int lane, const Vectors& value);

  topology::Topology topology_;
  low_precision::Encoding encoding_;
  std::vector<T> origin_;
  std::vector<std::map<topology::Edge, Estimate>> estimates_;  // [lane]
};

}  // namespace skewbench::relaysum
