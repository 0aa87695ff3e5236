#include "comm/all_reduce/encoded_all_reduce.h"

#include <algorithm>
#include <utility>

#include "comm/exchange/phase_timer.h"
#include "kernels/device/queue.h"
#include "kernels/mix/mix.h"

namespace skewbench::all_reduce {

using low_precision::Encoding;

template <class T>
EncodedAllReduce<T>::EncodedAllReduce(exchange::Transport& transport, const exchange::Placement& placement,
                                      exchange::Meter& meter, const Encoding& encoding, int64_t group_size,
                                      const std::vector<int>& hosts)
    : transport_(transport), placement_(placement), meter_(meter),
      plan_(encoding, placement.workers(), group_size, sizeof(T)), own_(workers_on(placement, placement.rank())),
      own_groups_{plan_.group_of(own_.first), plan_.group_of(own_.last - 1) + 1}, hosts_(ranks_of_each_host(hosts)),
      addends_(transport.memory()), messages_(transport.memory(), own_groups_.size() * plan_.words(plan_.all())),
      arrived_(transport.memory()), gathered_(transport.memory(), plan_.words(plan_.all())),
      result_(transport.memory(), encoding.count()) {
  for (int group = 0; group < plan_.groups(); ++group) all_groups_.push_back(group);
  for (int i = own_.first; i < own_.last; ++i) local_workers_.push_back(i);
}

template <class T>
Interval EncodedAllReduce<T>::ranks_of(Interval workers) const {
  return {placement_.rank_of(workers.first), placement_.rank_of(workers.last - 1) + 1};
}

/// Returns where some slices of a local group's encoded sum are.
template <class T>
uint32_t* EncodedAllReduce<T>::message(int group, Interval slices) {
  return messages_.data() + (group - own_groups_.first) * plan_.words(plan_.all()) + plan_.first_word(slices);
}

/// Lists a message to another rank, unless it is empty. So does receive().
template <class T>
void EncodedAllReduce<T>::send(int rank, const void* data, int64_t bytes, int worker) {
  if (bytes == 0 || rank == placement_.rank()) return;
  round_.sends.push_back({rank, const_cast<void*>(data), bytes, {worker, placement_.first_of(rank)}});
}

template <class T>
void EncodedAllReduce<T>::receive(int rank, void* data, int64_t bytes) {
  if (bytes > 0) round_.receives.push_back({rank, data, bytes, {placement_.first_of(rank), own_.first}});
}

/// Encodes some slices of a whole vector.
template <class T>
void EncodedAllReduce<T>::encode(Interval slices, const T* vector, uint32_t* words) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::encode);
  device::run(transport_.memory(),
              low_precision::BasicEncode<T>{plan_.encoding(slices), vector + plan_.first_element(slices), words});
}

/// Lists the messages that give each rank of a group its slices of the members' vectors. Receives ascend by worker.
template <class T>
void EncodedAllReduce<T>::list_addends(const exchange::VectorOf<const T>& source) {
  constexpr int64_t kSize = sizeof(T);
  for (int group = own_groups_.first; group < own_groups_.last; ++group) {
    const Interval members = plan_.members(group), ranks = ranks_of(members);
    for (int i = members.first; i < members.last; ++i) {
      if (!placement_.hosts(i)) {
        receive(placement_.rank_of(i), nullptr, kSize * plan_.elements(plan_.summed_by(own_, group)));
        continue;
      }
      for (int rank = ranks.first; rank < ranks.last; ++rank) {
        const Interval slices = plan_.summed_by(workers_on(placement_, rank), group);
        send(rank, source(i) + plan_.first_element(slices), kSize * plan_.elements(slices), i);
      }
    }
  }
  round_.assign_buffers(addends_);
}

/// Leaves this rank's slices of each local group's sum in its message().
template <class T>
void EncodedAllReduce<T>::encode_group_sums(const std::vector<double>& weight,
                                            const exchange::VectorOf<const T>& source) {
  list_addends(source);
  round_.begin();
  std::size_t remote = 0;
  for (int group = own_groups_.first; group < own_groups_.last; ++group) {
    const exchange::PhaseTimer timer(meter_, exchange::Phase::mix);
    const Interval members = plan_.members(group), slices = plan_.summed_by(own_, group);
    if (plan_.elements(slices) == 0) continue;
    const int64_t begin = plan_.first_element(slices);
    std::vector<mix::Input<T>> addends;
    for (int i = members.first; i < members.last; ++i) {
      const T* const data =
          placement_.hosts(i) ? source(i) + begin : static_cast<const T*>(round_.receives[remote++].data);
      addends.push_back({data, 1, static_cast<T>(weight[i])});
    }
    mix::mix<T>(transport_.memory(), addends, plan_.elements(slices), result_.data() + begin, 1);
    encode(slices, result_.data(), message(group, slices));
  }
  round_.end();
}

