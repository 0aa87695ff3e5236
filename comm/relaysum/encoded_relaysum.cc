#include "comm/relaysum/encoded_relaysum.h"

#include <algorithm>

#include "comm/exchange/phase_timer.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::relaysum {

template <class T>
EncodedRelaySum<T>::EncodedRelaySum(exchange::Exchange& exchange, const codec::Choice& choice, const Layout& layout,
                                    int64_t count, uint64_t seed, const T* origin)
    : exchange_(exchange), stride_(exchange.topology().lanes),
      change_(exchange.memory(), exchange::lane_length(count, 0, stride_)), decoded_(exchange.memory()) {
  require_trees(exchange.topology());
  REQUIRE(!exchange.loses_messages(), "RelaySum with codec {} does not tolerate message loss", choice.canonical_name());
  if (!choice.is_low_precision()) {
    REQUIRE(stride_ == 1, "codec {} sends whole vectors, but {} splits them over {} graphs", choice.canonical_name(),
            exchange.topology().name, stride_);
    codec_.emplace(choice, layout, count, exchange.memory(), seed);
    decoded_.at_least(count);
  }
  for (int id = 0; id < stride_; ++id) add_lane(choice, count, std::min(count, layout.statistics_begin()), origin);
}

template <class T>
void EncodedRelaySum<T>::add_lane(const codec::Choice& choice, int64_t count, int64_t parameters, const T* origin) {
  const int id = static_cast<int>(lanes_.size());
  Lane& lane = lanes_.emplace_back();
  lane.id = id;
  lane.tree = &exchange_.topology().graph(0, id);
  lane.length = exchange::lane_length(count, id, stride_);
  lane.parameters = exchange::lane_length(parameters, id, stride_);
  if (!codec_) lane.encoding.emplace(choice.number_type(), lane.length, lane.parameters);
  const int64_t words = codec_ ? codec_->words() : lane.encoding->words();
  lane.channel = exchange_.open({.name = "relaysum change",
                                 .addressing = exchange::Addressing::per_edge,
                                 .lane = id,
                                 .element_bytes = 4,
                                 .bound = words,
                                 .is_read_in_place = true});
  std::vector<StateTable::Owner> edges;
  for (const topology::Edge& edge : lane.tree->edges()) {
    edges.emplace_back(edge.from, edge.to);
    if (exchange_.placement().hosts(edge.from)) lane.messages.try_emplace(edge, exchange_.memory(), words);
  }
  StateTable& state = exchange_.state();
  const auto name = [&](const char* array) { return fmt::format("relaysum.{}.lane{}", array, id); };
  lane.sent = state.declare_edges(name("sent"), scalar_type<T>(), lane.length, edges);
  lane.received = state.declare_edges(name("received"), scalar_type<T>(), lane.length, edges);
  lane.counts =
      state.declare_global(name("counts"), ScalarType::i64, std::max<int64_t>(1, std::ssize(edges)), Location::host);
  if (!origin) return;
  lane.origin = Buffer<T>(exchange_.memory(), lane.length);
  const mix::Input<T> strided{origin + id, stride_, 1};
  mix::mix<T>(exchange_.memory(), {&strided, 1}, lane.parameters, lane.origin.data(), 1);
}

/// With an estimate of zero, the change of a message is the message itself.
template <class T>
void EncodedRelaySum<T>::zero_statistics(const Lane& lane, T* estimate) {
  const int64_t statistics = lane.length - lane.parameters;
  if (statistics > 0) exchange_.memory().zero(estimate + lane.parameters, statistics * int64_t{sizeof(T)});
}

/// Each edge has its own random numbers, and its own scales where a codec would share them.
template <class T>
void EncodedRelaySum<T>::encode_change(const Lane& lane, topology::Edge edge, uint32_t* message) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::encode);
  if (lane.encoding)
    return device::run(exchange_.memory(), low_precision::BasicEncode<T>{*lane.encoding, change_.data(), message});
  const int sender = edge.from * exchange_.placement().workers() + edge.to;
  if (codec_->scales() > 0) {
    std::vector<float> scales(static_cast<std::size_t>(codec_->scales()));
    codec_->propose(round_, sender, change_.data(), scales);
    codec_->agree(round_, scales);
  }
  codec_->encode(round_, sender, change_.data(), message);
}

template <class T>
void EncodedRelaySum<T>::add_decoded(const Lane& lane, const uint32_t* message, T* estimate) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::decode);
  if (lane.encoding) {
    const low_precision::WeightedMessage<T> change{message, 1};
    device::run(exchange_.memory(), low_precision::BasicDecodeSum<T>{*lane.encoding, {&change, 1}, estimate, estimate});
    return;
  }
  codec_->decode(round_, {message, static_cast<std::size_t>(codec_->words())}, decoded_.data());
  const mix::Input<T> inputs[] = {{estimate, 1, 1}, {decoded_.data(), 1, static_cast<T>(codec_->weight())}};
  mix::mix<T>(exchange_.memory(), inputs, lane.length, estimate, 1);
}

