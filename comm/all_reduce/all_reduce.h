// All-reduce with a fixed summation order: every worker gets the weighted sum of all workers' vectors.
//
// The sum runs by ascending worker id, in the scalar type with fused multiply-adds (kernels/mix), so it is
// bit-identical on any number of ranks. The payload is 2 (n-1)/n of a vector per worker, as in a ring all-reduce.
// method.h lists the algorithms. Method::library is opt-in and leaves the order to MPI or NCCL.
#pragma once

#include <optional>
#include <vector>

#include "comm/all_reduce/method.h"
#include "comm/all_reduce/rank_groups.h"
#include "comm/all_reduce/rank_round.h"
#include "comm/all_reduce/result_vector.h"
#include "comm/exchange/meter.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/transport.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/device/memory.h"
#include "kernels/mix/mix.h"

namespace skewbench::all_reduce {

template <class T>
class AllReduce {
 public:
  /// Reduces the first `count` elements of vectors in the transport's memory.
  /// The references must outlive this object. The transport is available to other users between calls.
  /// Without a `method`, the first combine() calls choose_method().
  AllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter, int64_t count,
            std::optional<Method> method = {});

  /// Collective. Returns sum_i weight[i] * source(i) over all n workers.
  /// The workers of a rank share one result, which is in the transport's memory and valid until the next call.
  /// It may be a source of that call, which costs a copy.
  const T* combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source,
                   exchange::WaitMode wait_mode = exchange::WaitMode::now);

  /// Collective. Reduces over `members`, which must be sorted and non-empty; weight[k] belongs to members[k].
  /// All ranks get the result by the direct route. Payload and simulated time are those of a parameter server:
  /// each member sends one vector and receives one.
  const T* combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                         const exchange::VectorOf<const T>& source);

 private:
  using Inputs = std::vector<mix::Input<T>>;

  void sum_in_fixed_order(const RankGroups& groups, const std::vector<int>& members, const std::vector<double>& weight,
                          const exchange::VectorOf<const T>& source);
  Inputs scatter_in_group(const RankGroups& groups, const std::vector<int>& members, const std::vector<double>& weight,
                          const exchange::VectorOf<const T>& source);
  void pass_running_sum(const RankGroups& groups, const Inputs& slices);
  void add_chunk(const RankGroups& groups, const Inputs& slices, Range chunk);
  void gather_between_groups(const RankGroups& groups);
  void gather_in_group(const RankGroups& groups);
  void sum_by_library(const std::vector<double>& weight, const exchange::VectorOf<const T>& source);

  void sum_into_result(const Inputs& inputs, Range range);
  void count_payload();
  void send_result(int rank, Range range);
  void receive_result(int rank, Range range);

  exchange::Transport& transport_;
  const exchange::Placement& placement_;
  exchange::Meter& meter_;
  int64_t count_;
  std::optional<Method> method_;
  std::vector<int> all_workers_;
  RankRound round_{transport_, meter_};
  Buffer<std::byte> buffer_;  // this rank's slices of other ranks' vectors, unless read in place
  ResultVector<T> result_;    // [count]
};

/// The same sum for all workers in one process.
template <class T>
std::vector<T> all_reduce_ref(const std::vector<double>& weight, const std::vector<std::vector<T>>& x);

}  // namespace skewbench::all_reduce
