// The interface between an algorithm and the driver. Context provides the workers, their vectors and samples,
// the task and the exchange. LocalStep and GossipAverage, in step_halves.h, are the two halves of a typical step.
// Vectors may be in device memory, so algorithms use these methods and the schemes instead of accessing elements.
// On a device the calls are asynchronous, and block only when they return a value.
#pragma once

#include <algorithm>
#include <cmath>
#include <deque>
#include <functional>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "bench/train/settings/hyperparameters.h"
#include "bench/train/settings/sample_count.h"
#include "bench/train/step/data_feed.h"
#include "bench/train/step/task.h"
#include "comm/exchange/all_gather.h"
#include "comm/exchange/exchange.h"
#include "comm/exchange/phase_timer.h"
#include "kernels/base/aligned.h"
#include "kernels/device/state.h"
#include "kernels/mix/mix.h"
#include "kernels/quantize/low_precision.h"
#include "kernels/sgd/device_layout.h"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::train {

/// One zero-initialised flat vector per worker, declared as named state. v(i) is the vector of local worker i.
template <class T>
class Vectors {
 public:
  Vectors(StateTable& state, const char* name, int64_t length, Keep keep)
      : state_(&state), handle_(state.declare_worker(name, scalar_type<T>(), length, Location::compute, keep)) {}
  /// Looks up vectors that are already declared.
  Vectors(StateTable& state, const std::string& name)
      : state_(&state), handle_(static_cast<int>(std::ranges::find(state.arrays(), name, &StateTable::Array::name) -
                                                 state.arrays().begin())) {
    REQUIRE(handle_ < std::ssize(state.arrays()), "no vectors named {} have been declared", name);
  }
  T* operator()(int worker) const { return state_->worker<T>(handle_, worker).data(); }
  void mark_as_scratch() const { state_->mark_as_scratch(handle_); }  ///< leaves them out of checkpoints

 private:
  StateTable* state_;
  int handle_;
};

template <class T>
class Context {
  Hyperparameters hyper_;  // These come first because the initialiser of `x` uses them.
  Task<T>& task_;
  exchange::Exchange& exchange_;
  StateTable& state_;
  DataFeed& feed_;
  const Layout& layout_;
  SampleCount samples_{feed_.dataset().samples_per_epoch(), hyper_.batch * workers()};

 public:
  /// Sets every local worker's model to the task's initial vector. The references must outlive the context.
  /// The task, the state and the exchange must use the same memory.
  Context(Task<T>& task, exchange::Exchange& exchange, StateTable& state, DataFeed& feed, const Hyperparameters& hyper)
      : hyper_(hyper), task_(task), exchange_(exchange), state_(state), feed_(feed), layout_(task.layout()),
        x(vectors("x")), sgd_layout_(layout_, memory().on_device()), initial_(memory(), layout_.size()),
        distance_(memory(), 1), origin_(memory(), hyper.clip_norm ? layout_.statistics_begin() : 0),
        loss_sum_(state.declare_worker("loss_sum", ScalarType::f64, 1, Location::host)),
        counted_batches_(state.declare_worker("counted_batches", ScalarType::f64, 1, Location::host)),
        learning_rates_(
            state.global<double>(state.declare_global("rates", ScalarType::f64, 2, Location::host)).data()) {
    AlignedVector<T> start(static_cast<std::size_t>(layout_.size()));
    task.initial_parameters(hyper.seed, start.data());
    start_from(start.data());
    gradients_.emplace_back(memory(), layout_.size());
    task.between_layers = [this] { exchange_.progress(); };
  }
  ~Context() {
    task_.between_layers = [] {};
  }
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  const Vectors<T> x;  ///< the models: x(i) is the flat vector of local worker i, described by layout()

  /// Declares another vector per worker under a unique name. Scratch vectors are valid only within a step.
  Vectors<T> vectors(const char* name, Keep keep = Keep::kept) { return {state_, name, layout_.size(), keep}; }
  /// Declares a zero-initialised vector that all workers share. It must be the same on every rank.
  T* shared_vector(const char* name) {
    return state_.global<T>(state_.declare_global(name, scalar_type<T>(), layout_.size())).data();
  }

