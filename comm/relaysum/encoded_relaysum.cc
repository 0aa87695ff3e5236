#include "comm/relaysum/encoded_relaysum.h"

#include <algorithm>

#include "comm/exchange/message_memory.h"
#include "comm/exchange/phase_timer.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::relaysum {

template <class T>
EncodedRelaySum<T>::EncodedRelaySum(exchange::Exchange& exchange, const codec::Choice& choice, const Layout& layout,
                                    int64_t count, uint64_t seed, const T* origin)
    : exchange_(exchange), outputs_(exchange.memory(), count), stride_(exchange.topology().lanes),
      change_(exchange.memory()), decoded_(exchange.memory()) {
  require_trees(exchange.topology());
  REQUIRE(!exchange.loses_messages(), "RelaySum with codec {} does not tolerate message loss", choice.canonical_name());
  if (!choice.is_low_precision()) {
    REQUIRE(stride_ == 1, "codec {} sends whole vectors, but {} splits them over {} graphs", choice.canonical_name(),
            exchange.topology().name, stride_);
    codec_.emplace(choice, layout, count, exchange.memory(), seed);
    decoded_.at_least(count);
  }
  const int64_t tile_length = codec_ ? count : low_precision::tile_length(exchange.memory().on_device());
  change_.at_least(std::min(tile_length, exchange::lane_length(count, 0, stride_)));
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
  const int64_t allocated = lane.tree->edges().empty() ? 0 : exchange::budget_messages(exchange_, words);
  std::vector<StateTable::Owner> edges;
  for (const topology::Edge& edge : lane.tree->edges()) {
    edges.emplace_back(edge.from, edge.to);
    if (exchange_.placement().hosts(edge.from)) lane.messages.try_emplace(edge, exchange_.memory(), allocated);
  }
  StateTable& state = exchange_.state();
  const auto name = [&](const char* array) { return fmt::format("relaysum.{}.lane{}", array, id); };
  lane.sent = state.declare_edges(name("sent"), scalar_type<T>(), lane.length, edges);
  lane.received = state.declare_receiver_copies(name("received"), lane.sent);
  lane.counts =
      state.declare_global(name("counts"), ScalarType::i64, std::max<int64_t>(1, std::ssize(edges)), Location::host);
  if (!origin) return;
  lane.origin = Buffer<T>(exchange_.memory(), lane.length);
  const mix::Input<T> strided{origin + id, stride_, 1};
  mix::mix<T>(exchange_.memory(), {&strided, 1}, lane.parameters, lane.origin.data(), 1);
}

/// The last tile of a shorter lane may be empty.
template <class T>
auto EncodedRelaySum<T>::tile_at(Lane& lane, int64_t begin) const -> Tile {
  if (codec_) return {lane, 0, lane.length, lane.parameters};
  const low_precision::Encoding part = lane.encoding->part(begin, begin + change_.size());
  return {lane, begin, part.count(), part.rounded(), part, lane.encoding->words_before(begin)};
}

/// Returns the inputs without their first `elements`. Valid until the next call.
template <class T>
auto EncodedRelaySum<T>::advanced(const Inputs& inputs, int64_t elements) -> const Inputs& {
  advanced_ = inputs;
  for (mix::Input<T>& input : advanced_) input.data += elements * input.stride;
  return advanced_;
}

/// change_ = m_ij - hat_ij, or m_ij itself for running statistics.
template <class T>
void EncodedRelaySum<T>::form_change(const Tile& tile, topology::Edge edge) {
  const Lane& lane = tile.lane;
  const auto form = [&](int64_t begin, int64_t end, bool are_parameters) {
    if (begin == end) return;
    terms_ = {{source_(edge.from) + lane.id, stride_, 1}};
    if (are_parameters && lane.origin.size() > 0) terms_.push_back({lane.origin.data(), 1, -1});
    if (are_parameters) terms_.push_back({hat(lane.sent, edge.from, edge.to), 1, -1});
    for (const int k : lane.tree->in(edge.from))
      if (k != edge.to) terms_.push_back({hat(lane.received, edge.from, k), 1, 1});
    mix::mix<T>(exchange_.memory(), advanced(terms_, tile.begin + begin), end - begin, change_.data() + begin, 1);
  };
  form(0, tile.parameters, /*are_parameters=*/true);
  form(tile.parameters, tile.length, /*are_parameters=*/false);
}

/// Writes q_ij. Each edge has its own random numbers, and its own scales where a codec would share them.
template <class T>
void EncodedRelaySum<T>::encode_change(const Tile& tile, topology::Edge edge, uint32_t* words) {
  form_change(tile, edge);
  if (tile.encoding)
    return device::run(exchange_.memory(), low_precision::BasicEncode<T>{*tile.encoding, change_.data(), words});
  const int sender = edge.from * exchange_.placement().workers() + edge.to;
  if (codec_->scales() > 0) {
    std::vector<float> scales(static_cast<std::size_t>(codec_->scales()));
    codec_->propose(round_, sender, change_.data(), scales);
    codec_->agree(round_, scales);
  }
  codec_->encode(round_, sender, change_.data(), words);
}

