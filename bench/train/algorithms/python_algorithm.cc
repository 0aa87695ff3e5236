// Python advances the generators of this rank's workers to their next `yield`, and asks for gradients on the way.
// The ranks then check that all workers yield the same shapes, and send the messages as for any other algorithm.
// This repeats until the generators end.
#include "bench/train/algorithms/python_algorithm.h"

#include <fmt/ranges.h>

#include <limits>
#include <map>

#include "bench/train/settings/settings.h"
#include "bench/train/step/collective_error.h"
#include "bench/train/tasks/python_process.h"
#include "comm/all_reduce/all_reduce.h"
#include "comm/all_reduce/encoded_all_reduce.h"

namespace skewbench::train {
namespace {

void one_lane_with_weights(const topology::Topology& topology) {
  one_lane(topology);
  REQUIRE(topology.has_weights(), "it receives mixing weights, but {} has none", topology.name);
}

/// What a worker yields.
struct Yield {
  // As in python/skewbench/pytorch/algorithm_runner.py.
  enum Kind : int64_t { end_of_step, to_neighbours, mean, bf16_mean, int8_mean };
  int64_t kind = end_of_step;
  int64_t bytes = 0;
  int64_t shapes = 0;  ///< a checksum of its tensors' types and shapes
  int64_t group_size = 1;
  bool operator==(const Yield&) const = default;
};

/// The part of a worker's step that needs the task and the optimiser.
/// A step has one batch, which its first gradient draws.
template <class T>
class LocalWork {
 public:
  explicit LocalWork(Context<T>& ctx)
      : argument(ctx.memory(), ctx.layout().size()), result(ctx.memory(), ctx.layout().size()), ctx_(ctx), local_(ctx) {
  }

  Buffer<T> argument;  ///< Python writes a point or a gradient here
  Buffer<T> result;

  void end_step() {
    ctx_.for_each_worker([&](int i) { zero_padding(ctx_.x(i)); });
    batches_.clear();
  }

  /// result <- the gradient at `argument`, with weight decay.
  void gradient(int i) {
    zero_padding(argument.data());
    ctx_.copy_unexchanged(ctx_.x(i), argument.data());
    differentiate(i, argument.data());
    ctx_.combine_parameters({{1, ctx_.gradient()}, {1, argument.data(), Context<T>::Times::decay}}, result.data());
  }

  /// result <- one optimiser step from x_i, along its gradient or along `argument`.
  void local_step(int i, bool has_argument) {
    zero_padding(ctx_.x(i));
    if (has_argument) return local_.update_from(i, ctx_.x(i), argument.data(), result.data());
    differentiate(i, ctx_.x(i));
    local_.update(i, ctx_.gradient(), result.data());
  }

 private:
  /// Undoes what the user's code has written between the tensors, such as noise.
  void zero_padding(T* vector) const {
    int64_t end = 0;
    for (const Tensor& tensor : ctx_.layout().tensors()) {
      std::fill(vector + end, vector + tensor.offset, T(0));
      end = tensor.offset + tensor.length;
    }
    std::fill(vector + end, vector + ctx_.layout().size(), T(0));
  }

  /// Writes ctx.gradient(). Only the first gradient of a step counts for the training loss and the running statistics.
  void differentiate(int i, const T* point) {
    if (batches_.contains(i)) {
      ctx_.loss_and_gradient(i, point, *batches_[i], ctx_.gradient());
      return;
    }
    batches_[i] = &ctx_.draw(i);
    ctx_.train_on(*batches_[i], i, point, ctx_.gradient());
    if (ctx_.exchanged() == ctx_.layout().size()) return;
    ctx_.descend(ctx_.x(i), ctx_.gradient(), result.data());
    ctx_.copy_unexchanged(result.data(), ctx_.x(i));
  }

