// One round of gossip averaging. begin() posts each worker's vector to the exchange. end() forms the weighted sums as
// messages arrive, with the mixing weights computed in comm/topology/mixing_weights.cc.
#include "comm/gossip/gossip.h"

#include <algorithm>

#include "comm/exchange/message_memory.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/mix/mix.h"

namespace skewbench::gossip {

template <class T>
Gossip<T>::Gossip(exchange::Exchange& exchange, int64_t count, std::vector<topology::MixingMatrix> weights,
                  int64_t length)
    : exchange_(exchange), count_(count), length_(std::max(count, length)), weights_(std::move(weights)) {
  if (weights_.size() < exchange.topology().graphs.size()) exchange.topology().mixing(0);  // throws if it has none
  const int group_size = exchange.topology().group_size;
  for (int i = exchange.placement().first(); i < exchange.placement().last(); ++i)
    if (i % group_size == 0) workers_.push_back(i);
  if (group_size > 1) groups_.emplace(exchange, count_, length_);
}

template <class T>
void Gossip<T>::encode_as(const low_precision::Encoding& encoding) {
  REQUIRE(encoding.count() == count_, "gossip of {} elements cannot encode {}", count_, encoding.count());
  REQUIRE(!exchange_.loses_messages(), "encoded gossip does not tolerate message loss");
  const int lanes = exchange_.topology().lanes;
  for (int lane = 0; lane < lanes; ++lane) encodings_.push_back(encoding.strided(lane, lanes));
}

template <class T>
void Gossip<T>::encode_differences_as(const low_precision::Encoding& encoding, const T* initial) {
  const topology::Topology& topology = exchange_.topology();
  REQUIRE(topology.named().period == 1, "gossip of differences needs fixed neighbours, but they change on {}",
          topology.name);
  REQUIRE(!is_absent_, "gossip of differences needs all workers in every round");
  encode_as(encoding);
  StateTable& state = exchange_.state();
  for (int lane = 0; lane < topology.lanes; ++lane) {
    const auto declare = [&](const char* name) {
      return state.declare_worker(fmt::format("gossip.{}.lane{}", name, lane), scalar_type<T>(),
                                  encodings_[lane].count());
    };
    differences_.push_back({declare("estimate"), declare("correction")});
    if (!initial) continue;
    const mix::Input<T> strided{initial + lane, topology.lanes, 1};
    for (const int i : workers_) {
      T* const estimate = state.worker<T>(differences_[lane].estimate, i).data();
      mix::mix<T>(exchange_.memory(), {&strided, 1}, encodings_[lane].rounded(), estimate, 1);
    }
  }
  tile_.at_least(std::min(count_, low_precision::tile_length(exchange_.memory().on_device())));
}

template <class T>
void Gossip<T>::average(const std::function<void(int)>& prepare, std::vector<Averaged<T>> vectors,
                        std::optional<int64_t> phase, exchange::VectorOf<double> number) {
  const int64_t round_phase = phase.value_or(exchange_.rounds() / exchange_.topology().stages());
  if (groups_) {
    REQUIRE(vectors.size() == 1 && !number && !is_absent_,
            "gossip between groups takes one vector of every worker, and no number");
    return average_groups(prepare, vectors[0], round_phase * exchange_.topology().stages());
  }
  exchange_.overlap(
      round_phase, prepare, [&] { begin(round_phase, std::move(vectors), std::move(number)); }, [&] { end(); });
}

template <class T>
void Gossip<T>::average_groups(const std::function<void(int)>& prepare, const Averaged<T>& vector, int64_t phase) {
  Groups<T>& groups = groups_.value();
  exchange_.overlap(
      phase, prepare, [&] { groups.begin_mean(phase, vector.source, vector.destination); }, [&] { groups.end_mean(); });
  begin(phase + 1, {{[&](int i) { return groups.mean(i); }, [&](int i) { return groups.result(i); }}}, nullptr);
  end();
  groups.broadcast(phase + 2);
}

/// Opens the channels that this round needs and earlier rounds did not.
template <class T>
void Gossip<T>::open_channels() {
  const int lanes = exchange_.topology().lanes;
  while (channels_.size() < at(static_cast<int>(vectors_.size()), 0)) {
    const int lane = static_cast<int>(channels_.size()) % lanes;
    const int64_t length = exchange::lane_length(count_, lane, lanes);
    exchange::Channel channel{
        .name = "gossip", .lane = lane, .element_bytes = sizeof(T), .bound = length, .is_read_in_place = true};
    if (!encodings_.empty()) {
      channel.element_bytes = 4;
      channel.bound = encodings_[lane].words();
      const int64_t words = exchange::budget_messages(exchange_, channel.bound);
      for (std::size_t k = 0; k < workers_.size(); ++k) encoded_.emplace_back(exchange_.memory(), words);
    }
    if (is_absent_) {
      channel.addressing = exchange::Addressing::per_edge;
      channel.fixed_length = false;
    }
    channels_.push_back(exchange_.open(channel));
    for (std::size_t k = 0; k < workers_.size(); ++k) packed_.emplace_back(exchange_.memory());
  }
  if (!number_ || number_channel_ >= 0) return;
  REQUIRE(lanes == 1, "push-sum needs a topology with one lane, but {} has {}", exchange_.topology().name, lanes);
  number_channel_ = exchange_.open(
      {.name = "gossip number", .element_bytes = sizeof(double), .bound = 1, .location = Location::host});
}

/// Lanes are strided, but messages to other ranks must be contiguous, so those are packed.
/// Local receivers read the source itself, and the exchange only counts their bytes.
template <class T>
void Gossip<T>::post_vectors() {
  const int lanes = exchange_.topology().lanes;
  const exchange::Placement& placement = exchange_.placement();
  for (int v = 0; v < std::ssize(vectors_); ++v)
    for (int lane = 0; lane < lanes; ++lane)
      for (const int i : workers_) {
        const int64_t length = exchange::lane_length(count_, lane, lanes);
        const T* message = vectors_[static_cast<std::size_t>(v)].source(i) + lane;
        const auto is_remote = [&](int to) { return !placement.hosts(to); };
        if (lanes > 1 && std::ranges::any_of(exchange_.topology().graph(phase_, lane).out(i), is_remote)) {
          const mix::Input<T> strided{message, lanes, T(1)};
          T* const packed = packed_[at_worker(at(v, lane), i)].at_least(length);
          sums_.add({{&strided, 1}, length, packed, 1});
          message = packed;
        }
        post(channels_[at(v, lane)], lane, i, {message, length});
      }
  sums_.flush();
}

template <class T>
Buffer<uint32_t>& Gossip<T>::encoded(int vector, int lane, int worker) {
  return encoded_[at_worker(at(vector, lane), worker)];
}

/// Writes q_i and updates hat_i. The estimate of running statistics stays zero, so they are sent as they are.
template <class T>
void Gossip<T>::encode_difference(int lane, int i) {
  const Memory memory = exchange_.memory();
  const int lanes = exchange_.topology().lanes;
  const T* const x = vectors_[0].source(i) + lane;
  T* const estimate = exchange_.state().template worker<T>(differences_[lane].estimate, i).data();
  uint32_t* words = encoded(0, lane, i).data();
  for (int64_t at = 0; at < encodings_[lane].count(); at += tile_.size()) {
    const low_precision::Encoding tile = encodings_[lane].part(at, at + tile_.size());
    const mix::Input<T> difference[] = {{x + at * lanes, lanes, 1}, {estimate + at, 1, -1}};
    mix::mix<T>(memory, difference, tile.count(), tile_.data(), 1);
    device::run(memory, low_precision::BasicEncode<T>{tile, tile_.data(), words});
    const low_precision::WeightedMessage<T> sent{words, 1};
    device::run(memory, low_precision::BasicDecodeSum<T>{
                            tile.part(0, tile.rounded()), {&sent, 1}, estimate + at, estimate + at});
    words += tile.words();
  }
}

/// The sources of workers without remote receivers are ready only at end().
template <class T>
void Gossip<T>::encode_vectors(bool with_remote_receivers) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::encode);
  const int lanes = exchange_.topology().lanes;
  for (const int i : workers_) {
    if (exchange_.crosses(phase_, i) != with_remote_receivers) continue;
    for (int v = 0; v < std::ssize(vectors_); ++v)
      for (int lane = 0; lane < lanes; ++lane) {
        if (differences_.empty())
          device::run(exchange_.memory(), low_precision::BasicEncode<T>{encodings_[lane], vectors_[v].source(i) + lane,
                                                                        encoded(v, lane, i).data(), lanes});
        else
          encode_difference(lane, i);
      }
  }
}

