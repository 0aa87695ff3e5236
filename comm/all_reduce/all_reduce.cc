#include "comm/all_reduce/all_reduce.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "comm/exchange/phase_timer.h"
#include "kernels/base/error.h"
#include "kernels/base/integers.h"

namespace skewbench::all_reduce {

template <class T>
AllReduce<T>::AllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter,
                        int64_t count, std::optional<Method> method)
    : transport_(transport), placement_(placement), meter_(meter), count_(count), method_(method),
      buffer_(transport.memory()), result_(transport.memory()) {
  REQUIRE(count > 0, "an all-reduce needs at least one element, not {}", count);
  result_.at_least(count);
  everyone_.resize(static_cast<std::size_t>(placement.workers()));
  std::iota(everyone_.begin(), everyone_.end(), 0);
}

/// The payload of every method is that of slices: a worker sends each other worker that one's slice of its vector,
/// and its own slice of the result.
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

/// Sends each rank its slice of every local vector, without packing, and receives this rank's slice
/// of every remote vector.
template <class T>
void AllReduce<T>::scatter(const std::vector<int>& members, const exchange::VectorOf<const T>& source) {
  const int64_t own = slice_begin(placement_.last()) - slice_begin(placement_.first()), size = sizeof(T);
  std::vector<exchange::Message> sends;
  int64_t to_receive = 0;
  received_.clear();
  const auto members_on = [&](int rank) {
    return std::span(std::ranges::lower_bound(members, placement_.first_of(rank)),
                     std::ranges::lower_bound(members, placement_.first_of(rank + 1)));
  };
  for (int rank = 0; rank < placement_.ranks(); ++rank) {
    if (rank == placement_.rank()) continue;
    const int first = placement_.first_of(rank), last = placement_.first_of(rank + 1);
    const int64_t begin = slice_begin(first), theirs = slice_begin(last) - begin;
    for (const int i : members_on(placement_.rank()))
      if (theirs > 0) sends.push_back({rank, const_cast<T*>(source(i)) + begin, theirs * size, {i, first}});
    for (const int i : members_on(rank))
      if (own > 0) received_.push_back({rank, nullptr, own * size, {i, placement_.first()}});
    if (!transport_.reads_in_place(rank, own * size)) to_receive += own * std::ssize(members_on(rank));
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
void AllReduce<T>::sum_into_result(const Inputs& inputs, int64_t begin, int64_t length) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::mix);
  mix::mix<T>(transport_.memory(), inputs, length, result_.data() + begin, 1);
}

template <class T>
void AllReduce<T>::sum_slices(const std::vector<int>& members, const std::vector<double>& weight,
                              const exchange::VectorOf<const T>& source) {
  if (placement_.ranks() > 1) scatter(members, source);
  const int64_t begin = slice_begin(placement_.first()), own = slice_begin(placement_.last()) - begin;
  if (own > 0) {
    Inputs inputs;
    std::size_t remote = 0;
    for (const int i : members) {
      const T* data = placement_.hosts(i) ? source(i) + begin : static_cast<const T*>(received_[remote++].data);
      inputs.push_back({data, 1, static_cast<T>(weight[inputs.size()])});
    }
    sum_into_result(inputs, begin, own);
  }
  if (placement_.ranks() == 1) return;
  transport_.await_release();  // the sources may change after this
  gather();
}

template <class T>
auto AllReduce<T>::local_inputs(const std::vector<double>& weight, const exchange::VectorOf<const T>& source) const
    -> Inputs {
  Inputs inputs;
  for (int i = placement_.first(); i < placement_.last(); ++i)
    inputs.push_back({source(i), 1, static_cast<T>(weight[static_cast<std::size_t>(i)])});
  return inputs;
}