  /// Declares zero-initialised numbers in host memory. They must be the same on every rank.
  template <class Number>
  std::span<Number> shared_record(const char* name, int64_t length = 1) {
    return state_.global<Number>(state_.declare_global(name, scalar_type<Number>(), length, Location::host));
  }

  int workers() const { return exchange_.placement().workers(); }
  int first() const { return exchange_.placement().first(); }  ///< local workers: first() .. last() - 1
  int last() const { return exchange_.placement().last(); }
  const Hyperparameters& hyper() const { return hyper_; }
  const Parameters& parameters() const { return hyper_.algorithm; }  ///< from --algorithm NAME:...
  /// Changes a tunable parameter from this step on.
  void set_parameter(const std::string& parameter, const std::string& value) { hyper_.algorithm.set(parameter, value); }
  const Layout& layout() const { return layout_; }
  Task<T>& task() { return task_; }
  exchange::Exchange& exchange() { return exchange_; }
  exchange::Meter& meter() { return exchange_.meter(); }
  exchange::SimulatedClock& clock() { return meter().clock; }  ///< the only clock that decisions may depend on
  StateTable& state() { return state_; }
  Memory memory() const { return state_.memory(); }
  DataFeed& feed() { return feed_; }

  SampleCount& samples() { return samples_; }
  bool is_absent(int worker) const { return hyper_.absence.is_absent(worker, step_); }  ///< in this step; of any worker
  /// Advances the workers' clocks by a batch, for a step in which no worker participates.
  void idle_step() {
    for_each_worker([&](int i) { clock().compute(i, static_cast<double>(hyper_.batch)); });
  }
  /// Returns the batches that a local worker has trained on. Call it before this step's draw().
  int64_t updates_so_far(int worker) const {
    return samples_.is_uneven() ? feed_.samples_drawn(worker) / hyper_.batch : step_;
  }

  int64_t step() const { return step_; }
  bool is_last_step() const { return is_last_step_; }  ///< of those that --epochs gives
  /// Returns whether this step must end a round that is not complete, because the run ends.
  bool ends_last_round() const { return is_last_step_ && hyper_.averages_last_round; }
  /// For rounds of `every` steps: returns the steps of the current one up to this step, or 0 if this step ends it.
  int64_t steps_into_round(int64_t every) const { return ends_last_round() ? 0 : (step_ + 1) % every; }
  double epoch() const { return epoch_; }           ///< epochs completed before this step
  double lr() const { return learning_rates_[0]; }  ///< current learning rate; 0 when a warm-up starts
  double lr_factor() const { return hyper_.lr > 0 ? lr() / hyper_.lr : 1; }  ///< the schedule's current factor
  /// Returns lr() divided by the previous step's learning rate, or 0 if that was 0 or this is the first step.
  double lr_ratio() const { return learning_rates_[1] > 0 ? learning_rates_[0] / learning_rates_[1] : 0; }

  /// Returns the length of the exchanged prefix of the flat vector.
  /// It includes the running statistics only if they are mixed or sparse.
  int64_t exchanged() const { return hyper_.mix_statistics ? layout_.size() : layout_.statistics_begin(); }

  /// Returns the format of that prefix with --codec bf16, int8 or int4. Running statistics stay float32.
  low_precision::Encoding encoding() const {
    return {hyper_.codec.number_type(), exchanged(), layout_.statistics_begin()};
  }

  const T* initial() const { return initial_.data(); }
  /// Returns a scratch vector. Workers that run in parallel get different ones, so ask for it inside their loop.
  T* gradient() {
    const std::size_t turn = memory().on_device() ? memory().queue().stream_index() : 0;
    while (gradients_.size() <= turn) gradients_.emplace_back(memory());
    return gradients_[turn].at_least(layout_.size());
  }

  template <class Action>
  void for_each_worker(Action action) const {  ///< action(i) for the local workers, ascending
    for (int i = first(); i < last(); ++i) action(i);
  }
  /// Like for_each_worker(), but the workers may run on concurrent CUDA streams.
  /// action(i) may write only gradient() and vectors that no other worker uses.
  void for_each_worker_in_parallel(const std::function<void(int)>& action) const {
    device::run_on_streams(memory(), first(), last(), action);
  }

