// The two halves of a typical step: LocalStep (gradient and optimiser) and GossipAverage.
// Both follow --absence by themselves, and GossipAverage follows --codec.
#pragma once

#include "bench/train/step/context.h"
#include "comm/gossip/gossip.h"

namespace skewbench::train {

/// A worker's local optimiser step, h_i = x_i - lr d_i. Its moments, if any, are never exchanged.
///   d_i = g_i + beta m_i       --momentum-kind nesterov, m_i <- beta m_i + g_i
///   d_i = m_i                  --momentum-kind heavy_ball
///   d_i = Adam's               --optimizer adam; adamw adds the weight decay to d_i instead of g_i
template <class T>
class LocalStep {
 public:
  /// Declares the moments; SGD has none if --momentum is 0.
  explicit LocalStep(Context<T>& ctx) : ctx_(ctx) {
    if (ctx.hyper().momentum != 0 || ctx.hyper().is_adam) momentum_ = ctx.vectors("momentum");
    if (ctx.hyper().is_adam) second_moment_ = ctx.vectors("second_moment");
  }

  /// out <- one step from x_i on the worker's next batch. With `keep_momentum` the moments are read but not updated.
  /// An absent worker takes none, so out <- x_i.
  void take(int worker, T* out, bool keep_momentum = false) {
    if (ctx_.is_absent(worker)) {
      if (out != ctx_.x(worker)) ctx_.copy(ctx_.x(worker), out);
      return;
    }
    ctx_.train_and_step(worker, ctx_.worker_optimizer(worker), out, {momentum(worker), !keep_momentum},
                        {second_moment(worker), !keep_momentum});
  }

  /// The same with a given gradient. out may be x_i.
  void update(int worker, const T* gradient, T* out, bool keep_momentum = false) {
    ctx_.optimizer_step(ctx_.optimizer(), ctx_.x(worker), gradient, out, {momentum(worker), !keep_momentum},
                        {second_moment(worker), !keep_momentum});
  }

  /// out <- one step from `from` instead of x_i. The gradient must already include the weight decay, as Times::decay.
  void update_from(int worker, const T* from, const T* gradient, T* out) {
    sgd::Options optimizer = ctx_.optimizer();
    if (!optimizer.decoupled_decay) optimizer.weight_decay = 0;
    ctx_.optimizer_step(optimizer, from, gradient, out, {momentum(worker)}, {second_moment(worker)});
  }

  void reset(int worker) {  ///< clears the moments
    for (T* moment : {momentum(worker), second_moment(worker)})
      if (moment) ctx_.zero(moment, ctx_.layout().size());
  }

  T* momentum(int worker) { return momentum_ ? (*momentum_)(worker) : nullptr; }
  T* second_moment(int worker) { return second_moment_ ? (*second_moment_)(worker) : nullptr; }

 private:
  Context<T>& ctx_;
  std::optional<Vectors<T>> momentum_, second_moment_;
};

/// Whether gossip can send differences. A worker must then receive every message of its neighbours.
inline bool allows_differences(const topology::Topology& topology, const Hyperparameters& hyper) {
  return topology.named().period == 1 && !hyper.absence.any();
}

/// What gossip encodes with a codec.
enum class Encodes {
  values,
  model_differences,  ///< for a single vector that starts at the initial model; values unless allows_differences()
};

/// gossip.average(prepare, {{half, ctx.x}}) calls prepare(i) to write half(i),
/// then sets x_i <- sum_j w_ij half_j over i and its in-neighbours (comm/gossip/gossip.cc).
/// A round can carry several vectors. Local running statistics are copied from the source.
/// prepare(i) follows the rule of Context::for_each_worker_in_parallel().
template <class T>
struct GossipAverage : gossip::Gossip<T> {
  GossipAverage(Context<T>& ctx, Encodes encodes) : GossipAverage(ctx, {}, encodes) {}
  /// `weights` overrides the topology's mixing weights, with one matrix per graph.
  explicit GossipAverage(Context<T>& ctx, std::vector<topology::MixingMatrix> weights = {},
                         Encodes encodes = Encodes::values)
      : gossip::Gossip<T>(ctx.exchange(), ctx.exchanged(), std::move(weights), ctx.layout().size()) {
    if (ctx.hyper().absence.any()) this->leave_out([&ctx](int i) { return ctx.is_absent(i); });
    if (!ctx.hyper().codec.is_low_precision()) return;
    if (encodes == Encodes::model_differences && allows_differences(ctx.exchange().topology(), ctx.hyper()))
      this->encode_differences_as(ctx.encoding(), ctx.initial());
    else
      this->encode_as(ctx.encoding());
  }
};

}  // namespace skewbench::train