  Context<T>& ctx_;
  LocalStep<T> local_;
  std::map<int, const Batch*> batches_;  // of this step, by worker
};

template <class T>
class PythonAlgorithm : public Algorithm {
 public:
  PythonAlgorithm(Context<T>& ctx, const Settings& settings)
      : ctx_(ctx), settings_(settings), file_(settings.algorithm_file->file),
        python_(file_, {"algorithm", file_, settings.algorithm_file->arguments, settings.replica_check},
                settings.threads) {
    std::istringstream reply = call(fmt::format("load {} {} {} {} {} {} {} {}", ctx.hyper().seed, settings.threads,
                                                ctx.workers(), 8 * sizeof(T), ctx.exchanged(), ctx.layout().size(),
                                                address(work_.argument.data()), address(work_.result.data())));
    reply >> python_.python_version >> python_.pytorch_version;
    const std::vector<std::string> logs(std::istream_iterator<std::string>(reply), {});
    const int logged = ctx.state().declare_worker("logged", ScalarType::f64, std::max<int64_t>(1, std::ssize(logs)));
    for (std::size_t k = 0; k < logs.size(); ++k)
      ctx.record("logged_" + logs[k], logs[k] + ", as the algorithm logged it last",
                 [&ctx, logged, k](int i) { return ctx.state().template worker<double>(logged, i)[k]; });
    for (const Tensor& tensor : ctx.layout().tensors())
      if (tensor.kind != TensorKind::running_statistic)
        call(fmt::format("tensor {} {} {} {}", tensor.name, tensor.offset, tensor.rows, tensor.columns));
    ctx.for_each_worker([&](int i) {
      const std::span<double> values = ctx.state().template worker<double>(logged, i);
      std::ranges::fill(values, std::numeric_limits<double>::quiet_NaN());
      call(fmt::format("worker {} {} {} {}", i, ctx.feed().shard_size(i), address(ctx.x(i)), address(values.data())));
    });
    ctx.state().declare_growing(
        {"python_state", [this](int i) { return save(i); }, [this](int i, auto words) { restore(i, words); }});
    ctx.meter().seconds.mix = 0;  // starting Python is not part of a step
  }

  void step() override {
    Yield yield = advance(fmt::format("step {} {} {:d}", ctx_.step(), ctx_.lr(), ctx_.is_last_step()));
    was_step_silent_ = yield.kind == Yield::end_of_step;
    while (yield.kind != Yield::end_of_step)
      yield = advance(yield.kind == Yield::to_neighbours ? send(yield.bytes) : average(yield));
    work_.end_step();
  }

  std::string closing_warning() override {
    std::vector<std::string> warnings = {open_round_warning(), unused_optimizer_warning(), unchanged_state_warning(),
                                         traffic_warning_};
    std::erase(warnings, "");
    return fmt::format("{}", fmt::join(warnings, "; "));
  }

  PythonProcess* python() override { return &python_; }

 private:
  /// Collective. An algorithm that is not a generator has no rounds. Worker 0's rank reports it.
  std::string open_round_warning() {
    if (!was_step_silent_ || ctx_.workers() == 1) return "";
    bool is_generator = false;
    on_all_ranks([&] {
      if (ctx_.exchange().placement().hosts(0)) call("is_generator") >> is_generator;
    });
    if (!is_generator) return "";
    return fmt::format(
        "the algorithm yielded nothing in its last step, so the workers' own models may score worse "
        "than their average; {}",
        ctx_.is_last_step() ? "also end a round if w.is_last_step"
                            : "--stop-at came before w.is_last_step, so let --eval-every end a round");
  }

  /// Collective. `m = w.state("m"); m = 0.9 * m + g` would otherwise pass as an algorithm with momentum.
  /// Worker 0's rank reports it.
  std::string unchanged_state_warning() {
    std::string state;
    on_all_ranks([&] {
      if (ctx_.exchange().placement().hosts(0)) std::getline(call("unchanged 0") >> std::ws, state);
    });
    if (state.empty()) return "";
    return fmt::format("worker 0 never changed {}; `s = ...` does not change a state s, but `s.copy_(...)` does",
                       state);
  }

  /// Collective.
  std::string unused_optimizer_warning() {
    const std::vector<int64_t> uses = ctx_.collect([&](int i) { return has_used_optimizer(i); });
    const Hyperparameters& hyper = ctx_.hyper();
    if (std::ranges::max(uses) > 0 || (hyper.momentum == 0 && !hyper.is_adam)) return "";
    const char* const option = hyper.is_adam ? "optimizer" : "momentum";
    return fmt::format("--{} {} had no effect, because the algorithm never called w.local_step(); pass {}--momentum 0",
                       option, settings_.options.text(option), hyper.is_adam ? "--optimizer sgd " : "");
  }