  /// Returns the worker's next `count` training samples (0: the batch size). They are valid until its next draw.
  const Batch& draw(int worker, int64_t count = 0) { return feed_.draw(worker, count > 0 ? count : hyper_.batch); }

  /// Draws a batch, writes the gradient at `parameters` and records the training loss.
  /// For built-in models, see models/network.cc. Every gradient that the context computes is clipped by --clip-norm.
  void train(int worker, const T* parameters, T* gradient, int64_t count = 0) {
    train_on(draw(worker, count), worker, parameters, gradient);
  }
  void train_on(const Batch& batch, int worker, const T* parameters, T* gradient) {
    train_with(worker, batch, [&](double& loss) {
      task_.enqueue_gradient(parameters, batch, gradient, loss);
      clip(gradient);
    });
  }

  /// Charges the work to `worker`. The samples may belong to any worker.
  double loss_and_gradient(int worker, const T* parameters, const Batch& batch, T* gradient) {
    return compute(worker, static_cast<double>(batch.count), [&] {
      const double loss = task_.loss_and_gradient(parameters, batch, gradient);
      clip(gradient);
      return loss;
    });
  }
  /// Costs a third of a gradient in simulated time.
  Evaluation evaluate(int worker, const T* parameters, const Batch& batch) {
    return compute(worker, static_cast<double>(batch.count) / 3, [&] { return task_.evaluate(parameters, batch); });
  }
  /// Runs any other computation of `worker`, and charges the simulated clock for the gradients of `samples` samples.
  template <class Action>
  auto compute(int worker, double samples, Action action) {
    const exchange::PhaseTimer timer(meter(), exchange::Phase::compute);
    clock().compute(worker, samples);
    return action();
  }

  void record_loss(int worker, double loss) { record_loss({worker, step_, loss}); }
  /// Records the loss of a batch of only `count` samples. The run averages over full batches.
  void record_partial_batch_loss(int worker, double loss, int64_t count) {
    const auto part = static_cast<double>(count), full = static_cast<double>(hyper_.batch);
    if (loss != kNoTargets) record_loss({worker, step_, loss * part / full}, part / full);
  }

  /// Returns the optimiser options of this step, for optimizer_step(). Most algorithms use LocalStep instead.
  sgd::Options optimizer() const {
    sgd::Options options{.lr = lr(),
                         .momentum = hyper_.momentum,
                         .weight_decay = hyper_.weight_decay,
                         .nesterov = hyper_.is_nesterov,
                         .frozen_statistics = hyper_.freeze_statistics,
                         .decoupled_decay = hyper_.is_adamw};
    if (hyper_.sparse_statistics) options.statistic_momentum = 0.001;  // see algorithms/sparse_updates.h
    options.correct_moments(step_);
    return options;
  }

  /// Like optimizer(), with Adam's bias correction for this worker's update count. Call it before draw().
  sgd::Options worker_optimizer(int worker) const {
    sgd::Options options = optimizer();
    if (samples_.is_uneven()) options.correct_moments(updates_so_far(worker));
    return options;
  }

  /// An optimiser moment: a flat vector, or null. It is read-only unless `is_stored`.
  struct Moment {
    T* values = nullptr;
    bool is_stored = true;
  };
  /// out <- one optimiser step from `parameters`: Adam if there is a second moment, otherwise SGD.
  /// See kernels/sgd/sgd.h.
  void optimizer_step(const sgd::Options& optimizer, const T* parameters, const T* gradient, T* out, Moment first,
                      Moment second = {}) {
    const exchange::PhaseTimer timer(meter(), exchange::Phase::compute);
    apply(make_update(optimizer, parameters, gradient, out, first, second));
  }
  /// train() at x_i into gradient(), then optimizer_step() from x_i.
  /// For a built-in model on a device, both are one launch, unless it clips.
  void train_and_step(int worker, const sgd::Options& optimizer, T* out, Moment first, Moment second = {}) {
    const Batch& batch = draw(worker);
    const sgd::BasicStep<T> update = make_update(optimizer, x(worker), gradient(), out, first, second);
    train_with(worker, batch, [&](double& loss) {
      if (!hyper_.clip_norm && task_.enqueue_step(batch, gradient(), update, loss)) return;
      task_.enqueue_gradient(update.x, batch, gradient(), loss);
      clip(gradient());
      apply(update);
    });
  }

