// What an algorithm sees of a run: its workers, their vectors and samples, the task, the exchange, the step.
//
// Vectors lie in memory(), which may be a device's: an algorithm works on them by the methods here and by the schemes, never
// element by element. On a device these enqueue and go on; the run waits where a result is asked for.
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

#include "bench/train/data_feed.h"
#include "bench/train/tasks/task.h"
#include "comm/codec/codecs.h"
#include "comm/exchange/all_gather.h"
#include "comm/exchange/exchange.h"
#include "comm/gossip/gossip.h"
#include "kernels/base/aligned.h"
#include "kernels/base/parameters.h"
#include "kernels/device/state.h"
#include "kernels/mix/mix.h"
#include "kernels/sgd/sgd_in_memory.h"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::train {

/// The hyperparameters of all algorithms, and those of the chosen one.
struct Hyperparameters {
  double lr = 0;  ///< before its schedule
  double momentum = 0.9, weight_decay = 0;
  bool is_nesterov = true;  ///< or heavy ball
  bool is_adam = false;     ///< with `momentum` as its first beta
  int64_t batch = 32;
  bool mix_statistics = false;  ///< running statistics are exchanged like parameters
  bool freeze_statistics = false;
  bool plain_loops = false;  ///< --kernels ref: the optimiser's reference too
  uint64_t seed = 1;
  codec::Choice codec{};   ///< of what the algorithm sends, if it takes one
  Parameters algorithm{};  ///< of --algorithm NAME:...
};

/// One flat vector a worker, declared as state by its name: v(i) is that of local worker i, zeros at first.
template <class T>
class Vectors {
 public:
  Vectors(StateTable& state, const char* name, int64_t length, Keep keep)
      : state_(&state), handle_(state.declare_worker(name, scalar_type<T>(), length, Location::compute, keep)) {}
  /// Vectors that have been declared already.
  Vectors(StateTable& state, const std::string& name)
      : state_(&state),
        handle_(static_cast<int>(std::ranges::find(state.arrays(), name, &StateTable::Array::name) - state.arrays().begin())) {
    REQUIRE(handle_ < std::ssize(state.arrays()), "no vectors named {} have been declared", name);
  }
  T* operator()(int worker) const { return state_->worker<T>(handle_, worker).data(); }

 private:
  StateTable* state_;
  int handle_;
};

template <class T>
class Context {
  Hyperparameters hyper_;  // up here: `x` is made of them
  Task<T>& task_;
  exchange::Exchange& exchange_;
  StateTable& state_;
  DataFeed& feed_;
  const Layout& layout_;

 public:
  /// Sets every local worker's vector to the task's initial one. The references must outlive the run; task, state and
  /// exchange have their vectors in one memory.
  Context(Task<T>& task, exchange::Exchange& exchange, StateTable& state, DataFeed& feed, const Hyperparameters& hyper)
      : hyper_(hyper), task_(task), exchange_(exchange), state_(state), feed_(feed), layout_(task.layout()), x(vectors("x")),
        stepper_(memory(), layout_), initial_(memory(), layout_.size()), gradient_(memory(), layout_.size()), distance_(memory(), 1),
        loss_sum_(state.declare_worker("loss_sum", ScalarType::f64, 1, Location::host)),
        rates_(state.global<double>(state.declare_global("rates", ScalarType::f64, 2, Location::host)).data()) {
    AlignedVector<T> start(static_cast<std::size_t>(layout_.size()));
    task.initial_parameters(hyper.seed, start.data());
    memory().upload(initial_.data(), start.data(), layout_.size() * static_cast<int64_t>(sizeof(T)));
    for (int i = first(); i < last(); ++i) copy(initial_.data(), x(i));
    task.call_between_layers([this] {
      double& exchanging = meter().seconds.exchange;
      const double before = exchanging;
      exchange_.progress();
      meter().seconds.compute -= exchanging - before;  // whose clock runs on
    });
  }
  ~Context() {
    task_.call_between_layers([] {});
  }
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  const Vectors<T> x;  ///< the models: x(i) is the flat vector of local worker i; the layout says where each tensor lies