/// Adds a piece of the local vectors to that piece of result_, which holds the sum of the ranks before this one.
template <class T>
void AllReduce<T>::add_to_running_sum(const Inputs& local, int64_t begin, int64_t length) {
  Inputs inputs;
  // Exact, so the chain of roundings just goes on.
  if (placement_.rank() > 0) inputs.push_back({result_.data() + begin, 1, T(1)});
  for (const mix::Input<T>& input : local) inputs.push_back({input.data + begin, 1, input.weight});
  sum_into_result(inputs, begin, length);
}

/// Hop h leads from rank h mod R to the next rank. On its first R - 1 hops a piece collects the sum,
/// and on R - 1 more it spreads the result. Piece k makes hop h in round k + h, so all links work at once.
template <class T>
void AllReduce<T>::pass_running_sum(const Inputs& local) {
  const int ranks = placement_.ranks(), rank = placement_.rank(), hops = 2 * (ranks - 1);
  const int next = (rank + 1) % ranks, previous = (rank + ranks - 1) % ranks;
  const topology::Edge edge_out{placement_.last() - 1, placement_.first_of(next)};
  const topology::Edge edge_in{placement_.first_of(previous + 1) - 1, placement_.first()};
  const int64_t piece = method_->piece, pieces = ceil_div(count_, piece);
  const auto exists = [&](int64_t k) { return k >= 0 && k < pieces; };
  const auto length = [&](int64_t k) { return std::min(piece, count_ - k * piece); };
  const auto messages = [&](int64_t round, int sender, int peer, topology::Edge edge) {
    std::vector<exchange::Message> list;
    for (int hop = sender; hop < hops; hop += ranks) {
      const int64_t k = round - hop;
      if (exists(k))
        list.push_back({peer, result_.data() + k * piece, length(k) * static_cast<int64_t>(sizeof(T)), edge});
    }
    return list;
  };
  const int64_t rounds = pieces + std::max(hops - 1, 0);
  for (int64_t round = 0; round < rounds; ++round) {
    if (const int64_t k = round - rank; exists(k)) add_to_running_sum(local, k * piece, length(k));
    const std::vector<exchange::Message> sends = messages(round, rank, next, edge_out);
    std::vector<exchange::Message> receives = messages(round, previous, previous, edge_in);
    transfer(sends, receives);
    transport_.await_release();
  }
}

/// The library does not tell what it sends. The wire bytes are the one vector that it is given, which is a lower bound.
template <class T>
void AllReduce<T>::sum_by_library(const Inputs& local) {
  sum_into_result(local, 0, count_);
  if (placement_.ranks() == 1) return;
  transport_.sum_over_ranks(result_.data(), count_, scalar_type<T>());
  meter_.ledger.to_all(placement_.first()).wire += count_ * static_cast<int64_t>(sizeof(T));
}

template <class T>
const T* AllReduce<T>::combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source,
                               exchange::Waiting waiting) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  if (!method_)  // not in the constructor, whose callers may fail on some ranks only
    method_ = choose_method(placement_, hosts_of_ranks(transport_.communicator()), count_, sizeof(T),
                            transport_.memory().on_device());
  switch (method_->kind) {
    case Method::slices:
      sum_slices(everyone_, weight, source);
      break;
    case Method::running_sum:
      pass_running_sum(local_inputs(weight, source));
      break;
    case Method::library:
      sum_by_library(local_inputs(weight, source));
      break;
  }
  count_payload();
  meter_.clock.run_collective(transport_.communicator(), topology::Collective::mean,
                              static_cast<double>(count_) * sizeof(T), waiting);
  return result_.data();
}

template <class T>
const T* AllReduce<T>::combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                                     const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  sum_slices(members, weight, source);
  const int64_t bytes = count_ * static_cast<int64_t>(sizeof(T));
  for (const int i : members)
    if (placement_.hosts(i)) meter_.ledger.to_all(i).payload += 2 * bytes;
  meter_.clock.run_mean_among(transport_.communicator(), members, static_cast<double>(bytes));
  return result_.data();
}

template class AllReduce<float>;
template class AllReduce<double>;

}  // namespace skewbench::all_reduce
