// All-reduce in bf16 or int8, as a reduce-scatter and an all-gather of encoded slices:
//
//   result = Q(sum_i weight_i Q(x_i))      by ascending worker id; Q rounds (kernels/quantize/low_precision.h)
//
// Each worker owns a slice. It receives that slice from all others, sums it in full precision, and sends the rounded
// sum to all. So a value is rounded twice for any number of workers, whereas a ring or a tree would round at every hop.
// Slices and their scale blocks depend only on the workers, so the result is bit-identical on any number of ranks.
#pragma once

#include <vector>

#include "comm/all_reduce/rank_round.h"
#include "comm/exchange/meter.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/transport.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::all_reduce {

/// Returns the format with a slice for each worker, as in slice_begin().
low_precision::Encoding with_slices(const low_precision::Encoding& encoding, int workers);

template <class T>
class EncodedAllReduce {
 public:
  /// Reduces the first encoding.count() elements of vectors in the transport's memory.
  /// The references must outlive this object.
  EncodedAllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter,
                   const low_precision::Encoding& encoding);

  /// Collective. As AllReduce::combine(). The simulated time is that of the direct route with the longest slice.
  const T* combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source);

  /// Collective. As AllReduce::combine_among(). It rounds as combine() does.
  /// Payload and simulated time count an upload and a download per member. The download has no slices.
  const T* combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                         const exchange::VectorOf<const T>& source);

 private:
  struct Slices {  // the slices of consecutive workers
    low_precision::Encoding encoding;
    int64_t begin, word;  // offsets in the vector and in its message
    int64_t bytes() const { return 4 * encoding.words(); }
  };
  Slices worker_slices(int first, int last) const;
  Slices rank_slices(int rank) const;
  uint32_t* message(int worker) { return messages_.data() + (worker - placement_.first()) * encoding_.words(); }

  void encode(const low_precision::Encoding& encoding, const T* x, uint32_t* words);
  void list_scattered(const std::vector<int>& members);
  void reduce_scatter(const std::vector<int>& members, const std::vector<double>& weight,
                      const exchange::VectorOf<const T>& source);
  void all_gather();

  exchange::Transport& transport_;
  const exchange::Placement& placement_;
  exchange::Meter& meter_;
  const low_precision::Encoding encoding_;
  std::vector<int> all_workers_;
  int64_t max_slice_bytes_ = 0;  // bytes
  RankRound round_{transport_, meter_};
  Buffer<uint32_t> messages_;  // [local worker][word]
  Buffer<uint32_t> arrived_;   // this rank's slices of remote messages, unless read in place
  Buffer<uint32_t> gathered_;  // the encoded result
  Buffer<T> result_;
};

/// EncodedAllReduce::combine() for all workers in one process.
template <class T>
std::vector<T> encoded_all_reduce_ref(const low_precision::Encoding& encoding, const std::vector<double>& weight,
                                      std::vector<std::vector<T>> x);

}  // namespace skewbench::all_reduce