/// Adds a tile's words to that tile of an estimate. Running statistics replace theirs.
template <class T>
void EncodedRelaySum<T>::add_decoded(const Tile& tile, const uint32_t* words, T* estimate) {
  T* const sum = estimate + tile.begin;
  if (const int64_t statistics = tile.length - tile.parameters; statistics > 0)
    exchange_.memory().zero(sum + tile.parameters, statistics * int64_t{sizeof(T)});
  if (tile.encoding) {
    const low_precision::WeightedMessage<T> change{words, 1};
    return device::run(exchange_.memory(), low_precision::BasicDecodeSum<T>{*tile.encoding, {&change, 1}, sum, sum});
  }
  codec_->decode(round_, {words, static_cast<std::size_t>(codec_->words())}, decoded_.data());
  const mix::Input<T> inputs[] = {{sum, 1, 1}, {decoded_.data(), 1, static_cast<T>(codec_->weight())}};
  mix::mix<T>(exchange_.memory(), inputs, tile.length, sum, 1);
}

/// Writes the messages that leave this rank, and updates their senders' estimates.
template <class T>
void EncodedRelaySum<T>::encode_remote_edges(const Tile& tile) {
  for (auto& [edge, message] : tile.lane.messages) {
    if (exchange_.placement().hosts(edge.to)) continue;
    encode_change(tile, edge, message.data() + tile.word);
    add_decoded(tile, message.data() + tile.word, hat(tile.lane.sent, edge.from, edge.to));
  }
}

/// These messages are read at once, so every tile uses the start of their buffers, which stays in the cache.
template <class T>
void EncodedRelaySum<T>::encode_local_edges(const Tile& tile) {
  for (auto& [edge, message] : tile.lane.messages)
    if (exchange_.placement().hosts(edge.to)) encode_change(tile, edge, message.data());
}

/// Updates the receivers' estimates. All messages of the tile must have been formed from the old ones.
template <class T>
void EncodedRelaySum<T>::update_received(const Tile& tile) {
  const exchange::Placement& placement = exchange_.placement();
  for (int i = placement.first(); i < placement.last(); ++i)
    for (const int j : tile.lane.tree->in(i)) {
      const uint32_t* const message = exchange_.received(tile.lane.channel, j, i).template as<uint32_t>();
      add_decoded(tile, placement.hosts(j) ? message : message + tile.word, hat(tile.lane.received, i, j));
    }
}

template <class T>
void EncodedRelaySum<T>::begin(exchange::VectorOf<const T> source) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::encode);
  source_ = std::move(source);
  round_ = exchange_.rounds();
  for (int64_t at = 0; at < lanes_.front().length; at += change_.size())
    for (Lane& lane : lanes_) encode_remote_edges(tile_at(lane, at));
  std::vector<int> channels;
  for (const Lane& lane : lanes_) {
    advance_counts(lane);
    channels.push_back(lane.channel);
    for (const auto& [edge, message] : lane.messages)
      exchange_.post(lane.channel, edge.from, edge.to, {message.data(), message.size()});
  }
  exchange_.begin(0, channels);
}

/// Waits for the other ranks, and computes the results from the new estimates.
/// All of that counts as mixing, because a timer for each tile would flood a trace.
template <class T>
void EncodedRelaySum<T>::finish_round(const std::vector<Result>& results) {
  exchange_.end();
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  mix::Sums<T> sums(exchange_.memory());
  for (int64_t at = 0; at < lanes_.front().length; at += change_.size()) {
    for (Lane& lane : lanes_) {
      const Tile tile = tile_at(lane, at);
      encode_local_edges(tile);
      update_received(tile);
    }
    for (const auto& [lane, inputs, out] : results)
      sums.add({advanced(inputs, at), std::min(change_.size(), lane.length - at), out + at * stride_, stride_});
    sums.flush(/*tiles=*/ceil_div(lanes_.front().length, change_.size()));
  }
  exchange_.release();
  outputs_.require_disjoint();
  outputs_.commit();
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
  const exchange::Placement& placement = exchange_.placement();
  place_averages(outputs_, placement, source_, destination, reference);
  std::vector<std::vector<int64_t>> counts;  // [lane][worker]
  for (const Lane& lane : lanes_) counts.push_back(totals(lane));
  std::vector<Result> results;
  for (int i = placement.first(); i < placement.last(); ++i)
    for (const Lane& lane : lanes_) {
      const T count = static_cast<T>(counts[lane.id][i]), all = reference ? static_cast<T>(placement.workers()) : count;
      Inputs inputs = value_and_received(lane, i, 1 / all);
      // Each relayed value lacks the origin.
      if (lane.origin.size() > 0) inputs.push_back({lane.origin.data(), 1, (count - 1) / all});
      if (const T* const missing = count < all ? reference(i) : nullptr)
        inputs.push_back({missing + lane.id, stride_, (all - count) / all});
      results.push_back({lane, std::move(inputs), outputs_[i - placement.first()] + lane.id});
    }
  finish_round(results);
}

template <class T>
void EncodedRelaySum<T>::add_relayed(const exchange::VectorOf<T>& value) {
  begin(value);
  const int first = exchange_.placement().first(), last = exchange_.placement().last();
  outputs_.clear();  // The values are not listed as inputs, because a tile is read before it is written.
  for (int i = first; i < last; ++i) outputs_.add(i, value(i));
  outputs_.place();
  std::vector<Result> results;
  for (int i = first; i < last; ++i)
    for (const Lane& lane : lanes_)
      results.push_back({lane, value_and_received(lane, i, 1), outputs_[i - first] + lane.id});
  finish_round(results);
}

template class EncodedRelaySum<float>;
template class EncodedRelaySum<double>;

}  // namespace skewbench::relaysum