  /// Declares one more vector for each worker, under a name of its own. scratch: worth nothing after the step.
  Vectors<T> vectors(const char* name, Keep keep = Keep::kept) { return {state_, name, layout_.size(), keep}; }
  /// Declares one vector that all workers share, the same on every rank; zeros at first.
  T* shared_vector(const char* name) { return state_.global<T>(state_.declare_global(name, scalar_type<T>(), layout_.size())).data(); }

  /// Declares numbers that the program itself reads, the same on every rank; zeros at first.
  template <class Number>
  std::span<Number> shared_record(const char* name, int64_t length = 1) {
    return state_.global<Number>(state_.declare_global(name, scalar_type<Number>(), length, Location::host));
  }

  int workers() const { return exchange_.placement().workers(); }
  int first() const { return exchange_.placement().first(); }  ///< local workers: first() .. last() - 1
  int last() const { return exchange_.placement().last(); }
  const Hyperparameters& hyper() const { return hyper_; }
  const Parameters& parameters() const { return hyper_.algorithm; }  ///< the algorithm's own
  /// Changes one of them, for this step and later ones: an algorithm with a knob reads it anew in each.
  void set_parameter(const std::string& parameter, const std::string& value) { hyper_.algorithm.set(parameter, value); }
  const Layout& layout() const { return layout_; }
  Task<T>& task() { return task_; }
  exchange::Exchange& exchange() { return exchange_; }
  exchange::Meter& meter() { return exchange_.meter(); }
  exchange::VirtualClock& clock() { return meter().clock; }  ///< the only time that may decide anything
  StateTable& state() { return state_; }
  Memory memory() const { return state_.memory(); }
  DataFeed& feed() { return feed_; }

  /// The samples of so many steps, divided by the size of the training set.
  double epoch_after(int64_t steps) const {
    return static_cast<double>(steps * hyper_.batch * workers()) / static_cast<double>(feed_.dataset().train.count);
  }
  /// Not rounded. The factor makes an exact half round up despite floating-point error, for the last step, evaluations and rounds alike.
  double steps_in(double epochs) const { return epochs / epoch_after(1) * (1 + 1e-14); }

  int64_t step() const { return step_; }
  double epoch() const { return epoch_; }                                    ///< passes over all samples before this step
  double lr() const { return rates_[0]; }                                    ///< of this step; 0 in the first step of a warm-up
  double lr_factor() const { return hyper_.lr > 0 ? lr() / hyper_.lr : 1; }  ///< what the schedule makes of the rate
  /// lr() by that of the step before. 0 where there was none, or one of rate 0: what it left behind is worth nothing.
  double change_of_lr() const { return rates_[1] > 0 ? rates_[0] / rates_[1] : 0; }

  /// Elements that are exchanged: a prefix of the flat vector, without the running statistics unless they are mixed.
  int64_t exchanged() const { return hyper_.mix_statistics ? layout_.size() : layout_.statistics_begin(); }

  const T* initial() const { return initial_.data(); }
  T* gradient() { return gradient_.data(); }  ///< scratch of the rank, one vector

  template <class Action>
  void for_each_worker(Action action) const {  ///< action(i) for the local workers, ascending
    for (int i = first(); i < last(); ++i) action(i);
  }

  /// The worker's next `count` training samples (the batch size if 0), valid until its next draw.
  const Batch& draw(int worker, int64_t count = 0) { return feed_.draw(worker, count > 0 ? count : hyper_.batch); }

