#include "bench/train/run/own_scores.h"

#include <algorithm>
#include <cmath>

#include "partitions/sampler.h"

namespace skewbench::train {

template <class T>
OwnScores<T>::OwnScores(const Settings& settings, const CaseData& data, Context<T>& ctx)
    : ctx_(ctx), dataset_(data.dataset) {
  const partitions::Split &train = dataset_.train, &test = dataset_.test;
  const bool is_by_group = settings.options.text("skew") == "groups";
  REQUIRE(!is_by_group || !test.groups.empty(),
          "--eval-own needs the groups of the test samples: pass {}, or use --holdout",
          settings.task ? "test_groups= to TorchTask" : "a file: dataset with test/groups");
  const auto kinds = [&](const partitions::Split& split) {
    return is_by_group ? split.groups : std::vector<int64_t>(split.labels.begin(), split.labels.end());
  };
  samples_ = partitions::partition_test_set(data.partition, kinds(train), kinds(test), settings.hyper.seed);

  int64_t assigned = 0, workers_without_samples = 0;
  for (const std::vector<int64_t>& own : samples_) {
    assigned += std::ssize(own);
    workers_without_samples += own.empty();
  }
  for (const std::vector<int64_t>& own : samples_) {
    const std::string reason = ctx.task().why_no_evaluation_of(std::ssize(own));
    REQUIRE(reason.empty(), "--eval-own: {}", reason);
  }
  REQUIRE(assigned > 0,
          "--eval-own: none of the {} test samples has the {} of a training sample; --holdout makes some that do",
          test.count, is_by_group ? "group" : "label");
  description_ =
      fmt::format("own test samples: {} of {} are assigned {}", assigned, test.count,
                  is_by_group ? "to the workers that hold their groups" : "in the proportions of the workers' labels");
  if (workers_without_samples > 0)
    description_ +=
        fmt::format("; {} of {} workers have none, and get no score", workers_without_samples, ctx.workers());

  ctx.record("own_samples", "a worker's own test samples; 0 if its loss counts none of them", [this](int i) {
    return has_score(i) ? static_cast<double>(samples_[static_cast<std::size_t>(i)].size()) : 0.0;
  });
  record("own_loss", "loss", &Evaluation::loss);
  if (ctx.task().has_classes()) record("own_accuracy", "accuracy (fraction)", &Evaluation::accuracy);
  const std::vector<std::string> metrics = ctx.task().metric_names();
  for (std::size_t m = 0; m < metrics.size(); ++m)
    record("own_metric_" + metrics[m], metrics[m], [m](const Evaluation& evaluation) { return evaluation.metrics[m]; });
}

template <class T>
void OwnScores<T>::record(const std::string& name, const std::string& what,
                          std::function<double(const Evaluation&)> value) {
  ctx_.record(name, what + " on a worker's own test samples", [this, value](int i) {
    return has_score(i) ? value(latest_[static_cast<std::size_t>(i)]) : std::nan("");
  });
}

template <class T>
std::string OwnScores<T>::evaluate(const Vectors<T>& models) {
  const exchange::PhaseTimer timer(ctx_.meter(), exchange::Phase::evaluation);
  latest_ = ctx_.collect([&](int i) { return evaluate_worker(i, models(i)); });
  const bool has_classes = ctx_.task().has_classes();
  double sum = 0, count = 0;
  for (int i = 0; i < ctx_.workers(); ++i) {
    if (!has_score(i)) continue;
    const Evaluation& evaluation = latest_[static_cast<std::size_t>(i)];
    sum += has_classes ? evaluation.accuracy() : evaluation.loss();
    ++count;
  }
  return has_classes ? fmt::format("own {:.1f} %", 100 * sum / count) : fmt::format("own {:.4g}", sum / count);
}

template <class T>
Evaluation OwnScores<T>::evaluate_worker(int worker, const T* model) {
  const std::vector<int64_t>& own = samples_[static_cast<std::size_t>(worker)];
  if (own.empty()) return {};
  AlignedVector<std::byte> samples(own.size() * static_cast<std::size_t>(dataset_.shape.bytes()));
  partitions::gather(dataset_.test, dataset_.shape, own, samples.data());
  std::vector<int32_t> labels;
  for (const int64_t index : own) labels.push_back(dataset_.test.labels[static_cast<std::size_t>(index)]);
  return ctx_.task().evaluate(model, {std::ssize(own), samples.data(), labels.data()});
}

template class OwnScores<float>;
template class OwnScores<double>;

}  // namespace skewbench::train