/// Without groups, a worker's own vector takes the place of the sum.
template <class T>
void EncodedAllReduce<T>::encode_vectors(const std::vector<int>& workers, const exchange::VectorOf<const T>& source) {
  for (const int i : workers)
    if (placement_.hosts(i)) encode(plan_.all(), source(i), message(i, plan_.all()));
}

/// Lists the messages that take this rank's part of a group's encoded sum to the owners of its slices.
template <class T>
void EncodedAllReduce<T>::send_to_owners(int group) {
  const Interval summed = plan_.summed_by(own_, group);
  if (summed.size() == 0) return;
  const Interval owners = ranks_of(summed);
  const int sender = own_.within(plan_.members(group)).first;
  for (int rank = owners.first; rank < owners.last; ++rank) {
    const Interval slices = summed.within(workers_on(placement_, rank));
    send(rank, message(group, slices), 4 * plan_.words(slices), sender);
  }
}

/// Lists the messages that bring this rank's slices of a group's encoded sum. Returns where those will be: in a local
/// message, in `buffer`, or null if the last message of the list is read in place.
template <class T>
const uint32_t* EncodedAllReduce<T>::receive_own_slices(int group, uint32_t* buffer) {
  const Interval ranks = ranks_of(plan_.members(group));
  for (int rank = ranks.first; rank < ranks.last; ++rank) {
    const Interval slices = plan_.summed_by(workers_on(placement_, rank), group).within(own_);
    const int64_t bytes = 4 * plan_.words(slices);
    if (bytes == 0) continue;
    const bool is_local = rank == placement_.rank();
    if (slices == own_ && is_local) return message(group, slices);
    if (slices == own_ && transport_.reads_in_place(rank, bytes)) {
      receive(rank, nullptr, bytes);
      return nullptr;
    }
    uint32_t* const part = buffer + plan_.words({own_.first, slices.first});
    if (is_local)
      transport_.memory().copy(part, message(group, slices), bytes);
    else
      receive(rank, part, bytes);
  }
  return buffer;
}

/// Leaves this rank's slices of the weighted sum of the groups' messages in result_.
template <class T>
void EncodedAllReduce<T>::reduce_scatter(const std::vector<int>& groups, const std::vector<double>& weight) {
  const int64_t words = plan_.words(own_);
  uint32_t* buffer = arrived_.at_least(placement_.ranks() > 1 ? words * std::ssize(groups) : 0);
  std::vector<low_precision::WeightedMessage<T>> terms;
  std::vector<std::pair<std::size_t, std::size_t>> in_place;  // a term, and its index among the receives
  for (std::size_t k = 0; k < groups.size(); ++k) {
    send_to_owners(groups[k]);
    if (words == 0) continue;
    const uint32_t* const slices = receive_own_slices(groups[k], buffer);
    terms.push_back({slices, static_cast<T>(weight[k])});
    if (!slices) in_place.emplace_back(k, round_.receives.size() - 1);
    if (slices == buffer) buffer += words;
  }
  round_.begin();
  for (const auto& [term, index] : in_place)
    terms[term].words = static_cast<const uint32_t*>(round_.receives[index].data);
  if (words > 0) {
    const exchange::PhaseTimer timer(meter_, exchange::Phase::decode);
    T* const sum = result_.data() + plan_.first_element(own_);
    device::run(transport_.memory(), low_precision::BasicDecodeSum<T>{plan_.encoding(own_), terms, nullptr, sum});
  }
  round_.end();
}

/// Lists the message that carries the result's slices of rank `owner`, if this rank is one of its two ends.
template <class T>
void EncodedAllReduce<T>::pass_slices(int owner, int from, int to) {
  if (from == to || (from != placement_.rank() && to != placement_.rank())) return;
  const Interval slices = workers_on(placement_, owner);
  uint32_t* const words = gathered_.data() + plan_.first_word(slices);
  if (from == placement_.rank())
    send(to, words, 4 * plan_.words(slices), own_.first);
  else
    receive(from, words, 4 * plan_.words(slices));
}

