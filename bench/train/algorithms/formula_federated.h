// The reference formulas of the algorithms with local rounds, for formulas.h. Every shard has one sample here, so an epoch is one step and
// FedNova equals FedAvg. jobs/tests/train/train_options_test.py has the formulas for unequal shards. Included by tests only.
#pragma once

#include "bench/train/algorithms/formula_world.h"

namespace skewbench::train::formulas {

/// Takes a local step along g. Returns whether it ends a round.
inline bool step_in_round(World& all, const Matrix& g) {
  const int64_t epochs = all.parameters().count("epochs"), step = all.step, round = epochs > 0 ? epochs : all.parameters().count("every");
  const bool resets = all.parameters().word("momentum") == "reset", ends = (step + 1) % round == 0;
  if (resets) all.step %= round;  // Adam counts from the last reset
  all.x = all.x + all.update(g);
  all.step = step;
  if (ends && resets) all.keep("m") = all.keep("v") = all.zeros();
  return ends;
}

inline Matrix& server_model(World& all) { return all.kept.try_emplace("z", all.x0).first->second; }

inline void fedavg(World& all) {
  Matrix& z = server_model(all);
  if (!step_in_round(all, all.gradient(all.x) + all.parameters().number("mu") * (all.x - z))) return;
  all.x = z = all.mean() * all.x;
  for (int k = 0; k < 2; ++k) all.count_dense();
}

/// Nesterov's method as two sequences, without a momentum buffer.
inline void diloco(World& all) {
  if (!step_in_round(all, all.gradient(all.x))) return;
  Matrix &z = server_model(all), &before = all.kept.try_emplace("y", all.x0).first->second;
  const Matrix y = z + all.parameters().number("outer_rate") * (all.mean() * all.x - z);
  all.x = z = y + all.parameters().number("outer_momentum") * (y - before);
  before = y;
}

/// c_i is the mean of a round's gradients or uncorrected directions, weighted by their rates.
inline void scaffold(World& all) {
  Matrix &c = all.keep("c"), &sum = all.keep("sum");
  double& rates = all.keep("rates")[0][0];
  const Matrix x = all.x, g = all.gradient(x), correction = all.mean() * c - c;
  const bool is_after = all.parameters().word("corrects") == "step", ends = step_in_round(all, is_after ? g : g + correction);
  sum = sum + all.lr * (is_after ? all.over_lr(x - all.x) : g);
  rates += all.lr;
  if (is_after) all.x = all.x - all.times_lr(correction);
  if (!ends) return;
  if (rates > 0) c = (1 / rates) * sum;
  sum = all.zeros(), rates = 0;
  all.x = all.mean() * all.x;
}

}  // namespace skewbench::train::formulas