  /// Collective. Runs every local worker up to its next `yield`.
  /// All ranks throw if one fails, or if the workers yield different shapes.
  Yield advance(const std::string& request) {
    std::istringstream reply;
    on_all_ranks([&] { reply = call(request); });
    const std::vector<Yield> yields = ctx_.collect([&](int) {
      Yield yield;
      reply >> yield.kind >> yield.bytes >> yield.shapes >> yield.group_size;
      return yield;
    });
    const auto other = std::ranges::find_if(yields, [&](const Yield& yield) { return yield != yields.front(); });
    if (other != yields.end()) fail_with_mismatch(static_cast<int>(other - yields.begin()));
    return yields.front();
  }

  /// Collective. Throws with the tracebacks of worker 0 and of one that yields something else.
  [[noreturn]] void fail_with_mismatch(int other) {
    std::string tracebacks;
    std::vector<std::string> actions;
    for (const int i : {0, other}) {
      try {
        on_all_ranks([&] {
          if (ctx_.exchange().placement().hosts(i)) call(fmt::format("interrupt {}", i));
        });
      } catch (const Error& error) {
        const std::string text = error.what();
        const std::size_t end = text.rfind(kEndOfTraceback);
        tracebacks += text.substr(0, end);
        actions.push_back(text.substr(end + 1));
      }
    }
    throw CollectiveError(fmt::format("{}{}all workers of {} must yield the same shapes and types, but in step {}, {}",
                                      tracebacks, kEndOfTraceback, file_, ctx_.step() + 1,
                                      fmt::join(actions, " and ")));
  }

  /// Has Python write each worker's message. They start at aligned addresses.
  void fill_outbox(int64_t bytes) {
    stride_ = round_up(bytes, kAlignment);
    outbox_.at_least(stride_ * (ctx_.last() - ctx_.first()));
    on_all_ranks([&] { call(fmt::format("pack {} {} {}", address(outbox_.data()), outbox_.size(), stride_)); });
  }
  const std::byte* message(int i) const { return outbox_.data() + stride_ * (i - ctx_.first()); }

  /// Collective. Runs a round on the topology. Returns the request that hands every worker its inbox.
  std::string send(int64_t bytes) {
    fill_outbox(bytes);
    exchange::Exchange& exchange = ctx_.exchange();
    if (channel_ < 0) channel_ = agreed([&] { return exchange.open({.name = "yield", .bound = bytes}); });
    exchange.resize(channel_, bytes);
    const int64_t phase = exchange.rounds();
    ctx_.for_each_worker([&](int i) { exchange.post(channel_, i, {message(i), bytes}); });
    exchange.run(phase, {channel_});
    std::string request = "receive";
    ctx_.for_each_worker([&](int i) {
      const topology::MixingRow& row = exchange.topology().mixing(phase).rows[static_cast<std::size_t>(i)];
      for (std::size_t k = 0; k < row.worker.size(); ++k) {
        const int from = row.worker[k];
        if (from != i)
          request +=
              fmt::format(" {} {} {} {}", i, from, row.weight[k], address(exchange.received(channel_, from, i).data));
      }
    });
    return request;
  }

  /// Collective. Runs an all-reduce. Returns the request that hands every worker the mean.
  std::string average(const Yield& yield) {
    fill_outbox(yield.bytes);
    const int64_t count = yield.bytes / int64_t{sizeof(T)};
    if (yield.kind == Yield::mean) return average_with(all_reduces_, count, count);
    using low_precision::NumberType;
    const NumberType type = yield.kind == Yield::bf16_mean ? NumberType::bf16 : NumberType::int8;
    const low_precision::Encoding encoding(type, count, count);
    const std::tuple key{count, type, yield.group_size};
    if (traffic_warning_.empty() && !encoded_all_reduces_.contains(key))
      traffic_warning_ = all_reduce::host_traffic_warning(
          encoding, yield.group_size, sizeof(T), ctx_.exchange().placement(), ctx_.exchange().communicator().hosts(),
          settings_.on_device, "w.mean() with group=");
    return average_with(encoded_all_reduces_, key, encoding, yield.group_size);
  }