/// Completes gathered_. A rank's slices go to one rank of each other host, which passes them on within that host.
template <class T>
void EncodedAllReduce<T>::spread_slices() {
  // Not in the constructor, whose callers may fail on some ranks only.
  if (hosts_.empty()) hosts_ = ranks_of_each_host(transport_.communicator().hosts());
  const int rank = placement_.rank();
  const auto distributor = [](int owner, const std::vector<int>& host) {
    return std::ranges::binary_search(host, owner) ? owner : host[owner % host.size()];
  };
  const std::vector<int>& here =
      *std::ranges::find_if(hosts_, [&](const auto& host) { return distributor(rank, host) == rank; });

  for (const std::vector<int>& host : hosts_) pass_slices(rank, rank, distributor(rank, host));
  for (int owner = 0; owner < placement_.ranks(); ++owner) pass_slices(owner, owner, distributor(owner, here));
  round_.transfer();

  for (int owner = 0; owner < placement_.ranks(); ++owner) {
    const int from = distributor(owner, here);
    if (from != rank) {
      pass_slices(owner, from, rank);
      continue;
    }
    for (const int to : here) pass_slices(owner, rank, to);
  }
  round_.transfer();
}

/// Completes result_. A rank decodes its own slices too, so that all have the same values.
template <class T>
void EncodedAllReduce<T>::all_gather() {
  encode(own_, result_.data(), gathered_.data() + plan_.first_word(own_));
  spread_slices();
  const exchange::PhaseTimer timer(meter_, exchange::Phase::decode);
  const low_precision::WeightedMessage<T> whole{gathered_.data(), 1};
  device::run(transport_.memory(),
              low_precision::BasicDecodeSum<T>{plan_.encoding(plan_.all()), {&whole, 1}, nullptr, result_.data()});
}

template <class T>
void EncodedAllReduce<T>::advance_clock() {
  exchange::SimulatedClock& clock = meter_.clock;
  if (plan_.group_size() == 1) {
    clock.run_collective(topology::Collective::encoded_mean,
                         static_cast<double>(placement_.workers() * plan_.max_slice_bytes()));
  } else if (clock.is_running()) {
    if (!grouped_seconds_) grouped_seconds_ = plan_.grouped_seconds(clock.network());
    clock.run_grouped_mean(*grouped_seconds_);
  }
}

template <class T>
const T* EncodedAllReduce<T>::combine(const std::vector<double>& weight, const exchange::VectorOf<const T>& source) {
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  meter_.clock.announce_times();
  result_.place(placement_, local_workers_, source);
  if (plan_.group_size() == 1) {
    encode_vectors(all_groups_, source);
    reduce_scatter(all_groups_, weight);
  } else {
    encode_group_sums(weight, source);
    reduce_scatter(all_groups_, std::vector(all_groups_.size(), 1.0));
  }
  all_gather();
  for (int i = own_.first; i < own_.last; ++i) meter_.ledger.to_all(i).payload += plan_.payload(i);
  advance_clock();
  return result_.commit();
}

template <class T>
const T* EncodedAllReduce<T>::combine_among(const std::vector<int>& members, const std::vector<double>& weight,
                                            const exchange::VectorOf<const T>& source) {
  REQUIRE(plan_.group_size() == 1, "an all-reduce in groups of {} needs all workers", plan_.group_size());
  const exchange::PhaseTimer timer(meter_, exchange::Phase::exchange);
  const Encoding upload = plan_.encoding(plan_.all()), download(upload.type(), upload.count(), upload.rounded());
  meter_.clock.announce_times();
  result_.place(placement_, members, source);
  encode_vectors(members, source);
  reduce_scatter(members, weight);
  all_gather();
  const int64_t up = 4 * upload.words(), down = 4 * download.words();
  for (const int i : members)
    if (placement_.hosts(i)) meter_.ledger.to_all(i).payload += up + down;
  meter_.clock.run_mean_among(members, static_cast<double>(up), static_cast<double>(down));
  return result_.commit();
}

template class EncodedAllReduce<float>;
template class EncodedAllReduce<double>;

}  // namespace skewbench::all_reduce
