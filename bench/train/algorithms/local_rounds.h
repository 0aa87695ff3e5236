// Rounds of local training between two exact averages, with all workers in every round. Moments are never averaged, and momentum=reset
// clears them after each round.
//
// With every=K a round has K steps, and all workers have the same weight p_i = 1/n.
// With epochs=E a round is that of McMahan et al.: every worker makes E passes over its own shard, each ending with a short batch if
// needed, and p_i is its share of all samples. The round lasts E epochs of the run. A worker's batches are spread evenly over those steps,
// so it may take several in one step, or none. The training loss weights all samples equally, but divides by the nominal samples of the
// steps, which may differ from those of a round by up to one step.
// With last=merge the short batch joins the one before it. With last=drop it is drawn with that one, but not trained on. A shard that is
// smaller than a batch is always one batch.
#pragma once

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

/// Returns the parameters that LocalRounds reads, followed by the algorithm's `own`. `every` is the default length of a round.
inline std::vector<Parameter> round_parameters(const char* every, std::vector<Parameter> own) {
  own.insert(own.begin(),
             {{"every", every, "1 ..", "steps between two averages"},
              {"epochs", "0", "0 ..", "local passes between two averages, which are then weighted by shard size; 0: use every"},
              {"momentum", "keep", "keep | reset", "whether the local moments survive an average"},
              {"last", "auto", "auto | drop | merge",
               "short last batches, which occur only with epochs; auto merges a single sample if the model fails on it"}});
  return own;
}

/// The base of federated algorithms. It runs the local steps, and a subclass decides what becomes of them.
template <class T>
class LocalRounds : public Algorithm {
 public:
  /// Throws if the parameters set both `every` and `epochs`, or if the task cannot train on a shard.
  explicit LocalRounds(Context<T>& c) : ctx(c) {
    const std::string& spelling = ctx.parameters().spelling();  // `every`, or a wrapping algorithm, would come before `epochs`
    REQUIRE(epochs_ == 0 || spelling.find(":epochs=") != spelling.npos, "{} sets the length of a round twice, by every and by epochs",
            spelling);
    REQUIRE(epochs_ <= 1'000'000, "epochs of {} must be at most 1000000, not {}", split_argument(spelling).name, epochs_);
    for (int i = 0; i < ctx.workers() && epochs_ > 0; ++i)
      REQUIRE(ctx.feed().shard_size(i) != 1 || why_not_one_.empty(),
              "{}: worker {} has only one sample, but {}; use another --skew or --seed", spelling, i, why_not_one_);
    double total = 0;
    for (int i = 0; i < ctx.workers(); ++i) total += weights.emplace_back(epochs_ > 0 ? ctx.feed().shard_size(i) : 1);
    for (double& weight : weights) weight /= total;
  }

  int64_t steps_since_average() const override { return since_average_; }

  std::string note() const override {
    int affected = 0;
    for (int i = 0; i < ctx.workers() && epochs_ > 0; ++i) affected += joins_last_batch(ctx.feed().shard_size(i));
    if (affected == 0) return "";
    if (last_ == "auto")
      return fmt::format(
          "{} of {} workers merge a last batch of one sample into the batch before it, because {} (the algorithm's "
          "parameter last=drop leaves short batches out)",
          affected, ctx.workers(), why_not_one_);
    return fmt::format("{} of {} workers {} the short last batch of each pass", affected, ctx.workers(), last_);
  }

  void step() override {
    const bool ends_round = epochs_ > 0 ? train_by_epochs() : train_by_steps();
    since_average_ = ends_round ? 0 : since_average_ + 1;
    if (!ends_round) return;
    const T* model = end_round();
    if (start_) ctx.copy(model, start_, ctx.exchanged());
    ctx.for_each_worker([&](int i) {
      ctx.copy(model, ctx.x(i), ctx.exchanged());
      for (T* moment : {local_.momentum(i), local_.second_moment(i)})
        if (resets && moment) ctx.zero(moment, ctx.layout().size());
    });
  }

