// Which worker handles which part of an encoded all-reduce (encoded_all_reduce.h), and what that costs.
// Nothing here communicates.
#pragma once

#include <algorithm>
#include <string>
#include <vector>

#include "comm/exchange/placement.h"
#include "comm/topology/network.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::all_reduce {

/// Returns the format with a slice for each worker, as in slice_begin().
low_precision::Encoding with_slices(const low_precision::Encoding& encoding, int workers);

/// The workers [first, last), or the slices that they own.
struct Interval {
  int first, last;

  bool operator==(const Interval&) const = default;
  int size() const { return last - first; }
  Interval within(Interval other) const {
    return {std::clamp(first, other.first, other.last), std::clamp(last, other.first, other.last)};
  }
};

inline Interval workers_on(const exchange::Placement& placement, int rank) {
  return {placement.first_of(rank), placement.first_of(rank + 1)};
}

class EncodedPlan {
 public:
  /// Groups have `group_size` consecutive workers, except that the last may have fewer.
  /// An element has `element_bytes` before it is encoded. Throws if there are no elements.
  EncodedPlan(const low_precision::Encoding& encoding, int workers, int64_t group_size, int64_t element_bytes);

  int group_size() const { return group_size_; }
  int groups() const { return group_of(workers_ - 1) + 1; }
  int group_of(int worker) const { return worker / group_size_; }
  Interval members(int group) const { return {group * group_size_, std::min((group + 1) * group_size_, workers_)}; }
  Interval all() const { return {0, workers_}; }
  /// Returns the slices of a group's sum that its members among `workers` compute and encode.
  Interval summed_by(Interval workers, int group) const;

  low_precision::Encoding encoding(Interval slices) const {
    return encoding_.part(elements_[slices.first], elements_[slices.last]);
  }
  int64_t first_element(Interval slices) const { return elements_[slices.first]; }
  int64_t first_word(Interval slices) const { return words_[slices.first]; }
  int64_t elements(Interval slices) const { return elements_[slices.last] - elements_[slices.first]; }
  int64_t words(Interval slices) const { return words_[slices.last] - words_[slices.first]; }
  int64_t max_slice_bytes() const { return max_slice_bytes_; }  ///< encoded

  /// Returns the bytes that a worker sends to other workers in one all-reduce.
  int64_t payload(int worker) const;
  /// Returns the simulated time of the three rounds of an all-reduce in groups. Every slice counts as the longest.
  double grouped_seconds(const topology::Network& network) const;
  /// Returns the most bytes that a host sends to others in one all-reduce. `hosts` is as from Communicator::hosts().
  int64_t busiest_host_bytes(const exchange::Placement& placement, const std::vector<int>& hosts) const;

 private:
  int64_t scattered_bytes(Interval from, Interval to) const;

  low_precision::Encoding encoding_;
  int workers_, group_size_;
  int64_t element_bytes_, max_slice_bytes_ = 0;
  std::vector<int64_t> elements_, words_;  // [slice]: its offset in the vector and in the message; then their lengths
};

/// Returns the ranks of each host, ascending. `hosts` is as from Communicator::hosts().
std::vector<std::vector<int>> ranks_of_each_host(const std::vector<int>& hosts);

/// Returns a warning if the busiest host sends more than it would without a codec, otherwise "".
/// It names the group size that fits the hosts, as the value that follows `option`.
std::string host_traffic_warning(const low_precision::Encoding& encoding, int64_t group_size, int64_t element_bytes,
                                 const exchange::Placement& placement, const std::vector<int>& hosts, bool on_device,
                                 const std::string& option);

}  // namespace skewbench::all_reduce