template <class T>
void Gossip<T>::post_encoded() {
  encode_vectors(/*with_remote_receivers=*/true);
  for (int v = 0; v < std::ssize(vectors_); ++v)
    for (int lane = 0; lane < exchange_.topology().lanes; ++lane)
      for (const int i : workers_)
        post(channels_[at(v, lane)], lane, i, {encoded(v, lane, i).data(), encodings_[lane].words()});
}

template <class T>
void Gossip<T>::post(int channel, int lane, int from, exchange::Slice message) {
  if (!is_absent_) return exchange_.post(channel, from, message);
  for (const int to : exchange_.topology().graph(phase_, lane).out(from))
    exchange_.post(channel, from, to, is_absent_(from) || is_absent_(to) ? exchange::Slice{} : message);
}

template <class T>
void Gossip<T>::begin(int64_t phase, std::vector<Averaged<T>> vectors, exchange::VectorOf<double> number) {
  REQUIRE(differences_.empty() || vectors.size() == 1, "gossip of differences takes one vector, not {}",
          vectors.size());
  phase_ = phase;
  vectors_ = std::move(vectors);
  number_ = std::move(number);
  open_channels();
  if (encodings_.empty())
    post_vectors();
  else
    post_encoded();
  const exchange::Placement& placement = exchange_.placement();
  std::vector<int> channels(channels_.begin(),
                            channels_.begin() + static_cast<std::ptrdiff_t>(at(static_cast<int>(vectors_.size()), 0)));
  for (int i = placement.first(); number_ && i < placement.last(); ++i)
    exchange_.post(number_channel_, i, {number_(i), 1});
  if (number_) channels.push_back(number_channel_);
  exchange_.begin(phase, channels);
}