  /// The same as train(), with the weight decay added to the gradient.
  void train_with_decay(int worker, const T* parameters, T* gradient) {
    train(worker, parameters, gradient);
    if (hyper_.weight_decay != 0) combine_parameters({{1, gradient}, {1, parameters, Times::decay}}, gradient);
  }
  /// out <- from - lr gradient, or a heavy-ball step if `momentum` is given.
  /// Updates the running statistics, and adds no weight decay.
  void descend(const T* from, const T* gradient, T* out, Moment momentum = {}) {
    sgd::Options plain = optimizer();
    plain.weight_decay = 0;
    plain.nesterov = false;
    if (!momentum.values) plain.momentum = 0;
    optimizer_step(plain, from, gradient, out, momentum);
  }

  /// Returns |a - b|_2 over the parameters. Synchronises with the device.
  double distance(const T* a, const T* b) { return std::sqrt(distance_squared(a, b, layout_.statistics_begin())); }
  double distance_squared(const T* a, const T* b, int64_t count) {
    double square = 0;
    // The gaps are zero in both.
    device::run(memory(), squared_distance::BasicDistance<T>{count, a, b, distance_.data()});
    memory().download(&square, distance_.data(), sizeof square);
    return square;
  }

  /// Scales a term of a weighted sum by each tensor's learning rate or weight decay.
  /// inverse_lr divides by the learning rate (at least 1e-8), which turns a difference of models into a gradient.
  /// It drops the term at a learning rate of 0. decay is the part in the gradient: 0 with AdamW.
  enum class Times { one, inverse_lr, lr, decay };
  struct Term {
    double weight;
    const T* x;
    Times times = Times::one;
  };
  /// out = sum of weight * x over the parameters (running statistics stay as they are):
  /// w_0 x_0, then fma(w_k, x_k, .) in the given order. out may be one of the x_k.
  void combine_parameters(std::initializer_list<Term> terms, T* out) {
    combine_range(terms, out, 0, layout_.statistics_begin());
  }
  /// Like combine_parameters(), over the parameters and, with --running-stats mixed, the running statistics.
  void combine_with_mixed_statistics(std::initializer_list<Term> terms, T* out) {
    combine_range(terms, out, 0, exchanged());
  }
  /// Like combine_parameters(), over the whole vector, regardless of --running-stats.
  void combine_with_all_statistics(std::initializer_list<Term> terms, T* out) {
    combine_range(terms, out, 0, layout_.size());
  }
  /// Like combine_parameters(), over only the exchanged running statistics, if any.
  void combine_mixed_statistics(std::initializer_list<Term> terms, T* out) {
    combine_range(terms, out, layout_.statistics_begin(), exchanged());
  }
  /// Like combine_parameters(), over the elements from `begin` to `end` - 1 of the flat vectors.
  void combine_range(std::initializer_list<Term> terms, T* out, int64_t begin, int64_t end) {
    const auto& tensors = layout_.tensors();
    const bool is_plain = std::ranges::all_of(terms, [](const Term& term) { return term.times == Times::one; });
    for (std::size_t t = 0;
         t < tensors.size() && tensors[t].offset < end;) {  // one range of equal weights at a time; gaps are zero
      const Tensor& tensor = tensors[t];
      const auto is_alike = [&](const Tensor& other) {
        return is_plain ||
               (other.lr_multiplier == tensor.lr_multiplier && other.decay_multiplier == tensor.decay_multiplier);
      };
      while (t < tensors.size() && is_alike(tensors[t]) && tensors[t].offset < end) ++t;
      const int64_t first = std::max(begin, tensor.offset),
                    next = t < tensors.size() ? std::min(tensors[t].offset, end) : end;
      if (first >= next) continue;
      std::vector<mix::Input<T>> inputs;
      for (const Term& term : terms) inputs.push_back({term.x + first, 1, static_cast<T>(term_weight(term, tensor))});
      mix::mix<T>(memory(), inputs, next - first, out + first, 1);
    }
  }

