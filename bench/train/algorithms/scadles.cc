// ScaDLES: synchronous SGD on streams, with batch sizes proportional to the stream rates.
//   b_i = S_i                        one second of the worker's stream (--stream), or all buffered samples;
//                                    --batch without streams
//   g   = sum_i b_i / B g_i          B = sum_i b_i
//   x   = sgd_step(x, g)             at the rate lr min(cap, B / (n --batch))
// Optionally, workers share samples (Injection) and sparsify gradients when the error is small (AdaptiveTopK).
//
// Tyagi and Swany, IEEE Big Data 2022, arXiv 2301.08897; sahiltyagi4/ScaDLES.
// Most of that code's scripts fix b_i at 64, and receivers draw the labels they get.
// Here senders are drawn, as in the paper. A worker's weight counts only its own samples.
#include <algorithm>
#include <cmath>
#include <optional>
#include <vector>

#include "base/random.h"
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"
#include "bench/train/algorithms/sample_messages.h"
#include "bench/train/algorithms/sparse_updates.h"

namespace skewbench::train {

/// Data injection, a remedy for workers that see few classes. In each step, ceil(sharers n) random workers send the
/// first ceil(shared b_i) samples of their batch to all others, at 8 bits per pixel and with labels.
/// As published, such a sample counts n times in the mean gradient. With count=once, which is ours, it counts like any
/// other, and so only changes the statistics of batch norm.
template <class T>
class Injection {
 public:
  /// Requires a complete graph and batches of at most `largest` samples. Records the bytes sent.
  Injection(Context<T>& ctx, double sharers, double shared, int64_t largest)
      : ctx_(ctx), sharers_(sharers), shared_(shared),
        messages_(ctx.feed().dataset().shape, ctx.feed().dataset().classes, 8),
        channel_(ctx.exchange().open({.name = "injected",
                                      .bound = messages_.bytes(largest),
                                      .fixed_length = false,
                                      .location = Location::host})),
        bytes_(ctx.state().declare_worker("injected_bytes", ScalarType::f64, 1, Location::host)) {
    ctx.record("injected_bytes", "bytes of samples sent so far", [this](int i) { return *bytes(i); });
  }

  /// Returns the local workers' batches, extended by the samples they receive. Valid until the next call.
  std::vector<Batch> add_to(const std::vector<Batch>& own) {
    std::vector<int64_t> order = permutation(
        ctx_.workers(), Random(ctx_.hyper().seed, 0, static_cast<uint32_t>(ctx_.step()), Purpose::injection));
    order.resize(static_cast<std::size_t>(std::ceil(sharers_ * ctx_.workers())));
    sent_.clear();
    std::vector<int64_t> shared_counts;
    for (int i = ctx_.first(); i < ctx_.last(); ++i) {
      Batch part = own[index(i)];
      part.count = std::ranges::count(order, i) * std::llround(std::ceil(shared_ * static_cast<double>(part.count)));
      shared_counts.push_back(part.count);
      sent_.push_back(messages_.encode(part));
      *bytes(i) += static_cast<double>((ctx_.workers() - 1) * std::ssize(sent_.back()));
    }
    ctx_.for_each_worker(
        [&](int i) { ctx_.exchange().post(channel_, i, {sent_[index(i)].data(), std::ssize(sent_[index(i)])}); });
    ctx_.exchange().run(/*phase=*/0, {channel_});
    merged_.assign(own.size(), {});
    std::vector<Batch> batches;
    for (int i = ctx_.first(); i < ctx_.last(); ++i) {
      Samples& all = merged_[index(i)];
      messages_.decode(messages_.encode(own[index(i)]), all);
      for (int j = 0; j < ctx_.workers(); ++j) {
        if (j == i) continue;
        const exchange::Slice slice = ctx_.exchange().received(channel_, j, i);
        messages_.decode({slice.template as<std::byte>(), static_cast<std::size_t>(slice.count)}, all);
      }
      if (counts_once_) weigh(own[index(i)].count, shared_counts[index(i)], all);
      batches.push_back(all.batch());
      batches.back().worker = i;
      batches.back().before = own[index(i)].before;
    }
    return batches;
  }

