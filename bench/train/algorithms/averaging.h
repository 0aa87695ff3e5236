// Averaging schemes for algorithms: RelaySum on a tree, and all-reduce over all workers.
// Gossip is in step_halves.h.
#pragma once

#include <optional>
#include <vector>

#include "bench/train/step/context.h"
#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"
#include "comm/compressed/compressed.h"
#include "comm/relaysum/encoded_relaysum.h"
#include "comm/relaysum/relaysum.h"

namespace skewbench::train {

/// RelaySum averaging on a tree. Every worker's value arrives exactly once,
/// delayed by its distance (comm/relaysum/relaysum.h). With a codec, the values must be models.
template <class T>
class RelayAverage {
 public:
  explicit RelayAverage(Context<T>& ctx) : ctx_(ctx) {
    if (ctx.hyper().codec.is_none())
      exact_.emplace(ctx.exchange(), ctx.exchanged());
    else
      encoded_.emplace(ctx.exchange(), ctx.hyper().codec, ctx.layout(), ctx.exchanged(), ctx.hyper().seed,
                       ctx.initial());
  }

  /// Calls prepare(i) to write source(i), then sets destination(i) to the mean of all values. reference(i) replaces
  /// missing values (null means zero). Without a reference, the mean covers only the values that have arrived.
  template <class Prepare>
  void average(Prepare prepare, const Vectors<T>& source, const Vectors<T>& destination,
               const exchange::VectorOf<const T>& reference) {
    const auto run = [&](auto& relay) {
      ctx_.exchange().overlap(
          ctx_.exchange().rounds(), prepare, [&] { relay.begin(source); }, [&] { relay.end(destination, reference); });
    };
    if (exact_)
      run(*exact_);
    else
      run(*encoded_);
    ctx_.for_each_worker([&](int i) { ctx_.copy_unexchanged(source(i), destination(i)); });
  }

 private:
  Context<T>& ctx_;
  std::optional<relaysum::RelaySum<T>> exact_;
  std::optional<relaysum::EncodedRelaySum<T>> encoded_;
};

/// The mean by all-reduce. With another codec than bf16 or int8, each worker sends its message to all others,
/// and every rank decodes and sums them.
template <class T>
class AllReduceMean {
 public:
  explicit AllReduceMean(Context<T>& ctx) : AllReduceMean(ctx, ctx.hyper().codec) {}
  /// `codec` is that of the run, or none.
  AllReduceMean(Context<T>& ctx, const codec::Choice& codec)
      : ctx_(ctx), weight_(static_cast<std::size_t>(ctx.workers()), 1.0 / ctx.workers()) {
    if (codec.is_none()) {
      std::optional<all_reduce::Method> method;
      if (ctx.hyper().reduces_by_library) method = all_reduce::Method{all_reduce::Method::library};
      all_reduce_.emplace(ctx.exchange().transport(), ctx.exchange().placement(), ctx.meter(), ctx.exchanged(), method);
      return;
    }
    if (codec.is_low_precision()) {
      encoded_.emplace(ctx.exchange().transport(), ctx.exchange().placement(), ctx.meter(), ctx.encoding(),
                       codec.group_size());
      return;
    }
    compressed_.emplace(ctx.exchange(), codec, codec.has_feedback(), ctx.layout(), ctx.exchanged(), ctx.hyper().seed);
    sum_ = Buffer<T>(ctx.memory(), ctx.exchanged());
    for_one_.rows.resize(weight_.size());
    topology::MixingRow& row = for_one_.rows[static_cast<std::size_t>(ctx.first())];
    row = {.worker = {}, .weight = weight_};
    for (int j = 0; j < ctx.workers(); ++j) row.worker.push_back(j);
  }

  /// Returns sum_j weight[j] source(j) over all workers: ctx.exchanged() elements, valid until the next call.
  /// Throws with another codec than bf16 or int8.
  const T* reduce(const Vectors<T>& source, const std::vector<double>& weight) {
    if (encoded_) return encoded_->combine(weight, source);
    REQUIRE(all_reduce_, "codec {} supports means but not weighted sums", ctx_.hyper().codec.canonical_name());
    return all_reduce_->combine(weight, source);
  }
  /// Like reduce(), over some workers, where weight[k] is that of members[k].
  const T* reduce_subset(const std::vector<int>& members, const Vectors<T>& source, const std::vector<double>& weight) {
    if (encoded_) return encoded_->combine_among(members, weight, source);
    return all_reduce_.value().combine_among(members, weight, source);
  }
  /// 1/n sum_j source(j).
  const T* reduce(const Vectors<T>& source) {
    if (!compressed_) return reduce(source, weight_);
    compressed_->run(/*phase=*/0, source);
    ctx_.zero(sum_.data(), ctx_.exchanged());
    compressed_->add({{for_one_, [this](int) { return sum_.data(); }}});
    return sum_.data();
  }

 private:
  Context<T>& ctx_;
  std::vector<double> weight_;
  std::optional<all_reduce::AllReduce<T>> all_reduce_;
  std::optional<all_reduce::EncodedAllReduce<T>> encoded_;
  std::optional<compressed::Compressed<T>> compressed_;
  topology::MixingMatrix for_one_;  // only the rank's first worker decodes; the others share its sum
  Buffer<T> sum_;
};

}  // namespace skewbench::train