/// Returns worker i's mixing weights, with those of edges to or from absent workers on the diagonal.
/// Valid until the next call.
template <class T>
const topology::MixingRow& Gossip<T>::row_without_absent(int lane, int i) {
  const topology::Topology& topology = exchange_.topology();
  const auto graph = static_cast<std::size_t>(phase_ % topology.period * topology.lanes + lane);
  const topology::MixingMatrix& matrix = graph < weights_.size() ? weights_[graph] : topology.mixing(phase_, lane);
  const topology::MixingRow& all = matrix.rows[static_cast<std::size_t>(i)];
  if (!is_absent_) return all;
  if (is_absent_(i)) {
    present_ = {{i}, {1.0}};
    return present_;
  }
  double moved = 0;
  for (std::size_t k = 0; k < all.worker.size(); ++k)
    if (is_absent_(all.worker[k])) moved += all.weight[k];
  present_.worker.clear();
  present_.weight.clear();
  for (std::size_t k = 0; k < all.worker.size(); ++k) {
    if (is_absent_(all.worker[k])) continue;
    present_.worker.push_back(all.worker[k]);
    present_.weight.push_back(all.worker[k] == i ? all.weight[k] + moved : all.weight[k]);
  }
  return present_;
}

/// Returns those weights, renormalised if messages were lost. Valid until the next call.
template <class T>
const topology::MixingRow& Gossip<T>::row(int lane, int i) {
  const topology::MixingRow& all = row_without_absent(lane, i);
  if (!exchange_.loses_messages()) return all;
  arrived_.worker.clear();
  arrived_.weight.clear();
  double sum = 0, kept = 0;
  for (std::size_t k = 0; k < all.worker.size(); ++k) {
    sum += all.weight[k];
    if (all.worker[k] != i && exchange_.loses(all.worker[k], i, lane, exchange_.rounds() - 1)) continue;
    kept += all.weight[k];
    arrived_.worker.push_back(all.worker[k]);
    arrived_.weight.push_back(all.weight[k]);
  }
  if (arrived_.worker.size() == all.worker.size()) return all;
  // kept == 0: only a zero self-weight is left.
  for (double& weight : arrived_.weight) weight = kept > 0 ? weight * (sum / kept) : sum;
  return arrived_;
}

