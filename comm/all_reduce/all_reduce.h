// All-reduce with a fixed summation order: every worker gets the weighted sum of all workers' vectors.
//
// Each worker owns a slice of the coordinates and receives that slice from all others. It sums by ascending worker id, in the scalar type
// with fused multiply-adds (kernels/mix), and sends the result to all. Each worker sends 2 (n-1)/n of a vector, as in a ring all-reduce.
// MPI_Allreduce is not used because its result depends on the number of ranks.
#pragma once

#include <vector>

#include "comm/exchange/meter.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/transport.h"
#include "comm/exchange/worker_vectors.h"
#include "kernels/device/memory.h"

namespace skewbench::all_reduce {

template <class T>
class AllReduce {
 public:
  /// Reduces the first `count` elements of vectors in the transport's memory. The references must outlive this object. The transport is
  /// available to other users between calls.
  AllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter, int64_t count);

  /// Collective. Returns sum_i weight[i] * source(i) over all n workers. The workers of a rank share one result, which is in the
  /// transport's memory and valid until the next call.
  const T* combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source);

 private:
  int64_t slice_begin(int worker) const;
  void count_payload();
  void transfer(const std::vector<exchange::Message>& sends, std::vector<exchange::Message>& receives);
  void scatter(const exchange::VectorOf<const T>& source);
  void gather();

  exchange::Transport& transport_;
  const exchange::Placement& placement_;
  exchange::Meter& meter_;
  int64_t count_;
  std::vector<exchange::Message> received_;  // this rank's slices of the remote workers' vectors, ascending
  Buffer<T> buffer_;                         // holds those that cannot be read in place
  Buffer<T> result_;                         // [count]
};

/// The same sum for all workers in one process.
template <class T>
std::vector<T> all_reduce_ref(const std::vector<double>& weight, const std::vector<std::vector<T>>& x);

}  // namespace skewbench::all_reduce