 private:
  /// Gives 1/n to the first `shared` of the `own` samples, and to those received. The mean is over the own ones.
  void weigh(int64_t own, int64_t shared, Samples& all) const {
    const double whole = static_cast<double>(all.labels.size()) / static_cast<double>(own);
    all.weights.assign(all.labels.size(), static_cast<float>(whole / ctx_.workers()));
    std::fill(all.weights.begin() + shared, all.weights.begin() + own, static_cast<float>(whole));
  }

  std::size_t index(int worker) const { return static_cast<std::size_t>(worker - ctx_.first()); }
  double* bytes(int worker) const { return ctx_.state().template worker<double>(bytes_, worker).data(); }

  Context<T>& ctx_;
  double sharers_, shared_;
  const bool counts_once_ = ctx_.parameters().word("count") == "once";
  SampleMessages messages_;
  int channel_, bytes_;                       // handles
  std::vector<std::vector<std::byte>> sent_;  // the last round's messages, which local receivers read in place
  std::vector<Samples> merged_;
};

/// Computes the weighted mean gradient from the largest coordinates only, in steps where the error is small.
///   loss_i = (|g_i|^2 - |top(g_i)|^2) / |g_i|^2    form=paper
///   loss_i = ||g_i| - |top(g_i + r_i)|| / |g_i|    form=code, r_i: the residual, which is also kept in dense steps
/// All workers sparsify if the moving average of loss_i is at most delta on at least int(n/2) of them.
/// This vote comes from the code, as the paper does not say how to mix sparse and dense messages.
/// Nor does it give the averaging factor, which is 1/10 here. The code averages from the start of the epoch.
template <class T>
class AdaptiveTopK {
 public:
  /// Sends the fraction `density` of each tensor, and at least one coordinate. Records the number of sparse steps.
  AdaptiveTopK(Context<T>& ctx, double delta, double density, bool has_memory)
      : ctx_(ctx), delta_(delta), has_memory_(has_memory), updates_(ctx) {
    for (const Tensor& tensor : ctx.layout().tensors()) {
      if (tensor.offset >= ctx.exchanged()) break;
      const bool is_whole = tensor.kind == TensorKind::running_statistic;
      const auto k = std::max<int64_t>(1, static_cast<int64_t>(density * static_cast<double>(tensor.length)));
      parts_.push_back({tensor.offset, tensor.length, is_whole ? tensor.length : k, is_whole});
    }
    ctx.record("steps_cut", "steps so far that sent only the top-k coordinates",
               [this](int i) { return sparse_steps(i); });
  }

  /// Returns sum_i weight[i] gradient(i) in the first ctx.exchanged() elements of ctx.gradient(),
  /// or null in a dense step.
  const T* sparse_sum(const Vectors<T>& gradient, const std::vector<double>& weight) {
    T* const sum = ctx_.gradient();  // serves as the zero vector until the end
    ctx_.zero(sum, ctx_.layout().size());
    std::vector<int64_t> votes;
    ctx_.for_each_worker([&](int i) {
      const double w = weight[static_cast<std::size_t>(i)], own = w * ctx_.distance(gradient(i), sum);
      ctx_.combine_with_mixed_statistics({{w, gradient(i)}, {has_memory_ ? 1.0 : 0, residual_(i)}}, residual_(i));
      const double whole = ctx_.distance(residual_(i), sum);
      updates_.take_largest(i, parts_, residual_(i));
      const double left = ctx_.distance(residual_(i), sum), top = std::sqrt(std::max(0.0, whole * whole - left * left));
      const double loss = own == 0 ? 0 : has_memory_ ? std::fabs(own - top) / own : left * left / (whole * whole);
      double& mean = mean_error(i);
      mean = ctx_.step() == 0 ? loss : 0.9 * mean + 0.1 * loss;
      votes.push_back(mean <= delta_);
    });
    int64_t yes = 0;
    for (const int64_t vote : ctx_.all_gather(votes)) yes += vote;
    if (yes < ctx_.workers() / 2) return nullptr;
    ctx_.for_each_worker([&](int i) { ++sparse_steps(i); });
    updates_.exchange();
    updates_.add(ctx_.first(), /*with_own=*/true, [&](int64_t) { return parts_; }, sum);
    return sum;
  }

 private:
  double& mean_error(int worker) const { return ctx_.state().template worker<double>(record_, worker)[0]; }
  double& sparse_steps(int worker) const { return ctx_.state().template worker<double>(record_, worker)[1]; }