/// Returns a lane of worker `from`'s vector as local worker `to` sees it, from element `begin` of the lane on.
template <class T>
mix::Input<T> Gossip<T>::input(int vector, int lane, int from, int to, int64_t begin, T weight) const {
  const int lanes = exchange_.topology().lanes;
  if (exchange_.placement().hosts(from))
    return {vectors_[static_cast<std::size_t>(vector)].source(from) + lane + begin * lanes, lanes, weight};
  return {exchange_.received(channels_[at(vector, lane)], from, to).template as<T>() + begin, 1, weight};
}

/// Mixes elements [begin, end) of each lane. The lanes of a destination follow each other,
/// so that it is written in one pass.
template <class T>
void Gossip<T>::mix_vectors(int64_t begin, int64_t end) {
  const int lanes = exchange_.topology().lanes;
  std::vector<mix::Input<T>> inputs;
  for (const int i : workers_)
    for (int v = 0; v < std::ssize(vectors_); ++v)
      for (int lane = 0; lane < lanes; ++lane) {
        const int64_t length = std::min(end, exchange::lane_length(count_, lane, lanes)) - begin;
        if (length <= 0) continue;
        const topology::MixingRow& weights = row(lane, i);
        inputs.clear();
        for (std::size_t k = 0; k < weights.worker.size(); ++k)
          inputs.push_back(input(v, lane, weights.worker[k], i, begin, static_cast<T>(weights.weight[k])));
        sums_.add({inputs, length, output(v, i) + lane + begin * lanes, lanes});
      }
  sums_.flush();
}

/// Returns the terms of sum_j w_ij q_j - q_i. The only negative one comes last,
/// so a running variance stays non-negative.
template <class T>
std::vector<low_precision::WeightedMessage<T>> Gossip<T>::weighted_messages(int vector, int lane, int i) {
  const topology::MixingRow& weights = row(lane, i);
  std::vector<low_precision::WeightedMessage<T>> messages;
  double own = -1;
  for (std::size_t k = 0; k < weights.worker.size(); ++k) {
    if (weights.worker[k] == i) {
      own += weights.weight[k];
      continue;
    }
    const exchange::Slice message = exchange_.received(channels_[at(vector, lane)], weights.worker[k], i);
    messages.push_back({message.as<uint32_t>(), static_cast<T>(weights.weight[k])});
  }
  messages.push_back({encoded(vector, lane, i).data(), static_cast<T>(own)});
  return messages;
}

/// Updates s_i, and adds it to x_i. The correction of running statistics starts from zero in each round.
template <class T>
void Gossip<T>::mix_differences(int lane, int i) {
  const Memory memory = exchange_.memory();
  const int lanes = exchange_.topology().lanes;
  const low_precision::Encoding& encoding = encodings_[lane];
  const T* const x = vectors_[0].source(i) + lane;
  T* const mixed = output(0, i) + lane;
  T* const correction = exchange_.state().template worker<T>(differences_[lane].correction, i).data();
  if (const int64_t statistics = encoding.count() - encoding.rounded(); statistics > 0)
    memory.zero(correction + encoding.rounded(), statistics * int64_t{sizeof(T)});
  auto messages = weighted_messages(0, lane, i);
  for (int64_t at = 0; at < encoding.count(); at += tile_.size()) {
    const low_precision::Encoding tile = encoding.part(at, at + tile_.size());
    device::run(memory, low_precision::BasicDecodeSum<T>{tile, messages, correction + at, correction + at});
    const mix::Input<T> corrected[] = {{x + at * lanes, lanes, 1}, {correction + at, 1, 1}};
    mix::mix<T>(memory, corrected, tile.count(), mixed + at * lanes, lanes);
    for (low_precision::WeightedMessage<T>& message : messages) message.words += tile.words();
  }
}

