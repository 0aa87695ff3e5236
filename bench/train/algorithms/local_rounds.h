// Rounds of local training between two all-reduces. Moments are never averaged,
// and momentum=reset clears them after each round. With --last-round average, the run's last step cuts its round short.
//
// With every=K a round has K steps, and all workers have the same weight p_i = 1/n.
// With epochs=E a round is that of McMahan et al.: every worker makes E passes over its own shard,
// each ending with a short batch if needed, and p_i is its fraction of all samples. The round has as many
// steps as E passes over a shard of the mean size. A worker's batches are spread evenly over those steps,
// so it may take several in one step, or none. The training loss weights all samples equally. With full participation,
// it divides by the nominal samples of the steps, which may differ from those of a round by up to one step.
// With last=merge the short batch joins the one before it. With last=drop it is drawn with that one,
// but not trained on. A shard that is smaller than a batch is always one batch.
//
// With fraction < 1 or --absence, a round has only some workers as members (participation.h),
// and the mean weighs them by p_i / sum p_j. The others neither compute nor send, and keep their moments.
// They are evaluated with the common model. A round without members only advances the simulated time.
// With a codec, a member that has missed rounds could not apply a change, so all members download the rounded model.
// Their change from that is added to the unrounded common model, so the downloads' errors do not accumulate.
#pragma once

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"
#include "bench/train/algorithms/participation.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/device/queue.h"

namespace skewbench::train {

/// Returns the parameters that LocalRounds reads, followed by the algorithm's `own`.
/// `every` is the default length of a round.
inline std::vector<Parameter> round_parameters(const char* every, std::vector<Parameter> own) {
  own.insert(
      own.begin(),
      {{"every", every, "1 ..", "steps between two averages"},
       {"epochs", "0", "0 ..",
        "local passes between two averages, which are then weighted by shard size; 0: use every"},
       {"fraction", "1", "(0, 1]", "fraction of the workers that is sampled for a round, rounded, and at least one"},
       {"momentum", "keep", "keep | reset", "whether the local moments are kept after averaging"},
       {"last", "auto", "auto | drop | merge",
        "short last batches, which occur only with epochs; auto merges a single sample if the model fails on it"}});
  return own;
}

/// AlgorithmEntry::ends_round for those parameters. The length of a round by epochs depends on the data.
inline bool ends_local_round(const Parameters& parameters, int64_t steps) {
  return parameters.count("epochs") == 0 && is_multiple_of_every(parameters, steps);
}

/// The base of federated algorithms. It runs the local steps, and a subclass aggregates the results.
template <class T>
class LocalRounds : public Algorithm {
 public:
  /// Throws if the parameters set both `every` and `epochs`, or if the task cannot train on a shard.
  explicit LocalRounds(Context<T>& c) : ctx(c) {
    // `every`, or a wrapping algorithm, would come before `epochs`.
    const std::string& canonical_name = ctx.parameters().canonical_name();
    REQUIRE(epochs_ == 0 || canonical_name.contains(":epochs="),
            "{} sets the length of a round by every, so omit epochs", canonical_name);
    const int64_t every = ctx.parameters().count("every");
    REQUIRE(every <= 1'000'000'000, "every of {} must be at most 1000000000, not {}",
            split_argument(canonical_name).name, every);
    REQUIRE(epochs_ <= 1'000'000, "epochs of {} must be at most 1000000, not {}", split_argument(canonical_name).name,
            epochs_);
    for (int i = 0; i < ctx.workers() && epochs_ > 0; ++i)
      REQUIRE(ctx.feed().shard_size(i) != 1 || why_not_one_.empty(),
              "{}: worker {} has only one sample, but {}; use another --skew or --seed", canonical_name, i,
              why_not_one_);
    double total = 0;
    for (int i = 0; i < ctx.workers(); ++i) total += weights_.emplace_back(epochs_ > 0 ? ctx.feed().shard_size(i) : 1);
    for (double& weight : weights_) weight /= total;
    if (is_partial) prepare_partial_rounds();
    if (!ctx.hyper().codec.is_none()) remember_start();
  }

  int64_t steps_since_average() const override { return round_.members.empty() ? 0 : since_average_; }

