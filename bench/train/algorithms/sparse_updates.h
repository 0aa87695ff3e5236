// Broadcasts selected coordinates of every worker's vector, for Gaia and DGC.
//
// A message holds the values of all parts, then their int32 indices within each part: 64 bits per float coordinate.
// A part that is sent whole has no indices. The receiver either knows the parts or infers them from the message length.
// All workers select with the same scratch memory, so only accumulate() may run in parallel.
//
// Mixed running statistics are sent whole and averaged. Sparse ones are selected and summed like parameters, and take
// each batch with weight 0.001, as in kevinhsieh/non_iid_dml (batch_norm_layer.cu). That code starts them at 0 and
// divides by a running count, which tends to a constant. We start at mean 0 and variance 1, and keep no count.
#pragma once

#include <algorithm>
#include <cmath>
#include <initializer_list>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "bench/train/step/context.h"
#include "kernels/device/queue.h"
#include "kernels/quantize/segment_table.h"
#include "kernels/quantize/sparse.h"

namespace skewbench::train {

/// A range of the flat vector of which k coordinates are sent.
struct SparsePart {
  int64_t offset, count, k;
  bool is_whole = false;  ///< always dense: k == count

  bool operator==(const SparsePart&) const = default;
};

template <class T>
class SparseUpdates {
 public:
  /// Covers the exchanged elements. Requires a complete graph.
  explicit SparseUpdates(Context<T>& ctx)
      : ctx_(ctx), memory_(ctx.memory()), indices_(memory_, ctx.exchanged()), found_(memory_, 1),
        ignored_(memory_, ctx.exchanged()), messages_(static_cast<std::size_t>(ctx.last() - ctx.first())) {
    for (Message& message : messages_) message.data = Buffer<T>(memory_);
    channel_ = ctx.exchange().open(
        {.name = "sparse_updates", .element_bytes = sizeof(T), .bound = 2 * ctx.exchanged(), .fixed_length = false});
  }

  /// Returns the end of the elements that are subject to selection. Mixed running statistics follow.
  int64_t sparse_end() const {
    return ctx_.hyper().sparse_statistics ? ctx_.exchanged() : ctx_.layout().statistics_begin();
  }

  /// Returns a warning if sparse running statistics have yet to forget their initial values, or "".
  /// `update_weight` is the factor on each worker's updates.
  std::string short_run_warning(double update_weight) const {
    const bool has_sparse_statistics = sparse_end() > ctx_.layout().statistics_begin();
    const double decay_rate = ctx_.optimizer().statistic_momentum * update_weight * ctx_.workers();
    const int64_t min_steps = std::llround(-std::log(kSettledFraction) / decay_rate);
    const int64_t steps = ctx_.step() + 1;
    if (!has_sparse_statistics || steps >= min_steps) return "";
    return fmt::format(
        "sparse running statistics need at least {} steps to settle, so the scores after {} may be too low; train "
        "longer, or use --running-stats mixed",
        min_steps, steps);
  }

  /// sum += share (to - from) over the exchanged elements. Mixed running statistics get the weight 1/n,
  /// because a sum over workers could make a variance negative.
  void accumulate(double share, const T* from, const T* to, T* sum) {
    const int64_t begin = sparse_end();
    // This order keeps the difference of close vectors exact.
    const auto add_to = [&](int64_t at, int64_t count, T weight) {
      mix({{to + at, 1, weight}, {from + at, 1, -weight}, {sum + at, 1, 1}}, count, sum + at);
    };
    add_to(0, begin, static_cast<T>(share));
    if (ctx_.exchanged() > begin) add_to(begin, ctx_.exchanged() - begin, T{1} / static_cast<T>(ctx_.workers()));
  }

  /// Moves the largest coordinates of each part from v into the worker's next message, leaving zeros.
  /// Doubles are compared as floats.
  void take_largest(int worker, const std::vector<SparsePart>& parts, T* v) {
    arrange(parts);
    for (const quantize::Segment& s : sparse_.calls()) {
      int32_t* const indices = indices_.data() + s.indices_at;
      if constexpr (std::is_same_v<T, float>) {
        device::run(memory_, quantize::TopK{{s.count, s.k}, v + s.offset, indices, sparse_.view()});
      } else {
        const std::vector<float> rounded(v + s.offset, v + s.offset + s.count);
        quantize::run_host(quantize::TopK{{s.count, s.k}, rounded.data(), indices});
      }
    }
    take(worker, parts, v);
  }

  /// Moves the coordinates with |v / w| > threshold into the message (kernels/quantize/sparse.h).
  /// If at least half of the parameters qualify, it takes the whole vector, which needs no more bytes.
  /// Mixed running statistics are always taken.
  void take_significant(int worker, double threshold, const T* w, T* v) {
    const int64_t count = sparse_end(), statistics = ctx_.exchanged() - count;
    // Growing it later would free device memory, after which all CUDA graphs are captured again.
    if (memory_.on_device()) outgoing(worker).data.at_least(ctx_.exchanged());
    int64_t found = 0;
    run(quantize::Significant<T>{{count, threshold}, v, w, indices_.data(), found_.data()});
    memory_.download(&found, found_.data(), sizeof found);
    take(worker,
         significant_parts(statistics + (2 * found >= ctx_.layout().parameters() ? count : elements(found, found))), v);
  }