template <class T>
void Gossip<T>::mix_encoded(int vector, int lane, int i) {
  if (!differences_.empty()) return mix_differences(lane, i);
  const auto messages = weighted_messages(vector, lane, i);
  const T* const x = vectors_[vector].source(i) + lane;
  device::run(exchange_.memory(),
              low_precision::BasicDecodeSum<T>{encodings_[lane], messages, x, output(vector, i) + lane,
                                               exchange_.topology().lanes});
}

template <class T>
std::vector<double> Gossip<T>::mixed_numbers() {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  const exchange::Placement& placement = exchange_.placement();
  std::vector<double> next;
  for (int i = placement.first(); i < placement.last(); ++i) {
    const topology::MixingRow& weights = row(0, i);
    next.push_back(0);
    for (std::size_t k = 0; k < weights.worker.size(); ++k) {
      const int j = weights.worker[k];
      next.back() +=
          weights.weight[k] * *(j == i ? number_(i) : exchange_.received(number_channel_, j, i).template as<double>());
    }
  }
  return next;
}

template <class T>
void Gossip<T>::place_outputs() {
  const int first = exchange_.placement().first(), last = exchange_.placement().last();
  outputs_.clear();
  for (const auto& [source, destination] : vectors_)
    for (const int i : workers_) {
      outputs_.add_input(source(i));
      outputs_.add(i, destination(i));
    }
  for (int i = first; number_ && i < last; ++i) outputs_.add_number(i, number_(i));
  outputs_.place();
}

template <class T>
T* Gossip<T>::output(int vector, int worker) {
  return outputs_[at_worker(vector, worker)];
}

template <class T>
void Gossip<T>::await_and_mix() {
  for (int64_t begin = 0; begin < count_;) {  // mix each chunk as it arrives
    const int64_t end = exchange_.await(begin * static_cast<int64_t>(sizeof(T))) / static_cast<int64_t>(sizeof(T));
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
    mix_vectors(begin, end);
    begin = end;
  }
  exchange_.end();
}

template <class T>
void Gossip<T>::await_and_mix_encoded() {
  encode_vectors(/*with_remote_receivers=*/false);
  exchange_.end();
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::decode);
  for (const int i : workers_)
    for (int v = 0; v < std::ssize(vectors_); ++v)
      for (int lane = 0; lane < exchange_.topology().lanes; ++lane) mix_encoded(v, lane, i);
}

template <class T>
void Gossip<T>::end() {
  place_outputs();
  if (encodings_.empty())
    await_and_mix();
  else
    await_and_mix_encoded();
  const std::vector<double> numbers = number_ ? mixed_numbers() : std::vector<double>();
  exchange_.release();
  const exchange::Placement& placement = exchange_.placement();
  for (int v = 0; length_ > count_ && v < std::ssize(vectors_); ++v)
    for (const int i : workers_)
      exchange_.memory().copy(output(v, i) + count_, vectors_[v].source(i) + count_,
                              (length_ - count_) * static_cast<int64_t>(sizeof(T)));
  outputs_.require_disjoint();
  outputs_.commit();
  for (int k = 0; k < std::ssize(numbers); ++k) *number_(placement.first() + k) = numbers[k];
}

template <class T>
void Gossip<T>::run(int64_t phase, std::vector<Averaged<T>> vectors, exchange::VectorOf<double> number) {
  if (groups_) return average([](int) {}, std::move(vectors), phase, std::move(number));
  begin(phase, std::move(vectors), std::move(number));
  end();
}

template class Gossip<float>;
template class Gossip<double>;

}  // namespace skewbench::gossip
