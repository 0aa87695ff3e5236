// The reference formulas of the algorithms with local rounds, for formulas.h.
// Every shard has one sample here, so an epoch is one step.
// python/tests/train/train_options_test.py has the formulas for unequal shards. Included by tests only.
#pragma once

#include <set>

#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

inline int64_t round_length(const World& all) {
  const int64_t epochs = all.parameters().count("epochs");
  return epochs > 0 ? epochs : all.parameters().count("every");
}

/// Returns the workers that participate in the current round.
inline std::set<std::size_t> members(const World& all) {
  const int64_t length = round_length(all), round = all.step / length;
  std::set<std::size_t> present, chosen;
  for (std::size_t i = 0; i < all.x.size(); ++i) {
    present.insert(i);
    for (int64_t step = round * length; step < (round + 1) * length; ++step)
      if (all.settings.hyper.absence.is_absent(static_cast<int>(i), step)) present.erase(i);
  }
  const auto wanted =
      static_cast<std::size_t>(std::max(1.0, std::round(all.parameters().number("fraction") * all.n())));
  Random random(all.settings.hyper.seed, 0, static_cast<uint32_t>(round), Purpose::participation);
  while (chosen.size() < std::min(wanted, present.size()))
    if (const std::size_t i = random.below(all.x.size()); present.contains(i)) chosen.insert(i);
  return chosen;
}

inline Matrix mean_of_members(const World& all) {
  const std::set<std::size_t> those = members(all);
  return all.mean().each(
      [&](auto, auto j, double) { return those.contains(j) ? 1 / static_cast<double>(those.size()) : 0; });
}

/// The members take a local step along g. Returns whether it ends a round that has any.
inline bool step_in_round(World& all, const Matrix& g) {
  const int64_t step = all.step, round = round_length(all);
  const std::set<std::size_t> those = members(all);
  const bool resets = all.parameters().word("momentum") == "reset", ends = (step + 1) % round == 0;
  if (resets) {  // Adam counts from the last reset
    all.step %= round;
    std::ranges::fill(all.missed, 0);
  }
  all.only([&](std::size_t i) { return those.contains(i); }, [&] { all.x = all.x + all.update(g); });
  all.step = step;
  if (ends && resets) {
    all.keep("v") = all.zeros();
    all.keep("m") = all.zeros();
  }
  return ends && !those.empty();
}

inline Matrix& server_model(World& all) { return all.kept.try_emplace("z", all.x0).first->second; }

/// FedNova's reach: how far a gradient of 1 moves each member. Those that have missed rounds have less momentum.
/// Needs mu = 0 and kept moments.
inline void follow_unit_gradient(World& all) {
  Matrix m = all.keep("reach's m");
  const Matrix direction = all.sgd(Matrix(m.size(), m[0].size(), 1), m);
  for (const std::size_t i : members(all)) {
    all.keep("reach's m")[i] = m[i];
    all.keep("reach")[i] = (all.keep("reach") + all.lr * direction)[i];
  }
}

inline void fedavg(World& all) {
  Matrix& z = server_model(all);
  // With Adam all reach equally far.
  const bool is_nova = all.parameters().word("nova") == "on" && !all.settings.hyper.is_adam;
  if (is_nova) follow_unit_gradient(all);
  if (!step_in_round(all, all.gradient(all.x) + all.parameters().number("mu") * (all.x - z))) return;
  if (is_nova) {
    const Matrix reach = std::exchange(all.keep("reach"), all.zeros()), mean = mean_of_members(all) * reach;
    all.x = z + (all.x - z).each([&](auto i, auto k, double moved) {
      return reach[i][k] != 0 ? moved * mean[i][k] / reach[i][k] : moved;
    });
  }
  z = mean_of_members(all) * all.x;
  all.x = z;
  for (int k = 0; k < 2; ++k) all.count_dense();
}

/// Nesterov's method as two sequences, without a momentum buffer.
inline void diloco(World& all) {
  if (!step_in_round(all, all.gradient(all.x))) return;
  Matrix &z = server_model(all), &before = all.kept.try_emplace("y", all.x0).first->second;
  const Matrix y = z + all.parameters().number("outer_rate") * (mean_of_members(all) * all.x - z);
  z = y + all.parameters().number("outer_momentum") * (y - before);
  all.x = z;
  before = y;
}

/// Ten parameters in fragments of consecutive ones. Each has the two sequences of diloco.
inline void streaming_diloco(World& all) {
  const Parameters& with = all.parameters();
  const int64_t every = with.count("every"), parts = with.count("fragments"), done = all.step + 1;
  all.x = all.x + all.update(all.gradient(all.x));
  all.past.push_back(all.mean() * all.x);
  Matrix &z = server_model(all), &before = all.kept.try_emplace("y", all.x0).first->second;
  for (int64_t p = 0; p < parts; ++p) {
    if (done % every != (p + 1) * every / parts % every) continue;
    const Matrix& mean = all.past[static_cast<std::size_t>(all.step - with.count("delay"))];
    for (auto k = static_cast<std::size_t>(10 * p / parts); k < static_cast<std::size_t>(10 * (p + 1) / parts); ++k)
      for (std::size_t i = 0; i < z.size(); ++i) {
        const double y = z[i][k] + with.number("outer_rate") * (mean[i][k] - z[i][k]);
        z[i][k] = y + with.number("outer_momentum") * (y - std::exchange(before[i][k], y));
        all.x[i][k] = z[i][k] + with.number("alpha") * (all.x[i][k] - z[i][k]);
      }
  }
}

/// c_i is the mean of a round's gradients or uncorrected directions, weighted by their rates.
inline void scaffold(World& all) {
  Matrix &c = all.keep("c"), &sum = all.keep("sum");
  double& rates = all.keep("rates")[0][0];
  const Matrix x = all.x, g = all.gradient(x), correction = all.mean() * c - c;
  const bool is_after = all.parameters().word("corrects") == "step",
             ends = step_in_round(all, is_after ? g : g + correction);
  sum = sum + all.lr * (is_after ? all.over_lr(x - all.x) : g);
  rates += all.lr;
  const std::set<std::size_t> those = members(all);
  const auto for_members = [&](const Matrix& theirs, const Matrix& others) {
    return theirs.each([&](auto i, auto k, double value) { return those.contains(i) ? value : others[i][k]; });
  };
  if (is_after) all.x = for_members(all.x - all.times_lr(correction), all.x);
  if (ends && rates > 0) c = for_members((1 / rates) * sum, c);
  if (ends) all.x = mean_of_members(all) * all.x;
  if ((all.step + 1) % round_length(all) == 0) {
    sum = all.zeros();
    rates = 0;
  }
}

}  // namespace skewbench::train::formulas
