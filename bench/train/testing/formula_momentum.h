// The reference formulas of the gossip algorithms with their own momentum, in their authors' variables.
// Included by tests only.
#pragma once

#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

inline void decentlam(World& all) {
  if (all.lr == 0) return;
  Matrix& m = all.keep("m");
  m = all.momentum() * m + all.over_lr(all.x - all.w() * (all.x - all.times_lr(all.gradient(all.x))));
  all.x = all.x - all.times_lr(m);
}

inline void dpa(World& all) {
  const auto p = [&](const char* name) { return all.parameters().number(name); };
  // An epoch is one step, because a worker has one sample.
  const auto between = [&](double start, double end, double steps) {
    const double progress = std::min(1.0, static_cast<double>(all.step + 1) / steps);
    return std::pow(start, 1 - progress) * std::pow(end, progress);
  };
  const double a = between(p("a_start"), p("a_end"), p("a_epochs")),
               b = between(p("b_start"), p("b_end"), p("b_epochs"));
  Matrix &y = all.keep("y"), &u = all.keep("u");
  if (all.step == 0) y = all.x0;
  if (all.lr == 0) return;
  const Matrix next = all.w() * (y - all.times_lr(all.momentum() * u + all.gradient(b * y + (1 - b) * all.x)));
  u = (1 - p("beta2")) * u + p("beta2") * all.over_lr(y - next);
  y = next;
  all.x = all.w() * ((1 - a) * all.x + a * y);
}

inline void momentum_tracking(World& all) {
  Matrix &m = all.keep("m"), &c = all.keep("c");
  const Matrix g = all.gradient(all.x);
  if (all.step == 0) {
    c = 1 / (1 - all.momentum()) * (g - all.mean() * g);
    m = c;
  }
  m = all.momentum() * m + g;
  all.x = all.w() * all.x - all.times_lr(m - c);
  c = all.w() * (c - m) + m;
}

/// The authors' x is the model before mixing, and all.x is W x.
inline void qg_gutm(World& all) {
  Matrix &x = all.keep("x"), &before = all.keep("x before"), &last = all.keep("d"), &m = all.keep("m");
  double& last_lr = all.keep("lr")[0][0];
  if (all.step == 0) {
    before = all.x0;
    x = all.x0;
  }
  const auto over_last_lr = [&](const Matrix& of) {
    return of.each([&](auto, auto k, double v) { return last_lr > 0 ? v / (last_lr * all.lr_multiplier[k]) : 0; });
  };
  const Matrix w = all.w(), d = all.gradient(w * x) - over_last_lr(w * x - x);
  const Matrix received = w * (x - before) + (1 + all.momentum()) * (w * before - before);
  m = all.momentum() * m + d - all.parameters().number("mu") * (over_last_lr(received) + last);
  before = x;
  last = d;
  last_lr = all.lr;
  x = x - all.times_lr(m);
  all.x = w * x;
}

}  // namespace skewbench::train::formulas
