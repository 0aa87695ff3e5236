// Which elements a rank sums in an all-reduce, and with which ranks.
//
// The ranks form groups of consecutive ranks. The vector is cut into as many slices as the smallest group has ranks,
// and the j-th rank of every group has slice j. These ranks are partners. Their slice has a chunk for each group.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "comm/all_reduce/method.h"
#include "comm/exchange/placement.h"

namespace skewbench::all_reduce {

/// Consecutive elements of a vector.
struct Range {
  int64_t begin, length;
};

class RankGroups {
 public:
  /// `first_ranks` are as in Method::groups. The vector has `elements`. The placement must outlive this object.
  RankGroups(std::vector<int> first_ranks, const exchange::Placement& placement, int64_t elements)
      : bounds_(std::move(first_ranks)), placement_(placement), elements_(elements), slices_(placement.ranks()) {
    bounds_.push_back(placement.ranks());
    for (int group = 0; group < count(); ++group) {
      slices_ = std::min(slices_, bounds_[group + 1] - bounds_[group]);
      if (bounds_[group] <= placement.rank()) own_ = group;
    }
  }

  int count() const { return static_cast<int>(bounds_.size()) - 1; }
  int own() const { return own_; }                     ///< this rank's group
  int first_rank() const { return bounds_[own_]; }     ///< of this rank's group
  int last_rank() const { return bounds_[own_ + 1]; }  ///< one past its last

  /// Returns the slice of a rank of this group. It is empty if the rank has no partner in the smallest group.
  /// With a single group, a slice's length is proportional to the rank's number of workers.
  Range rank_slice(int rank) const {
    const int slice = rank - first_rank();
    if (slice >= slices_) return {0, 0};
    const int parts = placement_.first_of(slices_);
    const int64_t begin = slice_begin(placement_.first_of(slice), parts, elements_);
    return {begin, slice_begin(placement_.first_of(slice + 1), parts, elements_) - begin};
  }
  Range own_slice() const { return rank_slice(placement_.rank()); }

  /// Returns the chunk of this rank's slice that belongs to a group. It may be empty.
  Range chunk(int group) const {
    const Range slice = own_slice();
    const int64_t begin = slice_begin(group, count(), slice.length);
    return {slice.begin + begin, slice_begin(group + 1, count(), slice.length) - begin};
  }
  /// Returns the rank of a group that has the same slice as this rank, unless that is empty.
  int partner_in(int group) const { return bounds_[group] + placement_.rank() - first_rank(); }

 private:
  std::vector<int> bounds_;  // the first rank of each group, then the number of ranks
  const exchange::Placement& placement_;
  int64_t elements_;
  int slices_, own_ = 0;
};

}  // namespace skewbench::all_reduce
