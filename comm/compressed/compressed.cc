#include "comm/compressed/compressed.h"

#include <algorithm>

#include "comm/exchange/all_gather.h"
#include "comm/exchange/message_memory.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/mix/mix.h"

namespace skewbench::compressed {

template <class T>
Compressed<T>::Compressed(exchange::Exchange& exchange, const codec::Choice& choice, bool has_feedback,
                          const Layout& layout, int64_t exchanged, uint64_t seed, int listener)
    : exchange_(exchange), codec_(choice, layout, exchanged, exchange.memory(), seed), exchanged_(exchanged),
      listener_(listener) {
  REQUIRE(exchange.topology().lanes == 1, "codec {} sends whole vectors, but {} splits them over {} graphs",
          choice.canonical_name(), exchange.topology().name, exchange.topology().lanes);
  channel_ = exchange.open({.name = "compressed",
                            .element_bytes = 4,
                            .bound = codec_.words(),
                            .fixed_length = listener < 0,
                            .is_read_in_place = true});
  const int64_t words = exchange::budget_messages(exchange, codec_.words());
  for (int i = 0; i < exchange.placement().local(); ++i) messages_.emplace_back(exchange.memory(), words);
  if (has_feedback) residual_ = exchange.state().declare_worker("compressed.kept", scalar_type<T>(), layout.size());
}

template <class T>
std::span<uint32_t> Compressed<T>::message(int worker) {
  Buffer<uint32_t>& words = messages_[static_cast<std::size_t>(worker - exchange_.placement().first())];
  return {words.data(), static_cast<std::size_t>(words.size())};
}

/// out += weight * x
template <class T>
void Compressed<T>::add_scaled(T weight, const T* x, int64_t count, T* out) {
  const mix::Input<T> inputs[] = {{out, 1, 1}, {x, 1, weight}};
  mix::mix<T>(exchange_.memory(), inputs, count, out, 1);
}

/// residual -= q_i
template <class T>
void Compressed<T>::subtract_sent(int worker, T* residual) {
  const int64_t done = codec_.subtract_sparse(round_, message(worker).data(), residual);
  for (const codec::Range block : codec_.blocks()) {
    if (block.end <= done) continue;
    const int64_t begin = std::max(block.begin, done);
    const T* const sent = codec_.decode_block(round_, message(worker), block) + (begin - block.begin);
    add_scaled(static_cast<T>(-codec_.weight()), sent, block.end - begin, residual + begin);
  }
}

template <class T>
void Compressed<T>::agree(const exchange::VectorOf<const T>& input) {
  if (codec_.scales() == 0) return;
  const exchange::Placement& placement = exchange_.placement();
  const auto each = static_cast<std::size_t>(codec_.scales());
  std::vector<float> own(each * static_cast<std::size_t>(placement.local()));
  for (int i = placement.first(); i < placement.last(); ++i)
    codec_.propose(round_, i, input(i),
                   std::span(own).subspan(each * static_cast<std::size_t>(i - placement.first()), each));
  const auto bytes = std::as_bytes(std::span(own));
  const std::vector<std::byte> all = exchange::all_gather_bytes(exchange_.communicator(), placement, exchange_.meter(),
                                                                {bytes.begin(), bytes.end()}, 4 * codec_.scales());
  codec_.agree(round_, {reinterpret_cast<const float*>(all.data()), all.size() / 4});
}

template <class T>
void Compressed<T>::run(int64_t phase, const exchange::VectorOf<const T>& source) {
  exchange_.release();  // without a call to add(), other ranks may still be reading the last messages
  phase_ = phase;
  round_ = exchange_.rounds();
  const exchange::Placement& placement = exchange_.placement();
  const auto residual = [&](int i) { return exchange_.state().template worker<T>(residual_, i).data(); };
  const auto input = [&](int i) -> const T* { return residual_ < 0 ? source(i) : residual(i); };
  {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::encode);
    for (int i = placement.first(); i < placement.last() && residual_ >= 0; ++i)
      add_scaled(1, source(i), exchanged_, residual(i));
    agree(input);
    for (int i = placement.first(); i < placement.last(); ++i) {
      codec_.encode(round_, i, input(i), message(i).data());
      exchange_.post(channel_, i, {message(i).data(), i == listener_ ? 0 : codec_.words()});
      if (residual_ >= 0) subtract_sent(i, residual(i));
    }
  }
  exchange_.run(phase, {channel_});
}

/// Appends what the message of worker `from` adds to the sums of worker `to`, if that is local.
template <class T>
void Compressed<T>::list_addends(int from, int to, const std::vector<Sum>& sums) {
  if (!exchange_.placement().hosts(to)) return;
  for (const auto& [weights, out] : sums) {
    const topology::MixingRow& row = weights.rows[static_cast<std::size_t>(to)];
    const auto at = std::lower_bound(row.worker.begin(), row.worker.end(), from);
    if (at == row.worker.end() || *at != from) continue;
    const exchange::Slice slice =
        from == to ? exchange::Slice{message(to).data(), codec_.words()} : exchange_.received(channel_, from, to);
    REQUIRE(!slice.lost(), "compression does not tolerate message loss, but worker {} lost the message from worker {}",
            to, from);
    const double weight = row.weight[static_cast<std::size_t>(at - row.worker.begin())] * codec_.weight();
    addends_.push_back(
        {from, {slice.as<uint32_t>(), static_cast<std::size_t>(slice.count)}, static_cast<T>(weight), out(to)});
  }
}

/// Goes through the vectors block by block, so that each sum passes through the cache once and decoded values never
/// leave it. Each message is decoded once for all its receivers on this rank.
template <class T>
void Compressed<T>::add(const std::vector<Sum>& sums) {
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  addends_.clear();
  for (int from = 0; from < exchange_.placement().workers(); ++from) {
    list_addends(from, from, sums);
    for (const int to : exchange_.topology().graph(phase_).out(from)) list_addends(from, to, sums);
  }
  for (const codec::Range block : codec_.blocks()) {
    const T* decoded = nullptr;
    int decoded_from = -1;
    for (const Addend& addend : addends_) {
      if (addend.from != decoded_from) {
        const exchange::PhaseTimer decoding(exchange_.meter(), exchange::Phase::decode);
        decoded = codec_.decode_block(round_, addend.message, block);
        decoded_from = addend.from;
      }
      add_scaled(addend.weight, decoded, block.size(), addend.out + block.begin);
    }
  }
  exchange_.release();
}

template class Compressed<float>;
template class Compressed<double>;

}  // namespace skewbench::compressed