  /// Calls action(begin, end) for consecutive ranges of the parameters. On the host they are so short that several
  /// combine_range() of one range find its vectors in the cache.
  template <class Action>
  void for_each_parameter_range(Action action) const {
    const int64_t count = layout_.statistics_begin(), length = memory().on_device() ? count : kCachedRange;
    for (int64_t begin = 0; begin < count; begin += length) action(begin, std::min(begin + length, count));
  }

  void copy(const T* from, T* to) {
    if (state_.fits()) copy(from, to, layout_.size());  // otherwise, set-up only goes on to count the state
  }
  void copy(const T* from, T* to, int64_t count) { memory().copy(to, from, count * static_cast<int64_t>(sizeof(T))); }
  void zero(T* vector, int64_t count) { memory().zero(vector, count * static_cast<int64_t>(sizeof(T))); }

  /// Copies the elements that are not exchanged (local running statistics) between two vectors of a worker.
  void copy_unexchanged(const T* from, T* to) {
    copy(from + exchanged(), to + exchanged(), layout_.size() - exchanged());
  }

  /// Collective. Takes one record per local worker and returns the records of all workers, in worker order.
  template <class Record>
  std::vector<Record> all_gather(const std::vector<Record>& local) {
    const exchange::PhaseTimer timer(meter(), exchange::Phase::exchange);
    return exchange::all_gather(exchange_.communicator(), exchange_.placement(), meter(), local);
  }

  /// A per-worker metric that every evaluation writes to the result file as recorded/NAME. `value` is called for
  /// local workers only. Call record() in a constructor, with the same names in the same order on every rank.
  struct Recorded {
    std::string name, description;  ///< the description includes the unit
    std::function<double(int worker)> value;
  };
  void record(std::string name, std::string description, std::function<double(int)> value) {
    recorded_.push_back({std::move(name), std::move(description), std::move(value)});
  }

  /// Called before each evaluation. An algorithm whose workers hold partial models assembles x(i) here,
  /// without counting bytes.
  std::function<void()> complete_models = [] {};

  // Used by the driver, not by algorithms.
  /// Makes a vector on the host the initial one of all workers. Algorithms read it when they are constructed.
  void start_from(const T* start) {
    memory().upload(initial_.data(), start, layout_.size() * static_cast<int64_t>(sizeof(T)));
    for (int i = first(); i < last(); ++i) copy(initial_.data(), x(i));
  }
  /// Collective. Returns value(i) for all workers. Unlike all_gather(), it counts neither bytes nor time.
  template <class Function>
  auto collect(Function value) {
    std::vector<decltype(value(0))> local;
    for_each_worker([&](int i) { local.push_back(value(i)); });
    exchange::Meter uncounted;
    return exchange::all_gather(exchange_.communicator(), exchange_.placement(), uncounted, local);
  }
  /// Returns value(i) at each local worker and zero at the others, for exchange::merge_ranks().
  template <class Function>
  auto local_entries(Function value) {
    std::vector<decltype(value(0))> entries(static_cast<std::size_t>(workers()));
    for_each_worker([&](int i) { entries[static_cast<std::size_t>(i)] = value(i); });
    return entries;
  }
  const std::vector<Recorded>& recorded() const { return recorded_; }
  void set_step(int64_t step, double epoch, double lr, bool is_last) {
    step_ = step;
    is_last_step_ = is_last;
    epoch_ = epoch;
    learning_rates_[1] = learning_rates_[0];
    learning_rates_[0] = lr;
  }
  /// The first non-finite training loss of a local worker.
  struct Divergence {
    int64_t step;
    int worker;
  };
  std::optional<Divergence> diverged() {
    settle();
    return diverged_;
  }
  struct LossSum {
    double loss, batches;  ///< a sum of training losses, and the number of full batches behind it
  };
  /// Returns a local worker's sum since the last call.
  LossSum take_loss(int worker) {
    if (!pending_losses_.empty()) settle();
    return {std::exchange(state_.worker<double>(loss_sum_, worker)[0], 0.0),
            std::exchange(counted_batches(worker), 0.0)};
  }

