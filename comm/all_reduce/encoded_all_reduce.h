// All-reduce in bf16 or int8, as a reduce-scatter and an all-gather of encoded slices:
//
//   result = Q(sum_i weight_i Q(x_i))      by ascending worker id; Q rounds (kernels/quantize/low_precision.h)
//
// Each worker owns a slice. It receives that slice from all others, sums it in full precision, and sends the rounded
// sum to all. So a value is rounded twice for any number of workers, whereas a ring or a tree would round at every hop.
//
// Groups of consecutive workers can first add their vectors in full precision. Each member sums some of the slices:
//
//   result = Q(sum over the groups of Q(sum over the members i of weight_i x_i))
//
// If a group is the workers of a host, that host sends one encoded vector instead of one per worker.
// Groups, slices and scale blocks depend only on the workers, so the result is bit-identical on any number of ranks.
#pragma once

#include <optional>
#include <vector>

#include "comm/all_reduce/encoded_plan.h"
#include "comm/all_reduce/rank_round.h"
#include "comm/all_reduce/result_vector.h"
#include "comm/exchange/meter.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/transport.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::all_reduce {

template <class T>
class EncodedAllReduce {
 public:
  /// Reduces the first encoding.count() elements of vectors in the transport's memory.
  /// The references must outlive this object. `hosts` replaces Communicator::hosts().
  EncodedAllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter,
                   const low_precision::Encoding& encoding, int64_t group_size = 1, const std::vector<int>& hosts = {});

  /// Collective. As AllReduce::combine(). The simulated time is that of the direct route with the longest slice.
  const T* combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source);

  /// Collective. As AllReduce::combine_among(). It rounds as combine() does. Throws if there are groups.
  /// Payload and simulated time count an upload and a download per member. The download has no slices.
  const T* combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                         const exchange::VectorOf<const T>& source);

 private:
  Interval ranks_of(Interval workers) const;
  uint32_t* message(int group, Interval slices);
  void send(int rank, const void* data, int64_t bytes, int worker);
  void receive(int rank, void* data, int64_t bytes);
  void encode(Interval slices, const T* vector, uint32_t* words);

  void list_addends(const exchange::VectorOf<const T>& source);
  void encode_group_sums(const std::vector<double>& weight, const exchange::VectorOf<const T>& source);
  void encode_vectors(const std::vector<int>& workers, const exchange::VectorOf<const T>& source);

  void send_to_owners(int group);
  const uint32_t* receive_own_slices(int group, uint32_t* buffer);
  void reduce_scatter(const std::vector<int>& groups, const std::vector<double>& weight);

  void pass_slices(int owner, int from, int to);
  void spread_slices();
  void all_gather();
  void advance_clock();

  exchange::Transport& transport_;
  const exchange::Placement& placement_;
  exchange::Meter& meter_;
  const EncodedPlan plan_;
  const Interval own_, own_groups_;  // this rank's workers, and the groups that have any of them
  std::vector<int> all_groups_, local_workers_;
  std::vector<std::vector<int>> hosts_;  // the ranks of each
  std::optional<double> grouped_seconds_;
  RankRound round_{transport_, meter_};
  Buffer<std::byte> addends_;  // slices of the vectors of a group's remote members, unless read in place
  Buffer<uint32_t> messages_;  // [local group][word]
  Buffer<uint32_t> arrived_;   // this rank's slices of remote messages, unless read in place
  Buffer<uint32_t> gathered_;  // the encoded result
  ResultVector<T> result_;
};

/// EncodedAllReduce::combine() for all workers in one process.
template <class T>
std::vector<T> encoded_all_reduce_ref(const low_precision::Encoding& encoding, const std::vector<double>& weight,
                                      std::vector<std::vector<T>> x, int64_t group_size = 1);
/// The same for vectors that are already cut into the slices of `sliced`, or for one block of them.
template <class T>
std::vector<T> rounded_sum_ref(const low_precision::Encoding& sliced, const std::vector<double>& weight,
                               std::vector<std::vector<T>> x, int64_t group_size);

}  // namespace skewbench::all_reduce
