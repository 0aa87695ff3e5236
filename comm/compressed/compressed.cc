#include "comm/compressed/compressed.h"

#include <algorithm>

#include "comm/exchange/all_gather.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/mix/mix.h"

namespace skewbench::compressed {

template <class T>
Compressed<T>::Compressed(exchange::Exchange& exchange, const codec::Choice& choice, bool has_feedback, const Layout& layout,
                          int64_t exchanged, uint64_t seed, int listener)
    : exchange_(exchange), codec_(choice, layout, exchanged, exchange.memory(), seed), exchanged_(exchanged), listener_(listener),
      decoded_(exchange.memory(), exchanged) {
  REQUIRE(exchange.topology().lanes == 1, "codec {} sends whole vectors, but {} splits them over {} graphs", choice.spelling(),
          exchange.topology().name, exchange.topology().lanes);
  channel_ = exchange.open(
      {.name = "compressed", .element_bytes = 4, .bound = codec_.words(), .fixed_length = listener < 0, .is_read_in_place = true});
  for (int i = 0; i < exchange.placement().local(); ++i) messages_.emplace_back(exchange.memory(), codec_.words());
  if (has_feedback) kept_ = exchange.state().declare_worker("compressed.kept", scalar_type<T>(), layout.size());
}

template <class T>
void Compressed<T>::combine(const T* a, double weight, const T* b, T* out) {
  const mix::Input<T> inputs[] = {{a, 1, 1}, {b, 1, static_cast<T>(weight)}};
  mix::mix<T>(exchange_.memory(), inputs, exchanged_, out, 1);
}

template <class T>
void Compressed<T>::agree(const exchange::VectorOf<const T>& given) {
  if (codec_.scales() == 0) return;
  const exchange::Placement& placement = exchange_.placement();
  const auto each = static_cast<std::size_t>(codec_.scales());
  std::vector<float> own(each * static_cast<std::size_t>(placement.local()));
  for (int i = placement.first(); i < placement.last(); ++i)
    codec_.propose(round_, i, given(i), std::span(own).subspan(each * static_cast<std::size_t>(i - placement.first()), each));
  const auto bytes = std::as_bytes(std::span(own));
  const std::vector<std::byte> all =
      exchange::all_gather_bytes(exchange_.communicator(), placement, exchange_.meter(), {bytes.begin(), bytes.end()}, 4 * codec_.scales());
  codec_.agree(round_, {reinterpret_cast<const float*>(all.data()), all.size() / 4});
}

template <class T>
void Compressed<T>::run(int64_t phase, const exchange::VectorOf<const T>& source) {
  exchange_.release();  // without a call to add(), other ranks may still be reading the last messages
  phase_ = phase;
  round_ = exchange_.rounds();
  const exchange::Placement& placement = exchange_.placement();
  const auto kept = [&](int i) { return exchange_.state().template worker<T>(kept_, i).data(); };
  const auto given = [&](int i) -> const T* { return kept_ < 0 ? source(i) : kept(i); };
  {
    const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::encode);
    for (int i = placement.first(); i < placement.last() && kept_ >= 0; ++i) combine(kept(i), 1, source(i), kept(i));
    agree(given);
    for (int i = placement.first(); i < placement.last(); ++i) {
      codec_.encode(round_, i, given(i), message(i));
      exchange_.post(channel_, i, {message(i), i == listener_ ? 0 : codec_.words()});
      if (kept_ < 0) continue;
      codec_.decode(round_, {message(i), static_cast<std::size_t>(codec_.words())}, decoded_.data());
      combine(kept(i), -codec_.weight(), decoded_.data(), kept(i));
    }
  }
  exchange_.run(phase, {channel_});
}

/// Decodes each message once for all its receivers on this rank.
template <class T>
void Compressed<T>::add(const std::vector<Sum>& sums) {
  const exchange::Placement& placement = exchange_.placement();
  const exchange::PhaseTimer timer(exchange_.meter(), exchange::Phase::mix);
  for (int from = 0; from < placement.workers(); ++from) {
    bool is_decoded = false;
    const auto add_to = [&](int i) {
      for (const auto& [weights, out] : sums) {
        const topology::MixingRow& row = weights.rows[static_cast<std::size_t>(i)];
        const auto at = std::lower_bound(row.worker.begin(), row.worker.end(), from);
        if (at == row.worker.end() || *at != from) continue;
        const exchange::Slice slice = from == i ? exchange::Slice{message(i), codec_.words()} : exchange_.received(channel_, from, i);
        REQUIRE(!slice.lost(), "compression does not tolerate message loss, but worker {} lost the message from worker {}", i, from);
        if (!is_decoded) {
          const exchange::PhaseTimer decoding(exchange_.meter(), exchange::Phase::decode);
          codec_.decode(round_, {slice.as<uint32_t>(), static_cast<std::size_t>(slice.count)}, decoded_.data());
        }
        is_decoded = true;
        combine(out(i), row.weight[static_cast<std::size_t>(at - row.worker.begin())] * codec_.weight(), decoded_.data(), out(i));
      }
    };
    if (placement.hosts(from)) add_to(from);
    for (const int to : exchange_.topology().graph(phase_).out(from))
      if (placement.hosts(to)) add_to(to);
  }
  exchange_.release();
}

template class Compressed<float>;
template class Compressed<double>;

}  // namespace skewbench::compressed