/// Writes q_ij and updates hat_ij, for the workers with or without receivers on other ranks.
template <class T>
void EncodedRelaySum<T>::form_messages(bool with_remote_receivers) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  for (Lane& lane : lanes_)
    for (auto& [edge, message] : lane.messages) {
      const auto [i, j] = edge;
      if (exchange_.crosses(0, i) != with_remote_receivers) continue;
      T* const estimate = hat(lane.sent, i, j);
      zero_statistics(lane, estimate);
      Inputs inputs = {{source_(i) + lane.id, stride_, 1}};
      if (lane.origin.size() > 0) inputs.push_back({lane.origin.data(), 1, -1});
      inputs.push_back({estimate, 1, -1});
      for (const int k : lane.tree->in(i))
        if (k != j) inputs.push_back({hat(lane.received, i, k), 1, 1});
      mix::mix<T>(exchange_.memory(), inputs, lane.length, change_.data(), 1);
      encode_change(lane, edge, message.data());
      add_decoded(lane, message.data(), estimate);
    }
}

template <class T>
void EncodedRelaySum<T>::begin(exchange::VectorOf<const T> source) {
  source_ = std::move(source);
  round_ = exchange_.rounds();
  form_messages(/*with_remote_receivers=*/true);
  std::vector<int> channels;
  for (const Lane& lane : lanes_) {
    channels.push_back(lane.channel);
    for (const auto& [edge, message] : lane.messages)
      exchange_.post(lane.channel, edge.from, edge.to, {message.data(), message.size()});
  }
  exchange_.begin(0, channels);
}

/// Ends the round, and updates the receivers' estimates.
template <class T>
void EncodedRelaySum<T>::receive() {
  form_messages(/*with_remote_receivers=*/false);
  exchange_.end();
  for (const Lane& lane : lanes_) {
    for (int i = exchange_.placement().first(); i < exchange_.placement().last(); ++i)
      for (const int j : lane.tree->in(i)) {
        T* const estimate = hat(lane.received, i, j);
        zero_statistics(lane, estimate);
        add_decoded(lane, exchange_.received(lane.channel, j, i).template as<uint32_t>(), estimate);
      }
    advance_counts(lane);
  }
  exchange_.release();
}

/// Returns C_i = 1 + sum_j c_ji of all workers.
template <class T>
std::vector<int64_t> EncodedRelaySum<T>::totals(const Lane& lane) {
  const std::span<int64_t> counts = exchange_.state().template global<int64_t>(lane.counts);
  std::vector<int64_t> sums(exchange_.placement().workers(), 1);
  for (std::size_t e = 0; e < lane.tree->edges().size(); ++e) sums[lane.tree->edges()[e].to] += counts[e];
  return sums;
}

/// c_ij <- C_i - c_ji on all edges.
template <class T>
void EncodedRelaySum<T>::advance_counts(const Lane& lane) {
  const std::span<int64_t> counts = exchange_.state().template global<int64_t>(lane.counts);
  const std::vector<int64_t> total = totals(lane);
  std::vector<int64_t> next;
  for (const auto& [i, j] : lane.tree->edges()) next.push_back(total[i] - counts[lane.tree->edge_index(j, i)]);
  std::ranges::copy(next, counts.begin());
}

/// Returns the terms of weight * (v_i + sum_j hat_ji).
template <class T>
auto EncodedRelaySum<T>::value_and_received(const Lane& lane, int i, T weight) -> Inputs {
  Inputs inputs = {{source_(i) + lane.id, stride_, weight}};
  for (const int j : lane.tree->in(i)) inputs.push_back({hat(lane.received, i, j), 1, weight});
  return inputs;
}

template <class T>
void EncodedRelaySum<T>::end(const exchange::VectorOf<T>& destination, const exchange::VectorOf<const T>& reference) {
  receive();
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  const exchange::Placement& placement = exchange_.placement();
  std::vector<std::vector<int64_t>> counts;  // [lane][worker]
  for (const Lane& lane : lanes_) counts.push_back(totals(lane));
  mix::Sums<T> sums(exchange_.memory());
  for (int i = placement.first(); i < placement.last(); ++i)
    for (const Lane& lane : lanes_) {
      const T count = static_cast<T>(counts[lane.id][i]), all = reference ? static_cast<T>(placement.workers()) : count;
      Inputs inputs = value_and_received(lane, i, 1 / all);
      // Each relayed value lacks the origin.
      if (lane.origin.size() > 0) inputs.push_back({lane.origin.data(), 1, (count - 1) / all});
      if (const T* const missing = count < all ? reference(i) : nullptr)
        inputs.push_back({missing + lane.id, stride_, (all - count) / all});
      sums.add({inputs, lane.length, destination(i) + lane.id, stride_});
    }
  sums.flush();
}

template <class T>
void EncodedRelaySum<T>::add_relayed(const exchange::VectorOf<T>& value) {
  begin(value);
  receive();
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  for (int i = exchange_.placement().first(); i < exchange_.placement().last(); ++i)
    for (const Lane& lane : lanes_)
      mix::mix<T>(exchange_.memory(), value_and_received(lane, i, 1), lane.length, value(i) + lane.id, stride_);
}

template class EncodedRelaySum<float>;
template class EncodedRelaySum<double>;

}  // namespace skewbench::relaysum