  /// Infers the parts from the length of a take_significant() message.
  std::vector<SparsePart> significant_parts(int64_t length) const {
    const int64_t count = sparse_end(), statistics = ctx_.exchanged() - count, size = sizeof(T);
    length -= statistics;
    return {{0, count, length == count ? count : length * size / (size + 4), length == count},
            {count, statistics, statistics, true}};
  }

  /// Zeroes `vector` at the indices in the worker's message.
  void clear_taken(int worker, T* vector) {
    const Message& message = outgoing(worker);
    arrange(message.parts);
    take_out(message_indices(message.data.data()), vector, ignored_.data());
  }

  void exchange() {
    ctx_.for_each_worker(
        [&](int i) { ctx_.exchange().post(channel_, i, {outgoing(i).data.data(), outgoing(i).length}); });
    ctx_.exchange().run(ctx_.exchange().rounds(), {channel_});
  }

  /// Adds all workers' messages to `out` in worker order, skipping what `to` selected unless `with_own`.
  /// message_parts(length) returns a message's parts.
  template <class MessageParts>
  void add(int to, bool with_own, MessageParts message_parts, T* out) {
    for (int from = 0; from < ctx_.workers(); ++from) {
      const exchange::Slice slice = from == to ? exchange::Slice{outgoing(to).data.data(), outgoing(to).length}
                                               : ctx_.exchange().received(channel_, from, to);
      REQUIRE(from == to || !slice.lost(), "{} has no rule for lost messages, but worker {} lost one from worker {}",
              ctx_.parameters().canonical_name(), to, from);
      arrange(message_parts(slice.count), from == to && !with_own ? sparse_end() : 0);
      const T* const values = slice.as<T>();
      whole_.transfer(quantize::TransferKind::add, values, out);
      for (const quantize::Segment& s : sparse_.calls()) {
        const int32_t* const indices = message_indices(values) + s.indices_at;
        run(quantize::Scatter<T>{{s.count, s.k}, indices, values + s.at, out + s.offset, true, sparse_.view()});
      }
    }
  }

 private:
  struct Message {
    Buffer<T> data;
    int64_t length = 0;
    std::vector<SparsePart> parts{};
  };
  template <class Arguments>
  void run(const Arguments& arguments) {
    if constexpr (std::is_same_v<T, float>)
      device::run(memory_, arguments);
    else
      quantize::run_host(arguments);  // doubles are always on the host
  }
  void mix(std::initializer_list<mix::Input<T>> inputs, int64_t count, T* out) {
    mix::mix<T>(memory_, std::span(inputs.begin(), inputs.size()), count, out, 1);
  }
  Message& outgoing(int worker) { return messages_[static_cast<std::size_t>(worker - ctx_.first())]; }

  /// The length of a message, in elements.
  static int64_t elements(int64_t values, int64_t indices) {
    return values + (4 * indices + int64_t{sizeof(T)} - 1) / int64_t{sizeof(T)};
  }

  /// Sets the tables and counts for a message with these parts. The tables omit parts before offset `begin`.
  void arrange(const std::vector<SparsePart>& parts, int64_t begin = 0) {
    if (parts == arranged_ && begin == arranged_begin_) return;
    std::vector<quantize::Segment> sparse, whole;
    value_count_ = 0;
    index_count_ = 0;
    for (const SparsePart& part : parts) {
      std::vector<quantize::Segment>& segments = part.is_whole ? whole : sparse;
      if (part.k > 0 && part.offset >= begin)
        segments.push_back({part.offset, part.count, value_count_, part.k, index_count_});
      value_count_ += part.k;
      if (!part.is_whole) index_count_ += part.k;
    }
    sparse_.assign(std::move(sparse));
    whole_.assign(std::move(whole));
    arranged_ = parts;
    arranged_begin_ = begin;
  }

  const int32_t* message_indices(const T* message) const {
    return reinterpret_cast<const int32_t*>(message + value_count_);
  }

  void take_out(const int32_t* indices, T* v, T* values) {
    for (const quantize::Segment& s : sparse_.calls())
      run(quantize::Take<T>{{s.count, s.k}, indices + s.indices_at, v + s.offset, values + s.at, sparse_.view()});
  }

  /// Builds the message from indices_.
  void take(int worker, std::vector<SparsePart> parts, T* v) {
    arrange(parts);
    Message& message = outgoing(worker);
    message.length = elements(value_count_, index_count_);
    // Headroom makes reallocation rare.
    if (message.data.size() < message.length)
      message.data.at_least(std::min(2 * ctx_.exchanged(), message.length * 5 / 4));
    T* const data = message.data.data();
    memory_.copy(data + value_count_, indices_.data(), 4 * index_count_);
    take_out(indices_.data(), v, data);
    whole_.transfer(quantize::TransferKind::pack, v, data);
    whole_.transfer<T>(quantize::TransferKind::zero, nullptr, v);
    message.parts = std::move(parts);
  }

  Context<T>& ctx_;
  Memory memory_;
  Buffer<int32_t> indices_;  // for the message being built
  Buffer<int64_t> found_;
  Buffer<T> ignored_;
  std::vector<Message> messages_;  // [local worker]
  int channel_;

  // Set by arrange().
  std::vector<SparsePart> arranged_;
  int64_t arranged_begin_ = 0, value_count_ = 0, index_count_ = 0;
  quantize::SegmentTable sparse_{memory_}, whole_{memory_};
};

}  // namespace skewbench::train
