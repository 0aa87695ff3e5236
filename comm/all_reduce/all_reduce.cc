#include "comm/all_reduce/all_reduce.h"

#include <algorithm>
#include <numeric>
#include <span>

#include "base/error.h"
#include "base/integers.h"
#include "comm/exchange/phase_timer.h"

namespace skewbench::all_reduce {
namespace {

/// A sum that reads no more takes less time than its timer, and counts as part of the exchange.
constexpr int64_t kMaxUntimedSumBytes = 1024;

template <class T>
void timed_sum(const RankRound& round, std::span<const mix::Input<T>> inputs, int64_t count, T* sum) {
  std::optional<exchange::PhaseTimer> timer;
  if (std::ssize(inputs) * count * int64_t{sizeof(T)} > kMaxUntimedSumBytes)
    timer.emplace(round.meter, exchange::Phase::mix);
  mix::mix<T>(round.transport.memory(), inputs, count, sum, 1);
}

/// A long vector that has to be copied takes two rounds, which halves the receive buffer and the additions.
bool should_swap(const exchange::Transport& transport, const exchange::Placement& placement, int64_t bytes) {
  constexpr int64_t kMaxCopiedBytes = 64 << 10;
  if (placement.workers() != 2 || placement.ranks() != 2) return false;
  return bytes <= kMaxCopiedBytes || transport.reads_in_place(1 - placement.rank(), bytes);
}

/// For two ranks with a worker each. They swap their vectors and both form the whole sum,
/// which sends the bytes of the direct route in one round instead of two.
template <class T>
void swap_and_sum(RankRound& round, Buffer<std::byte>& buffer, int own, const std::vector<double>& weight, const T* x,
                  int64_t count, T* sum) {
  const int other = 1 - own;
  const int64_t bytes = count * int64_t{sizeof(T)};
  round.sends.push_back({other, const_cast<T*>(x), bytes, {own, other}});
  round.receives.push_back({other, nullptr, bytes, {other, own}});
  round.assign_buffers(buffer);
  round.begin();
  const T* const received = static_cast<const T*>(round.receives.front().data);
  const mix::Input<T> inputs[] = {{own == 0 ? x : received, 1, static_cast<T>(weight[0])},
                                  {own == 0 ? received : x, 1, static_cast<T>(weight[1])}};
  timed_sum<T>(round, inputs, count, sum);
  round.end();
}

}  // namespace

template <class T>
AllReduce<T>::AllReduce(exchange::Transport& transport, const exchange::Placement& placement, exchange::Meter& meter,
                        int64_t count, std::optional<Method> method)
    : transport_(transport), placement_(placement), meter_(meter), count_(count), method_(method),
      buffer_(transport.memory()), result_(transport.memory(), std::max<int64_t>(count, 0)) {
  REQUIRE(count > 0, "an all-reduce needs at least one element, not {}", count);
  all_workers_.resize(static_cast<std::size_t>(placement.workers()));
  std::iota(all_workers_.begin(), all_workers_.end(), 0);
}

/// Counts the payload of the direct route, whatever the method. Worker i sends each other worker j
/// slice j of its vector and slice i of the result.
template <class T>
void AllReduce<T>::count_payload() {
  const int64_t others = placement_.workers() - 1;
  for (int i = placement_.first(); i < placement_.last(); ++i) {
    const int64_t own = slice_begin(i + 1, placement_.workers(), count_) - slice_begin(i, placement_.workers(), count_);
    meter_.ledger.to_all(i).payload += (count_ - own + others * own) * static_cast<int64_t>(sizeof(T));
  }
}

template <class T>
void AllReduce<T>::send_result(int rank, Range range) {
  if (range.length == 0) return;
  const int64_t bytes = range.length * int64_t{sizeof(T)};
  round_.sends.push_back({rank, result_.data() + range.begin, bytes, {placement_.first(), placement_.first_of(rank)}});
}

template <class T>
void AllReduce<T>::receive_result(int rank, Range range) {
  if (range.length == 0) return;
  const int64_t bytes = range.length * int64_t{sizeof(T)};
  round_.receives.push_back(
      {rank, result_.data() + range.begin, bytes, {placement_.first_of(rank), placement_.first()}});
}

template <class T>
void AllReduce<T>::sum_into_result(const Inputs& inputs, Range range) {
  if (range.length == 0) return;
  timed_sum<T>(round_, inputs, range.length, result_.data() + range.begin);
}

/// Sends each rank of the group its slice of every local vector, without packing. Returns this rank's slices of the
/// group's vectors, by ascending worker. The caller must call round_.end().
template <class T>
auto AllReduce<T>::scatter_in_group(const RankGroups& groups, const std::vector<int>& members,
                                    const std::vector<double>& weight, const exchange::VectorOf<const T>& source)
    -> Inputs {
  const int64_t size = sizeof(T);
  const Range own = groups.own_slice();
  const auto members_on = [&](int rank) {
    return std::span(std::ranges::lower_bound(members, placement_.first_of(rank)),
                     std::ranges::lower_bound(members, placement_.first_of(rank + 1)));
  };
  for (int rank = groups.first_rank(); rank < groups.last_rank(); ++rank) {
    if (rank == placement_.rank()) continue;
    const Range peer_slice = groups.rank_slice(rank);
    for (const int i : members_on(placement_.rank()))
      if (peer_slice.length > 0)
        round_.sends.push_back({rank,
                                const_cast<T*>(source(i)) + peer_slice.begin,
                                peer_slice.length * size,
                                {i, placement_.first_of(rank)}});
    for (const int i : members_on(rank))
      if (own.length > 0) round_.receives.push_back({rank, nullptr, own.length * size, {i, placement_.first()}});
  }
  // A running sum needs the slices during later rounds, when they can no longer be read in place.
  round_.assign_buffers(buffer_, /*may_read_in_place=*/groups.count() == 1);
  round_.begin();

  Inputs slices;
  if (own.length == 0) return slices;
  std::size_t remote = 0;
  const int first = placement_.first_of(groups.first_rank()), last = placement_.first_of(groups.last_rank());
  for (std::size_t k = 0; k < members.size(); ++k) {
    const int i = members[k];
    if (i < first || i >= last) continue;
    const T* data = placement_.hosts(i) ? source(i) + own.begin : static_cast<const T*>(round_.receives[remote++].data);
    slices.push_back({data, 1, static_cast<T>(weight[k])});
  }
  return slices;
}

/// Adds a chunk of the group's slices to that chunk of result_, which holds the sum of the groups before this one.
template <class T>
void AllReduce<T>::add_chunk(const RankGroups& groups, const Inputs& slices, Range chunk) {
  Inputs inputs;
  // Multiplying by 1 is exact, so this rounds like one sequential sum.
  if (groups.own() > 0) inputs.push_back({result_.data() + chunk.begin, 1, T(1)});
  const int64_t offset = chunk.begin - groups.own_slice().begin;
  for (const mix::Input<T>& slice : slices) inputs.push_back({slice.data + offset, 1, slice.weight});
  sum_into_result(inputs, chunk);
}

/// Pipelines the chunks of this rank's slice through the groups. The last group then has their sums,
/// and sends chunk k to group k. Until its last round, a rank waits only for the previous group,
/// so latencies accumulate once along the groups, not once per chunk.
template <class T>
void AllReduce<T>::pass_running_sum(const RankGroups& groups, const Inputs& slices) {
  const int own = groups.own(), last = groups.count() - 1;
  for (int k = 0; k <= last; ++k) {
    if (own > 0) receive_result(groups.partner_in(own - 1), groups.chunk(k));
    round_.transfer();  // also sends the previous chunk
    add_chunk(groups, slices, groups.chunk(k));
    const int receiver = own < last ? own + 1 : k;
    if (receiver != own) send_result(groups.partner_in(receiver), groups.chunk(k));
  }
  if (own < last) receive_result(groups.partner_in(last), groups.chunk(own));
  round_.transfer();
}

/// Completes this rank's slice of the result from the chunks of all groups.
template <class T>
void AllReduce<T>::gather_between_groups(const RankGroups& groups) {
  for (int group = 0; group < groups.count(); ++group) {
    if (group == groups.own()) continue;
    send_result(groups.partner_in(group), groups.chunk(groups.own()));
    receive_result(groups.partner_in(group), groups.chunk(group));
  }
  round_.transfer();
}

/// Completes the result from the slices of the group's ranks.
template <class T>
void AllReduce<T>::gather_in_group(const RankGroups& groups) {
  for (int rank = groups.first_rank(); rank < groups.last_rank(); ++rank) {
    if (rank == placement_.rank()) continue;
    send_result(rank, groups.own_slice());
    receive_result(rank, groups.rank_slice(rank));
  }
  round_.transfer();
}

/// With several groups, every group must have a member.
template <class T>
void AllReduce<T>::sum_in_fixed_order(const RankGroups& groups, const std::vector<int>& members,
                                      const std::vector<double>& weight, const exchange::VectorOf<const T>& source) {
  const Inputs slices = scatter_in_group(groups, members, weight, source);
  if (groups.count() == 1) sum_into_result(slices, groups.own_slice());
  round_.end();
  if (groups.count() > 1) {
    pass_running_sum(groups, slices);
    gather_between_groups(groups);
  }
  gather_in_group(groups);
}

/// The library does not report its traffic, so the wire bytes are a lower bound: one vector per rank.
template <class T>
void AllReduce<T>::sum_by_library(const std::vector<double>& weight, const exchange::VectorOf<const T>& source) {
  Inputs local;
  for (int i = placement_.first(); i < placement_.last(); ++i)
    local.push_back({source(i), 1, static_cast<T>(weight[static_cast<std::size_t>(i)])});
  sum_into_result(local, {0, count_});
  if (placement_.ranks() == 1) return;
  transport_.sum_over_ranks(result_.data(), count_, scalar_type<T>());
  meter_.ledger.to_all(placement_.first()).wire += count_ * static_cast<int64_t>(sizeof(T));
}

template <class T>
const T* AllReduce<T>::combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source,
                               exchange::WaitMode wait_mode) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  if (!method_)  // not in the constructor, whose callers may fail on some ranks only
    method_ = choose_method(placement_, transport_.communicator().hosts(), count_, sizeof(T),
                            transport_.memory().on_device());
  meter_.clock.announce_times();
  result_.place(placement_, all_workers_, source);
  if (method_->kind == Method::library)
    sum_by_library(weight, source);
  else if (method_->groups.size() == 1 && should_swap(transport_, placement_, count_ * int64_t{sizeof(T)}))
    swap_and_sum(round_, buffer_, placement_.rank(), weight, source(placement_.rank()), count_, result_.data());
  else
    sum_in_fixed_order(RankGroups(method_->groups, placement_, count_), all_workers_, weight, source);
  count_payload();
  meter_.clock.run_collective(topology::Collective::mean, static_cast<double>(count_) * sizeof(T), wait_mode);
  return result_.commit();
}

template <class T>
const T* AllReduce<T>::combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                                     const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  meter_.clock.announce_times();
  result_.place(placement_, members, source);
  sum_in_fixed_order(RankGroups({0}, placement_, count_), members, weight, source);
  const int64_t bytes = count_ * static_cast<int64_t>(sizeof(T));
  for (const int i : members)
    if (placement_.hosts(i)) meter_.ledger.to_all(i).payload += 2 * bytes;
  meter_.clock.run_mean_among(members, static_cast<double>(bytes), static_cast<double>(bytes));
  return result_.commit();
}

template class AllReduce<float>;
template class AllReduce<double>;

}  // namespace skewbench::all_reduce
