// A few steps of training without the driver's files, on any communicator and device: what tests compare. Included by tests only.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "bench/train/evaluation.h"
#include "bench/train/tasks/make_task.h"
#include "bench/train/trainer.h"

namespace skewbench::train {

/// What a run leaves behind; the same on every rank, except for the vectors, which are those of the local workers.
struct Outcome {
  int first = 0;
  std::vector<std::vector<float>> x, initial;
  std::vector<double> train_loss;  // [worker]
  EvaluationNumbers subset, full;  // empty unless they were asked for
  int64_t test_samples = 0;
  std::vector<int64_t> payload, wire;  // [worker]
  std::string transport;
};

struct Length {
  int steps = 3, steps_per_epoch = 2;
  bool evaluate = true;
};

/// The driver's loop. Collective.
inline Outcome train(const Settings& settings, const CaseData& data, const exchange::Communicator& communicator, Length length = {}) {
  Trainer<float> trainer(settings, data.dataset, data.partition, communicator);
  Context<float>& ctx = trainer.context();
  const exchange::Placement& placement = ctx.exchange().placement();
  Evaluator<float> evaluator(ctx, data.dataset, settings.eval_samples, settings.eval_workers, settings.evaluated);

  Outcome outcome;
  outcome.first = placement.first();
  outcome.test_samples = data.dataset.test.count;
  outcome.transport = ctx.exchange().transport().name();
  const auto vectors = [&] {
    std::vector<std::vector<float>> all(static_cast<std::size_t>(placement.local()),
                                        std::vector<float>(static_cast<std::size_t>(ctx.layout().size())));
    for (int i = ctx.first(); i < ctx.last(); ++i) {
      auto& x = all[static_cast<std::size_t>(i - ctx.first())];
      ctx.memory().download(x.data(), ctx.x(i), std::ssize(x) * static_cast<int64_t>(sizeof(float)));
    }
    return all;
  };
  outcome.initial = vectors();
  for (int step = 0; step < length.steps; ++step) trainer.step(static_cast<double>(step) / length.steps_per_epoch);
  outcome.x = vectors();
  exchange::Meter uncounted{{}, {}, /*counts_bytes=*/false};
  outcome.train_loss = exchange::all_gather(communicator, placement, uncounted, ctx.take_losses());
  if (length.evaluate) {
    outcome.subset = evaluator.evaluate(false);
    outcome.full = evaluator.evaluate(true);
  }
  std::vector<exchange::EdgeBytes> sent;
  for (int i = ctx.first(); i < ctx.last(); ++i) sent.push_back(ctx.meter().ledger.sent_by(i));
  for (const auto& bytes : exchange::all_gather(communicator, placement, uncounted, sent)) {
    outcome.payload.push_back(bytes.payload);
    outcome.wire.push_back(bytes.wire);
  }
  return outcome;
}

}  // namespace skewbench::train