  /// Draws a batch, writes the gradient at `parameters` and records the training loss.
  void train(int worker, const T* parameters, T* gradient, int64_t count = 0) {
    train_on(draw(worker, count), worker, parameters, gradient);
  }
  void train_on(const Batch& batch, int worker, const T* parameters, T* gradient) {
    const Timed timed(meter().seconds.compute);
    task_.enqueue_gradient(parameters, batch, gradient, losses_under_way_.emplace_back(Loss{worker, step_, 0.0}).loss);
    clock().compute(worker, static_cast<double>(batch.count));
    if (!memory().on_device() || losses_under_way_.size() >= kMostLossesUnderWay) settle();
  }

  /// Computed by `worker`, on samples of anybody.
  double loss_and_gradient(int worker, const T* parameters, const Batch& batch, T* gradient) {
    return compute(worker, static_cast<double>(batch.count), [&] { return task_.loss_and_gradient(parameters, batch, gradient); });
  }
  /// A third of a gradient's work.
  Evaluation evaluate(int worker, const T* parameters, const Batch& batch) {
    return compute(worker, static_cast<double>(batch.count) / 3, [&] { return task_.evaluate(parameters, batch); });
  }
  /// What else `worker` does with the task: as much work as the gradients of so many samples.
  template <class Action>
  auto compute(int worker, double samples, Action action) {
    const Timed timed(meter().seconds.compute);
    clock().compute(worker, samples);
    return action();
  }

  void record_loss(int worker, double loss) { record_loss({worker, step_, loss}); }

  /// The optimiser of the command line, at this step. For step_of(); LocalStep is what most algorithms want.
  sgd::Options optimizer() const {
    sgd::Options options{.lr = lr(),
                         .momentum = hyper_.momentum,
                         .weight_decay = hyper_.weight_decay,
                         .nesterov = hyper_.is_nesterov,
                         .frozen_statistics = hyper_.freeze_statistics};
    options.correct_moments(step_);
    return options;
  }

  /// A moment of an optimiser: a flat vector, or none, which is stored or only read.
  struct Moment {
    T* values = nullptr;
    bool is_stored = true;
  };
  /// out <- one step of an optimiser from `parameters`; with a second moment it is Adam's. See kernels/sgd/sgd.h.
  void step_of(const sgd::Options& optimizer, const T* parameters, const T* gradient, T* out, Moment first, Moment second = {}) {
    const Timed timed(meter().seconds.compute);
    const bool is_plain = hyper_.plain_loops && !memory().on_device();
    if (is_plain)
      sgd::step_ref<T>(layout_, optimizer, parameters, gradient, first.values, out, first.is_stored, second.values, second.is_stored);
    else stepper_.step(optimizer, parameters, gradient, first.values, out, first.is_stored, second.values, second.is_stored);
  }

  /// |a - b|_2 over the parameters. Waits for a device.
  double distance(const T* a, const T* b) {
    double square = 0;
    squared_distance::distance<T>(memory(), layout_.statistics_begin(), a, b, distance_.data());  // the gaps are zero in both
    memory().download(&square, distance_.data(), sizeof square);
    return std::sqrt(square);
  }

  /// One vector of a weighted sum. Its weight may be divided by the step's learning rate, which turns a difference of models into one
  /// of gradients (at least 1e-8, because a warm-up starts at 0), multiplied by it, or by the weight decay: each tensor's own.
  enum class Times { one, per_rate, rate, decay };
  struct Term {
    double weight;
    const T* x;
    Times times = Times::one;
  };
  /// out = sum of weight * x over the parameters (running statistics stay as they are): w_0 x_0, then fma(w_k, x_k, .) in the
  /// given order. out may be one of the x_k.
  void combine(std::initializer_list<Term> terms, T* out) { combine(terms, out, layout_.statistics_begin()); }
  /// The same over the first `end` elements: exchanged(), where what is summed are messages.
  void combine(std::initializer_list<Term> terms, T* out, int64_t end) {
    const auto& tensors = layout_.tensors();
    const bool is_plain = std::ranges::all_of(terms, [](const Term& term) { return term.times == Times::one; });
    for (std::size_t t = 0; t < tensors.size() && tensors[t].offset < end;) {  // a range of the same weights; in the gaps all are zero
      const Tensor& tensor = tensors[t];
      const auto is_alike = [&](const Tensor& other) {
        return is_plain || (other.lr_multiplier == tensor.lr_multiplier && other.decay_multiplier == tensor.decay_multiplier);
      };
      while (t < tensors.size() && is_alike(tensors[t]) && tensors[t].offset < end) ++t;
      const int64_t next = t < tensors.size() ? std::min(tensors[t].offset, end) : end;
      std::vector<mix::Input<T>> inputs;
      for (const Term& term : terms) inputs.push_back({term.x + tensor.offset, 1, static_cast<T>(weight_of(term, tensor))});
      mix::mix<T>(memory(), inputs, next - tensor.offset, out + tensor.offset, 1);
    }
  }