 protected:
  /// Applies ctx.gradient() to x_i. Overrides add their corrections before or after it.
  virtual void local_step(int i, const sgd::Options& optimizer) {
    ctx.step_of(optimizer, ctx.x(i), ctx.gradient(), ctx.x(i), {local_.momentum(i)}, {local_.second_moment(i)});
  }
  /// Collective. Returns the model with which all workers start the next round: ctx.exchanged() elements.
  virtual const T* end_round() = 0;

  /// Collective. Returns sum_j p_j source(j), valid until the next call.
  const T* mean(const Vectors<T>& source) { return mean_.of(source, weights); }

  /// Declares a vector that always holds the model at the start of the round. Call it at most once, in a constructor.
  const T* remember_start() {
    start_ = ctx.shared_vector("round_start");
    ctx.copy(ctx.initial(), start_);
    return start_;
  }

  Context<T>& ctx;
  const bool resets = ctx.parameters().word("momentum") == "reset";
  std::vector<double> weights;  ///< p_i of all workers

 private:
  /// Trains every worker on one batch. Returns whether the round is over.
  bool train_by_steps() {
    ctx.for_each_worker_in_parallel([&](int i) {
      ctx.train(i, ctx.x(i), ctx.gradient());
      update(i, resets ? since_average_ : ctx.step());
    });
    return (ctx.step() + 1) % ctx.parameters().count("every") == 0;
  }

  /// Trains every worker on the batches that fall into this step. Returns whether the round is over.
  bool train_by_epochs() {
    const double length = std::max(1.0, ctx.steps_in(static_cast<double>(epochs_)));
    const int64_t begin = ctx.step() - since_average_, round = std::llround(static_cast<double>(begin) / length);
    const int64_t steps = std::llround(static_cast<double>(round + 1) * length) - begin, batch = ctx.hyper().batch;
    ctx.for_each_worker([&](int i) {
      const int64_t shard = ctx.feed().shard_size(i), per_pass = (shard + batch - 1) / batch - joins_last_batch(shard);
      const int64_t batches = epochs_ * per_pass;
      for (int64_t k = batches * since_average_ / steps; k < batches * (since_average_ + 1) / steps; ++k) {
        const bool ends_pass = (k + 1) % per_pass == 0;
        const int64_t count = ends_pass ? shard - (per_pass - 1) * batch : batch;
        Batch samples = ctx.draw(i, count);
        if (last_ == "drop") samples.count = std::min(count, batch);
        const double loss = ctx.loss_and_gradient(i, ctx.x(i), samples, ctx.gradient());
        ctx.record_loss_of_part(i, loss, count);
        update(i, resets ? k : round * batches + k);
      }
    });
    return since_average_ + 1 == steps;
  }

  /// Returns whether a pass over `shard` samples draws its short last batch together with the one before.
  bool joins_last_batch(int64_t shard) const {
    const int64_t batch = ctx.hyper().batch, rest = shard % batch;
    if (shard < batch || rest == 0) return false;
    return last_ != "auto" || (rest == 1 && !why_not_one_.empty());
  }

  /// Adam's bias correction needs the number of `earlier` updates in the moments.
  void update(int i, int64_t earlier) {
    sgd::Options optimizer = ctx.optimizer();
    optimizer.correct_moments(earlier);
    local_step(i, optimizer);
  }

  const int64_t epochs_ = ctx.parameters().count("epochs");
  const std::string last_ = ctx.parameters().word("last"), why_not_one_ = ctx.task().why_no_batch_of_one();
  LocalStep<T> local_{ctx};
  MeanOfAll<T> mean_{ctx};
  int64_t& since_average_ = ctx.template shared_record<int64_t>("steps_since_average")[0];
  T* start_ = nullptr;
};

}  // namespace skewbench::train