  /// Takes the all-reduce from the cache, or constructs it there for messages of this format.
  template <class Cache, class... Format>
  std::string average_with(Cache& cache, const typename Cache::key_type& key, const Format&... format) {
    exchange::Exchange& exchange = ctx_.exchange();
    if (cache.size() >= kMaxCachedAllReduces) cache.clear();
    auto& all_reduce =
        cache.try_emplace(key, exchange.transport(), exchange.placement(), ctx_.meter(), format...).first->second;
    const std::vector<double> weights(static_cast<std::size_t>(ctx_.workers()), 1.0 / ctx_.workers());
    return "mean " +
           address(all_reduce.combine(weights, [this](int i) { return reinterpret_cast<const T*>(message(i)); }));
  }

  /// A checkpoint holds a worker's w.state() as Python has serialised it.
  std::vector<int64_t> save(int i) {
    int64_t words = 0;
    call(fmt::format("serialise {}", i)) >> words;
    Buffer<int64_t> shared(ctx_.memory(), words);
    call("write " + address(shared.data()));
    return {shared.data(), shared.data() + words};
  }
  void restore(int i, std::span<const int64_t> words) {
    Buffer<int64_t> shared(ctx_.memory(), std::ssize(words));
    std::ranges::copy(words, shared.data());
    call(fmt::format("restore {} {} {}", i, address(shared.data()), words.size()));
  }

  /// The user's own arithmetic counts as mixing. Gradients and optimiser steps time themselves.
  std::istringstream call(const std::string& request) {
    const exchange::PhaseTimer timer(ctx_.meter(), exchange::Phase::mix);
    return python_.call(request, [this](const std::string& question, std::istream& words) {
      int i = 0;
      words >> i;
      if (question == "gradient") {
        work_.gradient(i);
      } else {
        work_.local_step(i, /*has_argument=*/question == "step_along");
        has_used_optimizer(i) = 1;
      }
      return "done";
    });
  }

  void on_all_ranks(const std::function<void()>& action) {
    const exchange::PhaseTimer timer(ctx_.meter(), exchange::Phase::wait);
    agreed([&] { exchange::agree(ctx_.exchange().communicator(), action); });
  }

  std::string address(const void* data) const {
    const Arena* arena = ctx_.memory().arena();
    REQUIRE(arena->holds(data), "this rank's shared memory of {} bytes is full", arena->bytes());
    return address_for_python(*arena, data);
  }

  int64_t& has_used_optimizer(int i) { return ctx_.state().template worker<int64_t>(uses_optimizer_, i)[0]; }

  static constexpr std::size_t kMaxCachedAllReduces = 8;  // each has buffers of its own
  Context<T>& ctx_;
  const Settings& settings_;
  const std::string file_;
  LocalWork<T> work_{ctx_};
  const int uses_optimizer_ = ctx_.state().declare_worker("uses_optimizer", ScalarType::i64, 1, Location::host);
  Buffer<std::byte> outbox_{ctx_.memory()};
  int64_t stride_ = 0;  // of the messages in the outbox
  int channel_ = -1;    // opened at first use, since a large complete graph supports only all-reduce
  std::map<int64_t, all_reduce::AllReduce<T>> all_reduces_;  // by length
  std::string traffic_warning_;
  bool was_step_silent_ = false;  // the latest step of this process had no yield
  std::map<std::tuple<int64_t, low_precision::NumberType, int64_t>, all_reduce::EncodedAllReduce<T>>
      encoded_all_reduces_;
  PythonProcess python_;
};

}  // namespace

const AlgorithmEntry& python_algorithm_entry() {
  static const AlgorithmEntry entry{
      .name = "an algorithm in Python",
      .description = "",
      .runs_on = one_lane_with_weights,
      .default_topology = "ring",
      .rejects = {{"running-stats=mixed", "it decides itself what is sent, so let it yield w.statistics"}}};
  return entry;
}

template <class T>
std::unique_ptr<Algorithm> make_python_algorithm(Context<T>& ctx, const Settings& settings) {
  return std::make_unique<PythonAlgorithm<T>>(ctx, settings);
}

template std::unique_ptr<Algorithm> make_python_algorithm(Context<float>&, const Settings&);
template std::unique_ptr<Algorithm> make_python_algorithm(Context<double>&, const Settings&);

}  // namespace skewbench::train
