// The reference for SkewScout's controllers, for formulas.h. Included by tests only.
#pragma once

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

/// Returns how much higher the loss of the left neighbour's model is than a worker's own, in the mean.
inline double loss_of_travellers(World& all) {
  const Matrix y = all.parameters().word("over") == "dgc" ? all.x + all.keep("unsent") : all.x;
  double lost = 0;
  for (std::size_t i = 0; i < y.size(); ++i)
    lost += (all.loss(i, y[(i + y.size() - 1) % y.size()]) - all.loss(i, y[i])) / all.n();
  return lost;
}

/// Returns the models that a worker has sent to each receiver since the last call.
inline double models_sent(World& all) {
  const auto now = static_cast<double>(all.sent_bytes);
  return (now - std::exchange(all.number("sent", 0), now)) / (8 * 32 * all.n());
}

inline void climb(World& all) {
  const auto& tunable = find_algorithm(all.parameters().word("over")).entry.tunable;
  const auto& values = tunable.values;
  const auto number = [&](const char* of) { return all.parameters().number(of); };
  if ((all.step + 1) % all.parameters().count("travel") != 0) return;
  Vector& seen = all.keep("J + 1")[0];  // 0: never used
  const auto theta =
      static_cast<std::size_t>(std::ranges::find(values, all.parameters().word(tunable.parameter)) - values.begin());
  const double lost = loss_of_travellers(all), share = models_sent(all) / number("travel");
  const double now = 1 + number("loss_weight") * std::max(0.0, lost - number("bound")) + number("bytes_weight") * share;
  seen[theta] = now;
  const auto gain = [&](int to) {  // expected improvement of J
    const std::size_t at = theta + static_cast<std::size_t>(to);
    if (at >= values.size()) return 0.0;  // also catches -1
    if (seen[at] > 0) return now - seen[at];
    return (to > 0) == (lost <= number("bound")) ? now - 1 : -number("bytes_weight");
  };
  const int to = gain(1) > gain(-1) ? 1 : -1;
  if (gain(to) > 0) all.algorithm.set(tunable.parameter, values[theta + static_cast<std::size_t>(to)]);
}

inline void spend_in_proportion(World& all) {
  const std::string over = all.parameters().word("over");
  const double travel = all.parameters().number("travel");
  double &lost = all.number("L", 0), &due = all.number("due", 0), &peak = all.number("peak", 0);
  if (all.step == 0) {
    lost = 1;
    due = std::max(1.0, std::floor(travel / 10));
  }
  peak = std::max(peak, all.lr);
  const double root = all.lr < peak ? std::sqrt(all.lr / all.settings.hyper.lr) : 1;
  const double line = over == "dgc" ? 0.02 + 0.2 * lost : 0.15 + 0.6 * lost;
  const double budget = std::min(1.0, all.parameters().number("spend") * root * line);
  if (over == "dgc") all.algorithm.set("share", fmt::to_string(budget / all.n()));
  if (over == "gaia" && all.step > 0 && all.step % 10 == 0) {
    const double used = models_sent(all) / 10 * all.n() / 2;
    const double factor = std::sqrt(std::clamp(used / budget, 0.5, 2.0));
    all.algorithm.set("threshold", fmt::to_string(all.parameters().number("threshold") * factor));
  }
  if (over == "fedavg") {
    int every = 2;
    for (int longer = 3; longer <= 250; ++longer)
      if (1000 % longer == 0 && every * longer * budget * budget < 1) every = longer;
    all.algorithm.set("every", std::to_string(every));
    if ((all.step + 1) % every != 0) return;
  }
  if (static_cast<double>(all.step + 1) < due) return;
  lost = std::clamp(loss_of_travellers(all), 0.0, 1.0);
  due = std::min(2 * due, due + travel);
}

/// Updates theta, then takes one step of the rule that `over` names.
inline void skewscout(World& all, const std::map<std::string, std::function<void(World&)>>& rules) {
  if (all.parameters().word("controller") == "climb") climb(all);
  if (all.parameters().word("controller") == "proportional") spend_in_proportion(all);
  rules.at(all.parameters().word("over"))(all);
}

}  // namespace skewbench::train::formulas
