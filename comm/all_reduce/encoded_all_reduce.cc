#include "comm/all_reduce/encoded_all_reduce.h"

#include <algorithm>
#include <utility>

#include "comm/all_reduce/method.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/device/queue.h"

namespace skewbench::all_reduce {

using low_precision::Encoding;

Encoding with_slices(const Encoding& encoding, int workers) {
  REQUIRE(encoding.count() > 0, "an all-reduce needs at least one element, not {}", encoding.count());
  return {encoding.type(), encoding.count(), encoding.rounded(), slice_length(workers, encoding.count())};
}

template <class T>
EncodedAllReduce<T>::EncodedAllReduce(exchange::Transport& transport, const exchange::Placement& placement,
                                      exchange::Meter& meter, const Encoding& encoding)
    : transport_(transport), placement_(placement), meter_(meter),
      encoding_(with_slices(encoding, placement.workers())),
      messages_(transport.memory(), placement.local() * encoding_.words()), arrived_(transport.memory()),
      gathered_(transport.memory()), result_(transport.memory(), encoding.count()) {
  for (int i = 0; i < placement.workers(); ++i) {
    all_workers_.push_back(i);
    max_slice_bytes_ = std::max(max_slice_bytes_, worker_slices(i, i + 1).bytes());
  }
}

template <class T>
auto EncodedAllReduce<T>::worker_slices(int first, int last) const -> Slices {
  const int64_t begin = slice_begin(first, placement_.workers(), encoding_.count());
  const int64_t end = slice_begin(last, placement_.workers(), encoding_.count());
  return {encoding_.part(begin, end), begin, encoding_.words_before(begin)};
}

template <class T>
auto EncodedAllReduce<T>::rank_slices(int rank) const -> Slices {
  return worker_slices(placement_.first_of(rank), placement_.first_of(rank + 1));
}

template <class T>
void EncodedAllReduce<T>::encode(const Encoding& encoding, const T* x, uint32_t* words) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::encode);
  device::run(transport_.memory(), low_precision::BasicEncode<T>{encoding, x, words});
}

/// Lists the messages that give each rank its slices of every member's vector. Receives ascend by sender.
template <class T>
void EncodedAllReduce<T>::list_scattered(const std::vector<int>& members) {
  const std::span local(std::ranges::lower_bound(members, placement_.first()),
                        std::ranges::lower_bound(members, placement_.last()));
  for (int rank = 0; rank < placement_.ranks(); ++rank) {
    const Slices peer_slice = rank_slices(rank);
    if (rank == placement_.rank() || peer_slice.bytes() == 0) continue;
    for (const int i : local)
      round_.sends.push_back({rank, message(i) + peer_slice.word, peer_slice.bytes(), {i, placement_.first_of(rank)}});
  }
  const int64_t words = rank_slices(placement_.rank()).encoding.words();
  if (words == 0) return;
  uint32_t* arrival = arrived_.at_least(words * (std::ssize(members) - std::ssize(local)));
  for (const int i : members) {
    if (placement_.hosts(i)) continue;
    const int rank = placement_.rank_of(i);
    uint32_t* const data = transport_.reads_in_place(rank, 4 * words) ? nullptr : arrival;
    round_.receives.push_back({rank, data, 4 * words, {i, placement_.first()}});
    arrival += words;
  }
}

/// Leaves this rank's slices of the sum in result_.
template <class T>
void EncodedAllReduce<T>::reduce_scatter(const std::vector<int>& members, const std::vector<double>& weight,
                                         const exchange::VectorOf<const T>& source) {
  for (const int i : members)
    if (placement_.hosts(i)) encode(encoding_, source(i), message(i));
  list_scattered(members);
  round_.begin();
  if (const Slices own = rank_slices(placement_.rank()); own.bytes() > 0) {
    const exchange::PhaseTimer timer(meter_, exchange::Phase::decode);
    std::vector<low_precision::WeightedMessage<T>> slices;
    std::size_t remote = 0;
    for (std::size_t k = 0; k < members.size(); ++k) {
      const void* words =
          placement_.hosts(members[k]) ? message(members[k]) + own.word : round_.receives[remote++].data;
      slices.push_back({static_cast<const uint32_t*>(words), static_cast<T>(weight[k])});
    }
    device::run(transport_.memory(),
                low_precision::BasicDecodeSum<T>{own.encoding, slices, nullptr, result_.data() + own.begin});
  }
  round_.end();
}

/// Completes result_. A rank decodes its own slices too, so that all have the same values.
template <class T>
void EncodedAllReduce<T>::all_gather() {
  uint32_t* const words = gathered_.at_least(encoding_.words());
  const Slices own = rank_slices(placement_.rank());
  encode(own.encoding, result_.data() + own.begin, words + own.word);
  for (int rank = 0; rank < placement_.ranks(); ++rank) {
    if (rank == placement_.rank()) continue;
    const Slices peer_slice = rank_slices(rank);
    const int here = placement_.first(), there = placement_.first_of(rank);
    if (own.bytes() > 0) round_.sends.push_back({rank, words + own.word, own.bytes(), {here, there}});
    if (peer_slice.bytes() > 0)
      round_.receives.push_back({rank, words + peer_slice.word, peer_slice.bytes(), {there, here}});
  }
  round_.transfer();
  const exchange::PhaseTimer timer(meter_, exchange::Phase::decode);
  const low_precision::WeightedMessage<T> whole{words, 1};
  device::run(transport_.memory(), low_precision::BasicDecodeSum<T>{encoding_, {&whole, 1}, nullptr, result_.data()});
}

template <class T>
const T* EncodedAllReduce<T>::combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  meter_.clock.announce_times();
  reduce_scatter(all_workers_, weight, source);
  all_gather();
  const int workers = placement_.workers();
  for (int i = placement_.first(); i < placement_.last(); ++i) {
    const int64_t own = worker_slices(i, i + 1).bytes();
    meter_.ledger.to_all(i).payload += 4 * encoding_.words() - own + (workers - 1) * own;
  }
  meter_.clock.run_collective(topology::Collective::encoded_mean, static_cast<double>(workers * max_slice_bytes_));
  return result_.data();
}

template <class T>
const T* EncodedAllReduce<T>::combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                                            const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  const Encoding download(encoding_.type(), encoding_.count(), encoding_.rounded());
  meter_.clock.announce_times();
  reduce_scatter(members, weight, source);
  all_gather();
  const int64_t up = 4 * encoding_.words(), down = 4 * download.words();
  for (const int i : members)
    if (placement_.hosts(i)) meter_.ledger.to_all(i).payload += up + down;
  meter_.clock.run_mean_among(members, static_cast<double>(up), static_cast<double>(down));
  return result_.data();
}

template class EncodedAllReduce<float>;
template class EncodedAllReduce<double>;

}  // namespace skewbench::all_reduce
