#include "comm/all_reduce/all_reduce.h"

#include <algorithm>
#include <utility>

#include "comm/exchange/phase_timer.h"
#include "kernels/base/aligned.h"
#include "kernels/base/error.h"
#include "kernels/mix/mix.h"

namespace skewbench::all_reduce {

template <class T>
AllReduce<T>::AllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter, int64_t count)
    : transport_(transport), placement_(placement), meter_(meter), count_(count), buffer_(transport.memory()), result_(transport.memory()) {
  REQUIRE(count > 0, "an all-reduce needs at least one element, not {}", count);
  result_.at_least(count);
}

/// Slices are whole cache lines, so two owners never write to the same line. The last slices may be empty.
template <class T>
int64_t AllReduce<T>::slice_begin(int worker) const {
  const int64_t n = placement_.workers(), share = round_up((count_ + n - 1) / n, 16);
  return std::min(worker * share, count_);
}

/// A worker sends every other worker that one's slice of its vector, and its own slice of the result.
template <class T>
void AllReduce<T>::count_payload() {
  const int64_t others = placement_.workers() - 1;
  for (int i = placement_.first(); i < placement_.last(); ++i) {
    const int64_t own = slice_begin(i + 1) - slice_begin(i);
    meter_.ledger.to_all(i).payload += (count_ - own + others * own) * static_cast<int64_t>(sizeof(T));
  }
}

/// Counts the wire bytes of `sends`, starts them, and waits for `receives`.
template <class T>
void AllReduce<T>::transfer(const std::vector<exchange::Message>& sends, std::vector<exchange::Message>& receives) {
  for (const exchange::Message& message : sends) meter_.ledger.to_all(message.edge.from).wire += message.bytes;
  transport_.begin(sends, receives);
  transport_.await();
}

/// Sends each rank its slice of every local vector, without packing, and receives this rank's slice of every remote vector.
template <class T>
void AllReduce<T>::scatter(const exchange::VectorOf<const T>& source) {
  const int64_t own = slice_begin(placement_.last()) - slice_begin(placement_.first()), size = sizeof(T);
  std::vector<exchange::Message> sends;
  int64_t to_receive = 0;
  received_.clear();
  for (int rank = 0; rank < placement_.ranks(); ++rank) {
    if (rank == placement_.rank()) continue;
    const int first = placement_.first_of(rank), last = placement_.first_of(rank + 1);
    const int64_t begin = slice_begin(first), theirs = slice_begin(last) - begin;
    for (int i = placement_.first(); i < placement_.last() && theirs > 0; ++i)
      sends.push_back({rank, const_cast<T*>(source(i)) + begin, theirs * size, {i, first}});
    for (int i = first; i < last && own > 0; ++i) received_.push_back({rank, nullptr, own * size, {i, placement_.first()}});
    if (!transport_.reads_in_place(rank, own * size)) to_receive += own * (last - first);
  }
  T* arrival = buffer_.at_least(to_receive);
  for (exchange::Message& message : received_)
    if (!transport_.reads_in_place(message.rank, message.bytes)) message.data = std::exchange(arrival, arrival + own);
  transfer(sends, received_);
}

/// Sends this rank's slice of the result to all other ranks and receives theirs.
template <class T>
void AllReduce<T>::gather() {
  std::vector<exchange::Message> sends, receives;
  const auto slice_of = [&](int rank, int to_or_from) {
    const int64_t begin = slice_begin(placement_.first_of(rank)), end = slice_begin(placement_.first_of(rank + 1));
    return exchange::Message{to_or_from,
                             result_.data() + begin,
                             (end - begin) * static_cast<int64_t>(sizeof(T)),
                             {placement_.first_of(rank), placement_.first_of(to_or_from)}};
  };
  for (int rank = 0; rank < placement_.ranks(); ++rank) {
    if (rank == placement_.rank()) continue;
    const exchange::Message mine = slice_of(placement_.rank(), rank), theirs = slice_of(rank, rank);
    if (mine.bytes > 0) sends.push_back(mine);
    if (theirs.bytes > 0) receives.push_back(theirs);
  }
  transfer(sends, receives);
  transport_.await_release();
}

template <class T>
const T* AllReduce<T>::combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  if (placement_.ranks() > 1) scatter(source);

  const int64_t begin = slice_begin(placement_.first()), own = slice_begin(placement_.last()) - begin;
  std::vector<mix::Input<T>> inputs;
  std::size_t remote = 0;
  for (int i = 0; i < placement_.workers(); ++i) {
    const T* data = placement_.hosts(i) ? source(i) + begin : own > 0 ? static_cast<const T*>(received_[remote++].data) : nullptr;
    inputs.push_back({data, 1, static_cast<T>(weight[static_cast<std::size_t>(i)])});
  }
  if (own > 0) {
    const exchange::PhaseTimer mixing(meter_, exchange::Phase::mix);
    mix::mix<T>(transport_.memory(), inputs, own, result_.data() + begin, 1);
  }
  if (placement_.ranks() > 1) transport_.await_release();  // the sources may change after this

  if (placement_.ranks() > 1) gather();
  count_payload();
  const auto n = static_cast<double>(placement_.workers());
  meter_.clock.run_ring_rounds(transport_.communicator(), 2 * (placement_.workers() - 1), static_cast<double>(count_) * sizeof(T) / n);
  return result_.data();
}

template class AllReduce<float>;
template class AllReduce<double>;

}  // namespace skewbench::all_reduce