  /// The same sum over all that is exchanged: running statistics too where they are mixed.
  void combine_exchanged(std::initializer_list<Term> terms, T* out) {
    std::vector<mix::Input<T>> inputs;
    for (const Term& term : terms) inputs.push_back({term.x, 1, static_cast<T>(term.weight)});
    mix::mix<T>(memory(), inputs, exchanged(), out, 1);
  }

  void copy(const T* from, T* to) { copy(from, to, layout_.size()); }
  void copy(const T* from, T* to, int64_t count) { memory().copy(to, from, count * static_cast<int64_t>(sizeof(T))); }

  /// Copies what is not exchanged (local running statistics) from one vector of a worker to another.
  void copy_unexchanged(const T* from, T* to) { copy(from + exchanged(), to + exchanged(), layout_.size() - exchanged()); }

  /// One record per local worker, ascending -> one per worker, on every rank.
  template <class Record>
  std::vector<Record> all_gather(const std::vector<Record>& local) {
    const Timed timed(meter().seconds.exchange);
    return exchange::all_gather(exchange_.communicator(), exchange_.placement(), meter(), local);
  }

  /// A number of each worker that every evaluation writes to the result file, as recorded/NAME: `of(worker)` is asked for the local
  /// ones. For constructors: the same names in the same order on every rank.
  struct Recorded {
    std::string name, sentence;  ///< with its unit
    std::function<double(int worker)> of;
  };
  void record(std::string name, std::string sentence, std::function<double(int)> of) {
    recorded_.push_back({std::move(name), std::move(sentence), std::move(of)});
  }

  /// For an algorithm whose workers have no whole model: called before an evaluation, it puts x(i) together, uncounted.
  std::function<void()> complete_models = [] {};

  // For the run loop.
  const std::vector<Recorded>& recorded() const { return recorded_; }
  void set_step(int64_t step, double epoch, double lr) { step_ = step, epoch_ = epoch, rates_[1] = rates_[0], rates_[0] = lr; }
  /// Where the first training loss of a local worker was not finite.
  struct Divergence {
    int64_t step;
    int worker;
  };
  std::optional<Divergence> diverged() {
    settle();
    return diverged_;
  }
  std::vector<double> take_losses() {  ///< [local worker], sums since the last call
    settle();
    std::vector<double> sums;
    for_each_worker([&](int i) { sums.push_back(std::exchange(state_.worker<double>(loss_sum_, i)[0], 0.0)); });
    return sums;
  }

 private:
  class Timed {  // adds the time of a scope to a phase
   public:
    explicit Timed(double& seconds) : seconds_(seconds), start_(MPI_Wtime()) {}
    ~Timed() { seconds_ += MPI_Wtime() - start_; }

   private:
    double& seconds_;
    double start_;
  };

  struct Loss {
    int worker;
    int64_t step;
    double loss;
  };
  void record_loss(const Loss& of) {
    state_.worker<double>(loss_sum_, of.worker)[0] += of.loss;
    if (!std::isfinite(of.loss) && !diverged_) diverged_ = {of.step, of.worker};
  }

