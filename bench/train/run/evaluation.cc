#include "bench/train/run/evaluation.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <numeric>

#include "base/random.h"
#include "bench/train/step/collective_error.h"
#include "comm/gossip/gossip.h"
#include "partitions/partition.h"
#include "partitions/sampler.h"

namespace skewbench::train {

namespace {

// The ranks evaluate the mean model in blocks, round robin.
// A fixed block size keeps the sums independent of the rank count.
constexpr int64_t kBlock = 500;

std::vector<int32_t> workers_to_evaluate(int workers, int max_workers, uint64_t seed) {
  std::vector<int64_t> order = permutation(workers, Random(seed, 0, 0, Purpose::worker_sample));
  if (workers > max_workers) order.resize(static_cast<std::size_t>(max_workers));
  std::vector<int32_t> chosen(order.begin(), order.end());
  std::sort(chosen.begin(), chosen.end());
  return chosen;
}

/// Divides each class's hits by its samples. All are NaN unless the hits add up to `correct`,
/// which shows that the task has counted them.
std::vector<double> accuracy_by_class(std::vector<double> hits, const Batch& samples, double correct) {
  if (hits.empty() || std::accumulate(hits.begin(), hits.end(), 0.0) != correct)
    return std::vector<double>(hits.size(), std::nan(""));
  std::vector<double> sizes(hits.size());
  for (int64_t k = 0; k < samples.count; ++k) ++sizes[static_cast<std::size_t>(samples.labels[k])];
  for (std::size_t c = 0; c < hits.size(); ++c) hits[c] = sizes[c] > 0 ? hits[c] / sizes[c] : std::nan("");
  return hits;
}

}  // namespace

std::vector<int64_t> evaluation_steps(double interval, int64_t steps) {
  interval = std::max(1.0, interval);
  std::vector<int64_t> at;
  for (int64_t k = 1;; ++k) {
    const double step = std::round(static_cast<double>(k) * interval);
    if (step >= static_cast<double>(steps)) break;
    at.push_back(static_cast<int64_t>(step));
  }
  at.push_back(steps);
  return at;
}

std::vector<int64_t> evaluation_steps(const SampleCount& samples, double epochs, int64_t steps) {
  std::vector<int64_t> at;
  // An evaluation follows the step whose end is nearest to a multiple of `epochs`, or the first of several such.
  const auto multiples = [&](int64_t step) {
    const double until_middle_of_next = (samples.epoch_after(step) + samples.epoch_after(step + 1)) / 2;
    return std::floor(until_middle_of_next / epochs * (1 - 1e-12));
  };
  for (int64_t step = 1; step < steps; ++step)
    if (multiples(step) > (step > 1 ? multiples(step - 1) : 0)) at.push_back(step);
  at.push_back(steps);
  return at;
}

std::vector<int64_t> growing_evaluation_steps(double growth, int64_t steps) {
  std::vector<int64_t> at = {steps};
  double exact = static_cast<double>(steps);
  while (at.back() > 1) {
    exact = std::min(exact / (1 + growth), exact - 1);
    at.push_back(std::llround(exact));
  }
  std::ranges::reverse(at);
  return at;
}

template <class T>
Evaluator<T>::Evaluator(Context<T>& ctx, const partitions::Dataset& dataset, int64_t samples, int workers,
                        const std::string& models)
    : ctx_(ctx), dataset_(dataset), models_(ctx.state(), models),
      evaluated_(workers_to_evaluate(ctx.workers(), workers, ctx.hyper().seed)),
      mean_(ctx.exchange().transport(), ctx.exchange().placement(), uncounted_, ctx.layout().size()) {
  const int64_t count = std::min(samples, dataset.test.count);
  subset_ = partitions::stratified_subset(dataset.test.labels, std::max(dataset.classes, 1), count, ctx.hyper().seed);
  subset_samples_.resize(static_cast<std::size_t>(count * dataset.shape.bytes()));
  partitions::gather(dataset.test, dataset.shape, subset_, subset_samples_.data());
  for (const int64_t index : subset_) subset_labels_.push_back(dataset.test.labels[static_cast<std::size_t>(index)]);
  record_metrics();
}

/// Adds the columns recorded/metric_NAME and recorded/metric_NAME_of_average for each metric of the task.
template <class T>
void Evaluator<T>::record_metrics() {
  const std::vector<std::string> names = ctx_.task().metric_names();
  for (std::size_t m = 0; m < names.size(); ++m) {
    ctx_.record("metric_" + names[m], names[m] + " of a worker's model on test data", [this, m](int worker) {
      const auto k = static_cast<std::size_t>(std::ranges::find(evaluated_, worker) - evaluated_.begin());
      return k < evaluated_.size() ? latest_.metrics[k][m] : std::numeric_limits<double>::quiet_NaN();
    });
    ctx_.record("metric_" + names[m] + "_of_average", names[m] + " of the averaged model on test data",
                [this, m](int) { return latest_.metrics_of_average[m]; });
  }
}

template <class T>
std::string Evaluator<T>::describe_metrics() const {
  const std::vector<std::string> names = ctx_.task().metric_names();
  std::vector<std::string> texts;
  for (std::size_t m = 0; m < names.size(); ++m) {
    double sum = 0;
    for (const auto& worker_metrics : latest_.metrics) sum += worker_metrics[m];
    const double mean = sum / static_cast<double>(latest_.metrics.size());
    texts.push_back(fmt::format("{} {:.4g} (average {:.4g})", names[m], mean, latest_.metrics_of_average[m]));
  }
  return fmt::format("{}", fmt::join(texts, ", "));
}

template <class T>
EvaluationNumbers Evaluator<T>::evaluate(bool full, bool at_start) {
  latest_ = evaluate_models(at_start ? ctx_.x : models_, full, at_start);
  return latest_;
}

template <class T>
const T* Evaluator<T>::average_model() {
  return all_reduce_mean(models_);
}

/// Collective. Completes the workers' models first.
template <class T>
const T* Evaluator<T>::all_reduce_mean(const Vectors<T>& x) {
  ctx_.complete_models();
  const int n = ctx_.workers();
  return mean_.combine(std::vector<double>(static_cast<std::size_t>(n), 1.0 / n), x);
}

template <class T>
std::vector<double> Evaluator<T>::accuracy_after_gossip(int64_t rounds, bool full) {
  const exchange::PhaseTimer timer(ctx_.meter(), exchange::Phase::evaluation);
  const exchange::Exchange& training = ctx_.exchange();
  const bool on_device = ctx_.memory().on_device();
  StateTable state(ctx_.first(), ctx_.last(), ctx_.memory());
  exchange::Exchange separate(
      exchange::make_transport(training.communicator(), state.memory(), on_device ? "staged" : "mpi"),
      training.placement(), training.topology(), uncounted_, state);
  gossip::Gossip<T> averaging(separate, ctx_.exchanged(), {}, ctx_.layout().size());
  Vectors<T> x(state, "x", ctx_.layout().size(), Keep::scratch),
      mixed(state, "mixed", ctx_.layout().size(), Keep::scratch);
  ctx_.for_each_worker([&](int i) { ctx_.copy(models_(i), x(i)); });
  for (int64_t round = 0; round < rounds; ++round) {
    averaging.run(round, {{x, mixed}});
    std::swap(x, mixed);
  }
  const EvaluationNumbers numbers = evaluate_models(x, full, /*at_start=*/false);
  std::vector<double> accuracy(static_cast<std::size_t>(ctx_.workers()), std::numeric_limits<double>::quiet_NaN());
  for (std::size_t k = 0; k < evaluated_.size(); ++k)
    accuracy[static_cast<std::size_t>(evaluated_[k])] = numbers.accuracy[k];
  return accuracy;
}

template <class T>
EvaluationNumbers Evaluator<T>::evaluate_models(const Vectors<T>& x, bool full, bool at_start) {
  const exchange::PhaseTimer timer(ctx_.meter(), exchange::Phase::evaluation);
  const Batch samples =
      full ? Batch{dataset_.test.count, dataset_.test.bytes().data(), dataset_.test.labels.data(), nullptr}
           : Batch{std::ssize(subset_labels_), subset_samples_.data(), subset_labels_.data(), nullptr};
  const int n = ctx_.workers();
  const T* const mean = at_start ? ctx_.initial() : all_reduce_mean(x);

  std::vector<double> squares =
      ctx_.local_entries([&](int i) { return ctx_.distance_squared(x(i), mean, ctx_.layout().statistics_begin()); });
  std::vector<Evaluation> worker_scores = evaluate_workers(x, samples, full);
  BlockScores average_scores = evaluate_in_blocks(mean, samples);
  using exchange::writable_bytes;
  exchange::merge_ranks(ctx_.exchange().communicator(),
                        {writable_bytes(squares), writable_bytes(worker_scores), writable_bytes(average_scores.blocks),
                         writable_bytes(average_scores.hits)});

  EvaluationNumbers numbers;
  numbers.evaluated_samples = samples.count;
  numbers.consensus_distance = std::sqrt(std::accumulate(squares.begin(), squares.end(), 0.0) / n);

  const auto if_classes = [&](double accuracy) {
    return ctx_.task().has_classes() ? accuracy : std::numeric_limits<double>::quiet_NaN();
  };
  for (const Evaluation& evaluation : worker_scores) {
    if (evaluation.is_at_chance) numbers.workers_at_chance.push_back(evaluated_[numbers.loss.size()]);
    numbers.loss.push_back(evaluation.loss());
    numbers.accuracy.push_back(if_classes(evaluation.accuracy()));
    numbers.accuracy_top5.push_back(if_classes(evaluation.accuracy_top5()));
    numbers.metrics.push_back(evaluation.metrics);
  }
  std::vector<double> correct_by_class(static_cast<std::size_t>(classes()));
  // These are whole numbers, so their sums do not depend on the rank count.
  for (std::size_t k = 0; k < average_scores.hits.size(); ++k)
    correct_by_class[k % correct_by_class.size()] += average_scores.hits[k];
  Evaluation average = average_scores.blocks.front();
  for (std::size_t block = 1; block < average_scores.blocks.size(); ++block) average.add(average_scores.blocks[block]);
  if (average.loss_weight == 0)
    throw CollectiveError(
        fmt::format("the loss counts no target in the {} test samples that are evaluated", samples.count));
  numbers.loss_of_average = average.loss();
  numbers.accuracy_of_average = if_classes(average.accuracy());
  numbers.accuracy_by_class = accuracy_by_class(correct_by_class, samples, if_classes(average.correct));
  numbers.metrics_of_average = average.metrics;
  return numbers;
}

template <class T>
void Evaluator<T>::check_sample_counts(bool full) const {
  const int64_t all = full ? dataset_.test.count : std::ssize(subset_);
  std::vector<int64_t> counts = {all % kBlock};
  for (const int worker : evaluated_)
    counts.push_back(dataset_.test.workers.empty() ? all : std::ssize(samples_for(worker, all, full)));
  for (const int64_t count : counts) {
    const std::string reason = ctx_.task().why_no_evaluation_of(count);
    REQUIRE(reason.empty(), "in an evaluation on {} test samples, {}; {}", all, reason,
            full ? "use --eval-full 0 or another --norm" : "change --eval-samples");
  }
}

/// Returns the evaluation samples that are assigned to a worker, or all of them if it has none.
template <class T>
std::vector<int64_t> Evaluator<T>::samples_for(int worker, int64_t count, bool full) const {
  std::vector<int64_t> all(static_cast<std::size_t>(count)), own;
  std::iota(all.begin(), all.end(), int64_t{0});
  std::ranges::copy_if(all, std::back_inserter(own), [&](int64_t k) {
    return dataset_.test.workers[static_cast<std::size_t>(full ? k : subset_[static_cast<std::size_t>(k)])] == worker;
  });
  return own.empty() ? all : own;
}

/// Evaluates the local workers, and leaves the other entries zero.
/// Consecutive equal models, as after an all-reduce, are evaluated once.
template <class T>
std::vector<Evaluation> Evaluator<T>::evaluate_workers(const Vectors<T>& x, const Batch& samples, bool full) {
  std::vector<Evaluation> all(evaluated_.size());
  int last = -1;
  Evaluation evaluation;
  for (std::size_t k = 0; k < evaluated_.size(); ++k) {
    const int i = evaluated_[k];
    if (!ctx_.exchange().placement().hosts(i)) continue;
    if (!dataset_.test.workers.empty()) {
      AlignedVector<std::byte> own;
      std::vector<int32_t> labels;
      const int64_t bytes = dataset_.shape.bytes();
      for (const int64_t at : samples_for(i, samples.count, full)) {
        own.insert(own.end(), samples.samples + at * bytes, samples.samples + (at + 1) * bytes);
        labels.push_back(samples.labels[at]);
      }
      evaluation = ctx_.task().evaluate(x(i), {std::ssize(labels), own.data(), labels.data()});
    } else if (last < 0 || ctx_.distance_squared(x(i), x(last), ctx_.layout().size()) != 0) {
      evaluation = ctx_.task().evaluate(x(i), samples);
    }
    last = i;
    all[k] = evaluation;
  }
  return all;
}

/// Evaluates this rank's blocks, and leaves the other entries zero.
template <class T>
auto Evaluator<T>::evaluate_in_blocks(const T* parameters, const Batch& samples) -> BlockScores {
  const auto& communicator = ctx_.exchange().communicator();
  const int64_t length = ctx_.task().evaluations_add_up() ? kBlock : samples.count;
  const int64_t blocks = (samples.count + length - 1) / length;
  BlockScores scores;
  scores.blocks.resize(static_cast<std::size_t>(blocks));
  scores.hits.resize(static_cast<std::size_t>(std::min<int64_t>(blocks, communicator.size()) * classes()));
  for (int64_t block = communicator.rank(); block < blocks; block += communicator.size()) {
    const int64_t first = block * length, count = std::min(length, samples.count - first);
    Batch part{count, samples.samples + first * dataset_.shape.bytes(), samples.labels + first};
    part.correct_by_class = std::span(scores.hits).subspan(communicator.rank() * classes(), classes());
    scores.blocks[static_cast<std::size_t>(block)] = ctx_.task().evaluate(parameters, part);
  }
  return scores;
}

template class Evaluator<float>;
template class Evaluator<double>;

}  // namespace skewbench::train