  Context<T>& ctx_;
  double delta_;
  bool has_memory_;
  SparseUpdates<T> updates_;
  std::vector<SparsePart> parts_;
  Vectors<T> residual_ = ctx_.vectors("cut_off");
  int record_ = ctx_.state().declare_worker("adaptive_cut", ScalarType::f64, 2, Location::host);
};

template <class T>
struct Scadles : Algorithm {
  explicit Scadles(Context<T>& c) : ctx(c) {
    const Parameters& p = ctx.parameters();
    if (p.number("sharers") > 0)
      injection.emplace(ctx, p.number("sharers"), p.number("shared"), std::max(kMaxBatch, ctx.hyper().batch));
    if (p.number("delta") > 0) top_k.emplace(ctx, p.number("delta"), p.number("share"), p.word("form") == "code");
  }
  Context<T>& ctx;
  static constexpr int64_t kMinBatch = 8, kMaxBatch = 1024;  // batch size limits
  LocalStep<T> local{ctx};
  AllReduceMean<T> mean{ctx};
  std::optional<Injection<T>> injection;
  std::optional<AdaptiveTopK<T>> top_k;
  Vectors<T> gradient = ctx.vectors("gradient", Keep::scratch);

  void step() override {
    std::vector<Batch> batches;
    std::vector<int64_t> sizes;
    ctx.for_each_worker([&](int i) {
      batches.push_back(ctx.draw(i, batch_size(i)));
      sizes.push_back(batches.back().count);
      if (ctx.feed().streams() && ctx.parameters().word("buffer") == "truncated") ctx.feed().streams()->empty(i);
    });
    if (injection) batches = injection->add_to(batches);
    ctx.for_each_worker_in_parallel(
        [&](int i) { ctx.train_on(batches[static_cast<std::size_t>(i - ctx.first())], i, ctx.x(i), gradient(i)); });

    std::vector<double> weight;
    double total = 0;
    for (const int64_t size : ctx.all_gather(sizes)) {
      weight.push_back(static_cast<double>(size));
      total += weight.back();
    }
    for (double& w : weight) w /= total;
    const T* average = top_k ? top_k->sparse_sum(gradient, weight) : nullptr;
    if (!average) average = mean.reduce(gradient, weight);
    sgd::Options optimizer = ctx.optimizer();
    optimizer.lr *=
        std::min(ctx.parameters().number("cap"), total / static_cast<double>(ctx.workers() * ctx.hyper().batch));
    ctx.for_each_worker([&](int i) {
      ctx.copy(average, gradient(i), ctx.exchanged());  // keeps the worker's local batch statistics
      ctx.optimizer_step(optimizer, ctx.x(i), gradient(i), ctx.x(i), {local.momentum(i)}, {local.second_moment(i)});
    });
  }

  int64_t batch_size(int i) {
    const Streams* const streams = ctx.feed().streams();
    if (!streams) return ctx.hyper().batch;
    return std::clamp<int64_t>(
        ctx.parameters().word("batch") == "arrived" ? streams->buffered(i) : std::llround(streams->rate(i)), kMinBatch,
        kMaxBatch);
  }
};

const Registered<Scadles> scadles{
    {.name = "scadles",
     .description =
         "SGD on streams, with rate-proportional batches, weighted gradients and shared samples (Tyagi and Swany 2022)",
     .paper = "https://arxiv.org/abs/2301.08897",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters =
         {{"batch", "second", "second | arrived",
           "one second of the stream (published), or all buffered samples; 8 to 1024"},
          {"cap", "1", "(0, inf)", "limit on scaling the learning rate with the total batch size; published: none"},
          {"buffer", "kept", "kept | truncated", "keep or drop the samples that are left after drawing a batch"},
          {"sharers", "0", "[0, 1]", "fraction of the workers that send samples to all others"},
          {"shared", "0.5", "[0, 1]", "fraction of its batch that such a worker sends"},
          {"count", "each", "each | once", "a shared sample counts on each worker (published), or once in all"},
          {"delta", "0", "[0, 1]", "error up to which gradients are sparsified; 0: never; published: 0.3"},
          {"share", "0.1", "(0, 1]", "fraction of each tensor's coordinates that a sparse step sends"},
          {"form", "paper", "paper | code", "definition of that error; code also adds error feedback"}},
     .has_own_weights = true,
     .uses_all_reduce = true,
     .shares_samples = "sharers"}};

}  // namespace skewbench::train