  std::string note() const override {
    if (epochs_ == 0 && last_ != "auto")
      return fmt::format("last={} has no effect without the algorithm's parameter epochs", last_);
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

  std::string closing_warning() override {
    if (!ctx.hyper().absence.any()) return "";
    int64_t empty = 0;
    for (Round round; round.end <= ctx.step(); empty += round.members.empty()) move_to(round.end, round);
    if (empty == 0) return "";
    return fmt::format("in {} of {} rounds no worker was present in all steps, so nobody trained", empty,
                       round_.number + 1);
  }

  void step() override {
    move_to(ctx.step(), round_);
    if (round_.members.empty()) ctx.idle_step();
    if (is_partial && since_average_ == 0) begin_partial_round();
    if (epochs_ > 0)
      for_each_member([&](int i) { train_by_epochs(i); });
    else
      for_each_member([&](int i) { train_one_batch(i); }, /*in_parallel=*/true);
    since_average_ = ctx.step() + 1 == round_.end || ctx.ends_last_round() ? 0 : since_average_ + 1;
    if (since_average_ > 0 || round_.members.empty()) return;
    const T* model = end_round();
    if (start_) ctx.copy(model, start_, ctx.exchanged());
    for_each_member([&](int i) {
      ctx.copy(model, ctx.x(i), ctx.exchanged());
      if (resets) local_.reset(i);
    });
  }

 protected:
  /// Applies ctx.gradient() to x_i. Overrides add their corrections before or after it.
  virtual void local_step(int i, const sgd::Options& optimizer) {
    ctx.optimizer_step(optimizer, ctx.x(i), ctx.gradient(), ctx.x(i), {local_.momentum(i)}, {local_.second_moment(i)});
  }
  /// Collective. Returns the model with which the next round starts: ctx.exchanged() elements.
  virtual const T* end_round() = 0;

  /// Calls action(i) for the local members of this round. See Context::for_each_worker_in_parallel() for the flag.
  void for_each_member(const std::function<void(int)>& action, bool in_parallel = false) {
    const std::vector<int>& all = round_.members;
    const auto place = [&](int worker) {
      return static_cast<int>(std::ranges::lower_bound(all, worker) - all.begin());
    };
    device::run_on_streams(in_parallel ? ctx.memory() : Memory(), place(ctx.first()), place(ctx.last()),
                           [&](int k) { action(all[static_cast<std::size_t>(k)]); });
  }

  /// Returns sum_j p_j over the members.
  double total_member_weight() const {
    if (!is_partial) return 1;
    double sum = 0;
    for (const int j : round_.members) sum += worker_weight(j);
    return sum;
  }

  /// Collective. Returns the weighted mean of the members' vectors, valid until the next call.
  const T* mean(const Vectors<T>& source) {
    if (!is_partial) return mean_.reduce(source, weights_);
    std::vector<double> weights;
    const double total = total_member_weight();
    for (const int j : round_.members) weights.push_back(worker_weight(j) / total);
    return mean_.reduce_subset(round_.members, source, weights);
  }

  /// Collective. Averages the members' models. With a codec they send the round's change, which is much smaller
  /// than a model and so has less rounding error. That overwrites their x_i.
  const T* mean_model() {
    if (ctx.hyper().codec.is_none()) return mean(ctx.x);
    for_each_member([&](int i) { ctx.combine_parameters({{1, ctx.x(i)}, {-1, local_start()}}, ctx.x(i)); });
    T* const model = mean_model_.at_least(ctx.exchanged());
    ctx.copy(mean(ctx.x), model, ctx.exchanged());
    ctx.combine_parameters({{1, model}, {1, start_}}, model);
    return model;
  }

  /// Collective. Averages a scalar. With partial participation it is sent with the vectors:
  /// it costs its bytes up and down, but no time.
  double scalar_mean(const std::function<double(int)>& number) {
    std::vector<double> terms;
    ctx.for_each_worker([&](int i) { terms.push_back(worker_weight(i) * number(i)); });
    if (!is_partial) {
      terms = ctx.all_gather(terms);
    } else {
      terms = ctx.collect([&](int i) { return terms[static_cast<std::size_t>(i - ctx.first())]; });
      for_each_member([&](int i) { ctx.meter().ledger.to_all(i).payload += 2 * int64_t{sizeof(double)}; });
    }
    double sum = 0;
    for (const int j : round_.members) sum += terms[static_cast<std::size_t>(j)];
    return sum / total_member_weight();
  }

  /// Returns a vector that always holds the model at the start of the round. Call it in a constructor.
  const T* remember_start() {
    if (start_) return start_;
    start_ = ctx.shared_vector("round_start");
    ctx.copy(ctx.initial(), start_);
    return start_;
  }
  /// Like remember_start(), but the vector holds that model as the members received it.
  const T* local_start() { return rounded_start_ ? rounded_start_ : remember_start(); }

  Context<T>& ctx;
  const bool resets = ctx.parameters().word("momentum") == "reset";
  const bool is_partial = ctx.hyper().partial_participation;

 private:
  double worker_weight(int worker) const { return weights_[static_cast<std::size_t>(worker)]; }

  void prepare_partial_rounds() {
    remember_start();
    if (!ctx.hyper().codec.is_none()) rounded_start_ = ctx.shared_vector("rounded_start");
    rounds_taken_ = ctx.state().declare_worker("rounds_taken", ScalarType::i64, 1, Location::host);
    ctx.record("rounds", "rounds in which a worker has taken part",
               [this](int i) { return static_cast<double>(rounds_taken(i)); });
    ctx.samples().count_with([this, round = Round{}](int64_t step) mutable {
      move_to(step, round);
      int64_t samples = 0;
      for (const int i : round.members) samples += samples_before(i, round, step + 1) - samples_before(i, round, step);
      return samples;
    });
    ctx.complete_models = [this] {
      ctx.for_each_worker([&](int i) {
        if (!round_.has(i)) ctx.copy(start_, ctx.x(i), ctx.exchanged());
      });
    };
  }
  int64_t& rounds_taken(int i) { return ctx.state().template worker<int64_t>(rounds_taken_, i)[0]; }

  void begin_partial_round() {
    if (rounded_start_) quantise_start();
    for_each_member([&](int i) {
      ctx.copy(local_start(), ctx.x(i), ctx.exchanged());
      ++rounds_taken(i);
    });
  }

  /// Every rank has the common model, so nothing is sent. mean() counts the download's bytes and time.
  void quantise_start() {
    const exchange::PhaseTimer timer(ctx.meter(), exchange::Phase::encode);
    const low_precision::Encoding encoding = ctx.encoding();
    uint32_t* const words = download_.at_least(encoding.words());
    device::run(ctx.memory(), low_precision::BasicEncode<T>{encoding, start_, words});
    const low_precision::WeightedMessage<T> message{words, 1};
    device::run(ctx.memory(), low_precision::BasicDecodeSum<T>{encoding, {&message, 1}, nullptr, rounded_start_});
  }

  /// Makes `round` the one that contains the step.
  void move_to(int64_t step, Round& round) const {
    const int64_t every = ctx.parameters().count("every");  // skewscout may change it in any step
    const double length =
        std::max(1.0, epochs_ > 0 ? ctx.samples().full_steps_in(static_cast<double>(epochs_)) : every);
    const auto first_step = [&](int64_t number) { return std::llround(static_cast<double>(number) * length); };
    auto number = static_cast<int64_t>(static_cast<double>(step) / length);
    while (first_step(number + 1) <= step) ++number;
    if (first_step(number) == round.begin && first_step(number + 1) == round.end) return;
    round = {number, first_step(number), first_step(number + 1)};
    round.members = sample_members(round, ctx.workers(), workers_per_round_, ctx.hyper().absence, ctx.hyper().seed);
  }

  void train_one_batch(int i) {
    const int64_t earlier = resets ? since_average_ : ctx.updates_so_far(i);
    ctx.train(i, ctx.x(i), ctx.gradient());
    update(i, earlier);
  }

  /// Trains a worker on the batches that fall into this step.
  void train_by_epochs(int i) {
    const int64_t earlier_rounds = is_partial ? rounds_taken(i) - 1 : round_.number;
    for (int64_t k = batches_before(i, round_, ctx.step()); k < batches_before(i, round_, ctx.step() + 1); ++k) {
      const int64_t count = samples_in_batches(i, k + 1) - samples_in_batches(i, k);
      Batch samples = ctx.draw(i, count);
      if (last_ == "drop") samples.count = std::min(count, ctx.hyper().batch);
      const double loss = ctx.loss_and_gradient(i, ctx.x(i), samples, ctx.gradient());
      ctx.record_partial_batch_loss(i, loss, count);
      update(i, resets ? k : earlier_rounds * epochs_ * batches_per_pass(i) + k);
    }
  }

  /// Returns the batches that a member draws in a round by epochs, before one of its steps.
  int64_t batches_before(int i, const Round& round, int64_t step) const {
    return epochs_ * batches_per_pass(i) * (step - round.begin) / (round.end - round.begin);
  }
  int64_t samples_before(int i, const Round& round, int64_t step) const {
    return epochs_ > 0 ? samples_in_batches(i, batches_before(i, round, step))
                       : (step - round.begin) * ctx.hyper().batch;
  }
  int64_t samples_in_batches(int i, int64_t batches) const {
    const int64_t per_pass = batches_per_pass(i);
    return batches / per_pass * ctx.feed().shard_size(i) + batches % per_pass * ctx.hyper().batch;
  }
  int64_t batches_per_pass(int i) const {
    const int64_t shard = ctx.feed().shard_size(i);
    return ceil_div(shard, ctx.hyper().batch) - joins_last_batch(shard);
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
  const int workers_per_round_ = workers_per_round(ctx.parameters().number("fraction"), ctx.workers());
  const std::string last_ = ctx.parameters().word("last"), why_not_one_ = ctx.task().why_no_batch_of_one();
  std::vector<double> weights_;  // p_i of all workers
  LocalStep<T> local_{ctx};
  AllReduceMean<T> mean_{ctx};
  Buffer<T> mean_model_{ctx.memory()};
  int64_t& since_average_ = ctx.template shared_record<int64_t>("steps_since_average")[0];
  Round round_;  // of the current step; it follows from the step, so it is not checkpointed
  T* start_ = nullptr;
  T* rounded_start_ = nullptr;  // only with a codec and partial participation
  Buffer<uint32_t> download_{ctx.memory()};
  int rounds_taken_ = -1;  // state handle
};

}  // namespace skewbench::train
