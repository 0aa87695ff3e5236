// Test fixtures: train a case for a few steps without writing files, on any communicator and device,
// and compare the outcomes.
#pragma once

#include <gtest/gtest.h>

#include <cmath>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "base/compare.h"
#include "bench/train/parsing/case_string.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/trainer.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {

inline Settings parse_case(const std::string& text) { return check_options(from_case_string(text)); }

/// The results of a short run. `x` and `initial` cover the local workers; the metrics are the same on every rank.
struct Outcome {
  int first = 0;
  std::vector<std::vector<float>> x, initial;
  std::vector<double> train_loss;                       // [worker]
  std::map<std::string, std::vector<double>> recorded;  // [name][worker]
  EvaluationNumbers subset, full;                       // empty unless Length::evaluate
  int64_t test_samples = 0;
  std::vector<int64_t> payload, wire;  // [worker]
  std::string transport;
};

struct Length {
  int steps = 3, steps_per_epoch = 2;
  bool evaluate = true;
};

/// Collective. Returns every worker's sum of training losses since the last call.
inline std::vector<double> take_losses(Context<float>& ctx) {
  return ctx.collect([&](int i) { return ctx.take_loss(i).loss; });
}

/// Collective. Trains like the driver.
inline Outcome train(const Settings& settings, const CaseData& data, const exchange::Communicator& communicator,
                     Length length = {}) {
  Trainer<float> trainer(settings, data.dataset, data.partition, communicator);
  Context<float>& ctx = trainer.context();
  Evaluator<float> evaluator(ctx, data.dataset, settings.eval_samples, settings.eval_workers, settings.evaluated);

  Outcome outcome;
  outcome.first = ctx.first();
  outcome.test_samples = data.dataset.test.count;
  outcome.transport = ctx.exchange().transport().name();
  const auto vectors = [&] {
    std::vector<std::vector<float>> all;
    for (int i = ctx.first(); i < ctx.last(); ++i) {
      auto& x = all.emplace_back(static_cast<std::size_t>(ctx.layout().size()));
      ctx.memory().download(x.data(), ctx.x(i), std::ssize(x) * static_cast<int64_t>(sizeof(float)));
    }
    return all;
  };
  outcome.initial = vectors();
  for (int step = 0; step < length.steps; ++step) trainer.step(static_cast<double>(step) / length.steps_per_epoch);
  ctx.complete_models();
  outcome.x = vectors();
  outcome.train_loss = take_losses(ctx);
  for (const auto& recorded : ctx.recorded()) outcome.recorded[recorded.name] = ctx.collect(recorded.value);
  if (length.evaluate) {
    outcome.subset = evaluator.evaluate(false);
    outcome.full = evaluator.evaluate(true);
  }
  outcome.payload = ctx.collect([&](int i) { return ctx.meter().ledger.sent_by(i).payload; });
  outcome.wire = ctx.collect([&](int i) { return ctx.meter().ledger.sent_by(i).wire; });
  return outcome;
}

inline Outcome train(const Settings& settings, const exchange::Communicator& communicator, Length length = {}) {
  return train(settings, load_case(settings), communicator, length);
}

template <class T = double>
void expect_same(const std::vector<T>& got, const std::vector<T>& want, const std::string& what) {
  const Comparison same = compare_bits(std::span(got), std::span(want));
  EXPECT_TRUE(same.ok) << what << ": " << same.summary;
}

/// Expects the models of the local workers to have moved, and to be bit-identical. `want` may come from a single rank.
inline void expect_same_models(const Outcome& got, const Outcome& want) {
  for (std::size_t k = 0; k < got.x.size(); ++k) {
    const std::string worker = fmt::format("worker {}", k + static_cast<std::size_t>(got.first));
    expect_same(got.x[k], want.x[k + static_cast<std::size_t>(got.first - want.first)], worker);
    EXPECT_TRUE(got.x[k] != got.initial[k]) << worker << " has learnt nothing";
  }
}

/// Also compares losses, accuracies and payload. Leaves out the consensus distance,
/// which a device sums in a different order.
inline void expect_same_outcome(const Outcome& got, const Outcome& want) {
  expect_same_models(got, want);
  expect_same(got.train_loss, want.train_loss, "training loss");
  EXPECT_EQ(got.payload, want.payload);
  for (const auto& [a, b] : {std::pair{got.subset, want.subset}, {got.full, want.full}}) {
    EXPECT_EQ(a.evaluated_samples, b.evaluated_samples);
    expect_same(a.loss, b.loss, "loss");
    expect_same(a.accuracy, b.accuracy, "accuracy");
    expect_same(a.accuracy_top5, b.accuracy_top5, "top-5 accuracy");
    expect_same(a.accuracy_by_class, b.accuracy_by_class, "accuracy by class");
    expect_same({a.loss_of_average, a.accuracy_of_average}, {b.loss_of_average, b.accuracy_of_average}, "mean model");
  }
}

/// Returns |a - b|_2, or |a|_2 without b.
inline double l2_distance(const std::vector<float>& a, const std::vector<float>& b = {}) {
  double sum = 0;
  for (std::size_t e = 0; e < a.size(); ++e) sum += std::pow(static_cast<double>(a[e]) - (b.empty() ? 0 : b[e]), 2);
  return std::sqrt(sum);
}

}  // namespace skewbench::train