 private:
  struct Loss {
    int worker;
    int64_t step;
    double loss;
  };
  double& counted_batches(int worker) { return state_.worker<double>(counted_batches_, worker)[0]; }
  void record_loss(const Loss& entry, double batches = 1) {
    if (entry.loss == kNoTargets) return;
    state_.worker<double>(loss_sum_, entry.worker)[0] += entry.loss;
    counted_batches(entry.worker) += batches;
    // The lowest worker of a step counts as first, in whatever order they ran.
    const bool is_first = !diverged_ || (entry.step == diverged_->step && entry.worker < diverged_->worker);
    if (!std::isfinite(entry.loss) && is_first) diverged_ = {entry.step, entry.worker};
  }

  /// Calls enqueue(loss), charges the batch to the worker and records the loss once it is known.
  template <class Action>
  void train_with(int worker, const Batch& batch, Action enqueue) {
    {
      const exchange::PhaseTimer timer(meter(), exchange::Phase::compute);  // settle() times itself
      enqueue(pending_losses_.emplace_back(Loss{worker, step_, 0.0}).loss);
    }
    clock().compute(worker, static_cast<double>(batch.count));
    if (!memory().on_device() || pending_losses_.size() >= kMaxPendingLosses) settle();
  }

  /// The rule of torch.nn.utils.clip_grad_norm_, over the parameters. Synchronises with the device.
  /// A gradient that is not finite stays so.
  void clip(T* gradient) {
    if (!hyper_.clip_norm) return;
    const double factor = *hyper_.clip_norm / (distance(gradient, origin_.data()) + 1e-6);
    if (factor > 0 && factor < 1) combine_parameters({{factor, gradient}}, gradient);
  }

  sgd::BasicStep<T> make_update(const sgd::Options& optimizer, const T* from, const T* gradient, T* out, Moment first,
                                Moment second) const {
    return {sgd_layout_.table(), optimizer,       from, gradient, first.values, out, first.is_stored,
            second.values,       second.is_stored};
  }
  void apply(const sgd::BasicStep<T>& update) {
    if (hyper_.reference_kernels && !memory().on_device())
      run_ref(update);
    else
      device::run(memory(), update);
  }

  /// Waits for the device and records the pending losses.
  void settle() {
    const exchange::PhaseTimer timer(meter(), exchange::Phase::compute);
    task_.settle();
    for (const Loss& loss : pending_losses_) record_loss(loss);
    pending_losses_.clear();
  }

  double term_weight(const Term& term, const Tensor& tensor) const {
    const double rate = lr() * tensor.lr_multiplier;
    switch (term.times) {
      case Times::inverse_lr:
        return rate > 0 ? term.weight / std::max(rate, 1e-8) : 0;
      case Times::lr:
        return term.weight * rate;
      case Times::decay:
        return hyper_.is_adamw ? 0 : term.weight * hyper_.weight_decay * tensor.decay_multiplier;
      default:
        return term.weight;
    }
  }

  static constexpr std::size_t kMaxPendingLosses = 1024;
  static constexpr int64_t kCachedRange = 4096;  // elements
  sgd::DeviceLayout sgd_layout_;
  Buffer<T> initial_;
  std::vector<Buffer<T>> gradients_;  // [stream]
  Buffer<double> distance_;
  Buffer<T> origin_;                 // zeros; empty without --clip-norm
  std::deque<Loss> pending_losses_;  // a deque keeps their addresses stable
  int loss_sum_, counted_batches_;
  double* const learning_rates_;  // learning rates of this step and the previous one
  int64_t step_ = 0;
  bool is_last_step_ = false;
  double epoch_ = 0;
  std::optional<Divergence> diverged_;
  std::vector<Recorded> recorded_;
};

}  // namespace skewbench::train
