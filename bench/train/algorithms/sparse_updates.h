// Broadcasts selected coordinates of every worker's vector, for Gaia and DGC.
//
// A message holds the values of all parts, then their int32 indices within each part: 64 bits per float coordinate.
// A part that is sent whole has no indices. The receiver either knows the parts or infers them from the message length.
// All workers select with the same scratch memory, so only accumulate() may run in parallel.
#pragma once

#include <algorithm>
#include <initializer_list>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

#include "bench/train/step/context.h"
#include "kernels/device/queue.h"
#include "kernels/quantize/sparse.h"

namespace skewbench::train {

/// A range of the flat vector of which k coordinates are sent.
struct SparsePart {
  int64_t offset, count, k;
  bool is_whole = false;  ///< always dense: k == count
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

  /// sum += share (to - from) over the exchanged elements. Running statistics always get the weight 1/n,
  /// because a sum over workers could make a variance negative.
  void accumulate(double share, const T* from, const T* to, T* sum) {
    const int64_t begin = ctx_.layout().statistics_begin();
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
    int32_t* indices = indices_.data();
    for (const SparsePart& part : parts) {
      if (part.is_whole) continue;
      const quantize::Sparse problem{part.count, part.k};
      if constexpr (std::is_same_v<T, float>) {
        device::run(memory_, quantize::TopK{problem, v + part.offset, indices});
      } else {
        const std::vector<float> rounded(v + part.offset, v + part.offset + part.count);
        quantize::run_host(quantize::TopK{problem, rounded.data(), indices});
      }
      indices += part.k;
    }
    take(worker, parts, v);
  }

  /// Moves the coordinates with |v / w| > threshold into the message (kernels/quantize/sparse.h).
  /// If at least half of the parameters qualify, it takes the whole vector, which needs no more bytes.
  /// Mixed running statistics are always taken.
  void take_significant(int worker, double threshold, const T* w, T* v) {
    const int64_t count = ctx_.layout().statistics_begin(), statistics = ctx_.exchanged() - count;
    int64_t found = 0;
    run(quantize::Significant<T>{{count, threshold}, v, w, indices_.data(), found_.data()});
    memory_.download(&found, found_.data(), sizeof found);
    take(worker,
         significant_parts(statistics + (2 * found >= ctx_.layout().parameters() ? count : elements(found, found))), v);
  }

  /// Infers the parts from the length of a take_significant() message.
  std::vector<SparsePart> significant_parts(int64_t length) const {
    const int64_t count = ctx_.layout().statistics_begin(), statistics = ctx_.exchanged() - count, size = sizeof(T);
    length -= statistics;
    return {{0, count, length == count ? count : length * size / (size + 4), length == count},
            {count, statistics, statistics, true}};
  }

  /// Zeroes `vector` at the indices in the worker's message.
  void clear_taken(int worker, T* vector) {
    const Message& message = of(worker);
    walk(message.parts, message.data.data(), [&](const SparsePart& part, const T*, const int32_t* indices) {
      if (indices) take_out(part, indices, vector, ignored_.data());
    });
  }

  void exchange() {
    ctx_.for_each_worker([&](int i) { ctx_.exchange().post(channel_, i, {of(i).data.data(), of(i).length}); });
    ctx_.exchange().run(ctx_.exchange().rounds(), {channel_});
  }

  /// Adds all workers' messages to `out` in worker order, skipping the parameters of `to` unless `with_own`.
  /// parts_of(length) returns a message's parts.
  template <class PartsOf>
  void add(int to, bool with_own, PartsOf parts_of, T* out) {
    for (int from = 0; from < ctx_.workers(); ++from) {
      const exchange::Slice slice = from == to ? exchange::Slice{of(to).data.data(), of(to).length}
                                               : ctx_.exchange().received(channel_, from, to);
      REQUIRE(from == to || !slice.lost(), "{} has no rule for lost messages, but worker {} lost one from worker {}",
              ctx_.parameters().spelling(), to, from);
      walk(parts_of(slice.count), slice.as<T>(), [&](const SparsePart& part, const T* values, const int32_t* indices) {
        if (from == to && !with_own && part.offset < ctx_.layout().statistics_begin()) return;
        T* const at = out + part.offset;
        if (!indices)
          mix({{at, 1, 1}, {values, 1, 1}}, part.count, at);
        else
          run(quantize::Scatter<T>{{part.count, part.k}, indices, values, at, true});
      });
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
  Message& of(int worker) { return messages_[static_cast<std::size_t>(worker - ctx_.first())]; }

  /// The length of a message, in elements.
  static int64_t elements(int64_t values, int64_t indices) {
    return values + (4 * indices + int64_t{sizeof(T)} - 1) / int64_t{sizeof(T)};
  }

  /// action(part, values, indices) for each part with coordinates; indices are null where it is sent whole.
  template <class Action>
  static void walk(const std::vector<SparsePart>& parts, const T* message, Action action) {
    const T* end = message;
    for (const SparsePart& part : parts) end += part.k;
    auto indices = reinterpret_cast<const int32_t*>(end);
    for (const SparsePart& part : parts) {
      if (part.k > 0) action(part, message, part.is_whole ? nullptr : indices);
      message += part.k;
      if (!part.is_whole) indices += part.k;
    }
  }

  void take_out(const SparsePart& part, const int32_t* indices, T* v, T* values) {
    run(quantize::Take<T>{{part.count, part.k}, indices, v + part.offset, values});
  }

  /// Builds the message from indices_.
  void take(int worker, std::vector<SparsePart> parts, T* v) {
    int64_t values = 0, indices = 0;
    for (const SparsePart& part : parts) {
      values += part.k;
      indices += part.is_whole ? 0 : part.k;
    }
    Message& message = of(worker);
    message.length = elements(values, indices);
    // Headroom makes reallocation rare.
    if (message.data.size() < message.length)
      message.data.at_least(std::min(2 * ctx_.exchanged(), message.length * 5 / 4));
    T* const data = message.data.data();
    memory_.copy(data + values, indices_.data(), 4 * indices);
    walk(parts, data, [&](const SparsePart& part, const T* at, const int32_t* chosen) {
      T* const out = data + (at - data);
      if (chosen) return take_out(part, chosen, v, out);
      ctx_.copy(v + part.offset, out, part.count);
      memory_.zero(v + part.offset, part.count * static_cast<int64_t>(sizeof(T)));
    });
    message.parts = std::move(parts);
  }

  Context<T>& ctx_;
  Memory memory_;
  Buffer<int32_t> indices_;  // for the message being built
  Buffer<int64_t> found_;
  Buffer<T> ignored_;
  std::vector<Message> messages_;  // [local worker]
  int channel_;
};

}  // namespace skewbench::train
