// The result of an all-reduce, which the caller may pass back as a source of the next one.
#pragma once

#include <vector>

#include "comm/exchange/outputs.h"
#include "comm/exchange/placement.h"
#include "comm/exchange/worker_vectors.h"

namespace skewbench::all_reduce {

template <class T>
class ResultVector {
 public:
  ResultVector(Memory memory, int64_t count) : result_(memory, count), outputs_(memory, count) {}

  /// Begins a sum over `members`.
  void place(const exchange::Placement& placement, const std::vector<int>& members,
             const exchange::VectorOf<const T>& source) {
    outputs_.clear();
    outputs_.add(placement.first(), result_.data());
    for (const int i : members)
      if (placement.hosts(i)) outputs_.add_input(source(i));
    outputs_.place();
  }
  T* data() { return outputs_[0]; }  ///< where the sum is formed
  /// Returns the finished sum, whose address is always the same.
  const T* commit() {
    outputs_.commit();
    return result_.data();
  }

 private:
  Buffer<T> result_;
  exchange::Outputs<T> outputs_;
};

}  // namespace skewbench::all_reduce
