// The reference for SkewScout's controller, for formulas.h. Included by tests only.
#pragma once

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

/// Updates theta, then takes one step of the rule that `over` names.
inline void skewscout(World& all, const std::map<std::string, std::function<void(World&)>>& rules) {
  const std::string over = all.parameters().word("over"), controller = all.parameters().word("controller");
  const auto& tunable = find_algorithm(over).entry.tunable;
  const auto& name = tunable.parameter;
  const auto& values = tunable.values;
  const auto number = [&](const char* of) { return all.parameters().number(of); };
  Vector &seen = all.keep("J + 1")[0], &sent = all.keep("sent")[0];  // 0: never used
  const auto theta = static_cast<std::size_t>(std::ranges::find(values, all.parameters().word(name)) - values.begin());
  const double n = all.n(), period = number("travel"), probes = static_cast<double>(all.step + 1) / period;
  if (probes == std::floor(probes)) {
    double lost = 0;
    const std::size_t count = all.x.size();
    for (std::size_t i = 0; i < count; ++i)
      lost += (all.loss(i, all.x[(i + count - 1) % count]) - all.loss(i, all.x[i])) / n;
    const double share = (static_cast<double>(all.sent_bytes) - sent[0]) / (8 * 32 * n * period);
    sent[0] = static_cast<double>(all.sent_bytes);
    const double now =
        1 + number("loss_weight") * std::max(0.0, lost - number("bound")) + number("bytes_weight") * share;
    seen[theta] = now;
    const auto gain = [&](int to) {  // expected improvement of J
      const std::size_t at = theta + static_cast<std::size_t>(to);
      if (at >= values.size()) return 0.0;  // also catches -1
      if (seen[at] > 0) return now - seen[at];
      return (to > 0) == (lost <= number("bound")) ? now - 1 : -number("bytes_weight");
    };
    Random random(all.settings.hyper.seed, 0, static_cast<uint32_t>(all.step), Purpose::control);
    int to = 0;
    if (controller == "climb") {
      to = gain(1) > gain(-1) ? 1 : -1;
      if (gain(to) <= 0) to = 0;
    } else if (controller != "none") {
      to = random.uniform() < 0.5 ? 1 : -1;
      const bool accepts_worse =
          controller == "anneal" && random.uniform() < std::exp(gain(to) * probes / number("bytes_weight"));
      if (gain(to) <= 0 && !accepts_worse) to = 0;
    }
    const std::size_t next = theta + static_cast<std::size_t>(to);
    if (next < values.size()) all.algorithm.set(name, values[next]);
  }
  rules.at(over)(all);
}

}  // namespace skewbench::train::formulas