  /// Records the losses that a device was still at.
  void settle() {
    const Timed timed(meter().seconds.compute);
    task_.settle();
    for (const Loss& loss : losses_under_way_) record_loss(loss);
    losses_under_way_.clear();
  }

  double weight_of(const Term& term, const Tensor& tensor) const {
    const double rate = lr() * tensor.lr_multiplier;
    switch (term.times) {
      case Times::per_rate: return term.weight / std::max(rate, 1e-8);
      case Times::rate: return term.weight * rate;
      case Times::decay: return term.weight * hyper_.weight_decay * tensor.decay_multiplier;
      default: return term.weight;
    }
  }

  static constexpr std::size_t kMostLossesUnderWay = 1024;
  sgd::Stepper<T> stepper_;
  Buffer<T> initial_, gradient_;
  Buffer<double> distance_;
  std::deque<Loss> losses_under_way_;  // a deque, for the losses must stay where they are
  int loss_sum_;
  double* const rates_;  // of this step and the one before
  int64_t step_ = 0;
  double epoch_ = 0;
  std::optional<Divergence> diverged_;
  std::vector<Recorded> recorded_;
};

/// A worker's own step of the run's optimiser: h_i = x_i - lr d_i, with moments of its own that stay local, or none.
///   d_i = g_i + beta m_i       --momentum-kind nesterov, m_i <- beta m_i + g_i
///   d_i = m_i                  --momentum-kind heavy_ball
///   d_i = Adam's               --optimizer adam
template <class T>
class LocalStep {
 public:
  /// Declares the moments; SGD has none if --momentum is 0.
  explicit LocalStep(Context<T>& ctx) : ctx_(ctx) {
    if (ctx.hyper().momentum != 0 || ctx.hyper().is_adam) momentum_ = ctx.vectors("momentum");
    if (ctx.hyper().is_adam) second_moment_ = ctx.vectors("second_moment");
  }

  /// out <- the step from x_i on the worker's next batch. `keep_momentum`: moments are used and stay as they were.
  void take(int worker, T* out, bool keep_momentum = false) {
    ctx_.train(worker, ctx_.x(worker), ctx_.gradient());
    update(worker, ctx_.gradient(), out, keep_momentum);
  }

  /// The same with a gradient from elsewhere. out may be x_i.
  void update(int worker, const T* gradient, T* out, bool keep_momentum = false) {
    ctx_.step_of(ctx_.optimizer(), ctx_.x(worker), gradient, out, {momentum(worker), !keep_momentum},
                 {second_moment(worker), !keep_momentum});
  }

  /// out <- the step from `from`, another point than x_i, with a gradient that has its weight decay already.
  void update_from(int worker, const T* from, const T* gradient, T* out) {
    sgd::Options optimizer = ctx_.optimizer();
    optimizer.weight_decay = 0;
    ctx_.step_of(optimizer, from, gradient, out, {momentum(worker)}, {second_moment(worker)});
  }

  T* momentum(int worker) { return momentum_ ? (*momentum_)(worker) : nullptr; }
  T* second_moment(int worker) { return second_moment_ ? (*second_moment_)(worker) : nullptr; }

 private:
  Context<T>& ctx_;
  std::optional<Vectors<T>> momentum_, second_moment_;
};

/// gossip.average(prepare, {{half, ctx.x}}): prepare(i) writes half(i); then x_i <- sum_j w_ij half_j over i and its in-neighbours. Any
/// number of vectors travel in one round. What is not exchanged (local running statistics) comes along from the source.
template <class T>
struct GossipAverage : gossip::Gossip<T> {
  /// Weights other than the topology's are as its graphs.
  explicit GossipAverage(Context<T>& ctx, std::vector<topology::MixingMatrix> weights = {})
      : gossip::Gossip<T>(ctx.exchange(), ctx.exchanged(), std::move(weights), ctx.layout().size()) {}
};

}  // namespace skewbench::train
