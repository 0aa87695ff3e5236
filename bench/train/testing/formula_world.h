// Building blocks of the reference formulas: all workers in one process, explicit matrices and quadratics in double.
// They share no code with the algorithms, schemes or topologies. Included by tests only.
#pragma once

#include <algorithm>
#include <cmath>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/random.h"
#include "bench/train/settings/settings.h"
#include "bench/train/step/context.h"
#include "bench/train/tasks/quadratics.h"

namespace skewbench::train::formulas {

using Vector = std::vector<double>;

/// A matrix with arithmetic operators, indexed [worker][element] or [worker][worker].
struct Matrix : std::vector<Vector> {
  Matrix() = default;
  Matrix(std::size_t rows, std::size_t columns, double value = 0) : std::vector<Vector>(rows, Vector(columns, value)) {}
  template <class Function>
  Matrix each(Function function) const {  // function(row, column, value)
    Matrix out = *this;
    for (std::size_t i = 0; i < size(); ++i)
      for (std::size_t k = 0; k < out[i].size(); ++k) out[i][k] = function(i, k, out[i][k]);
    return out;
  }
};
inline Matrix operator+(const Matrix& a, const Matrix& b) {
  return a.each([&](auto i, auto k, double v) { return v + b[i][k]; });
}
inline Matrix operator-(const Matrix& a, const Matrix& b) {
  return a.each([&](auto i, auto k, double v) { return v - b[i][k]; });
}
inline Matrix operator*(double factor, const Matrix& a) {
  return a.each([&](auto, auto, double v) { return factor * v; });
}
inline Matrix operator*(const Matrix& w, const Matrix& x) {
  return Matrix(w.size(), x[0].size()).each([&](auto i, auto k, double sum) {
    for (std::size_t j = 0; j < x.size(); ++j) sum += w[i][j] * x[j][k];
    return sum;
  });
}

/// Hops between all pairs (Floyd-Warshall).
inline Matrix distances(const Matrix& adjacent) {
  Matrix d = adjacent.each([](auto i, auto j, double edge) { return i == j ? 0 : edge != 0 ? 1 : 1e9; });
  for (std::size_t k = 0; k < d.size(); ++k)
    for (std::size_t i = 0; i < d.size(); ++i)
      for (std::size_t j = 0; j < d.size(); ++j) d[i][j] = std::min(d[i][j], d[i][k] + d[k][j]);
  return d;
}

/// Returns the named topology's adjacency matrix at step t: 1 where j sends to i.
inline Matrix adjacency(const std::string& topology, int n, int64_t t) {
  const auto symmetric = [n](auto is_pair) {
    return Matrix(static_cast<std::size_t>(n), static_cast<std::size_t>(n))
        .each([&](std::size_t a, std::size_t b, double) {
          const int i = static_cast<int>(a), j = static_cast<int>(b);
          return i != j && (is_pair(i, j) || is_pair(j, i)) ? 1.0 : 0.0;
        });
  };
  if (topology == "complete") return symmetric([](int, int) { return true; });
  if (topology == "ring") return symmetric([n](int i, int j) { return j == (i + 1) % n; });
  if (topology == "chain") return symmetric([](int i, int j) { return j == i + 1; });
  if (topology == "star") return symmetric([](int i, int) { return i == 0; });
  if (topology == "binary_tree") return symmetric([](int i, int j) { return j >= 1 && i == j / 2; });
  if (topology == "mirrored_tree")
    return symmetric([n](int i, int j) { return n - 1 - j >= 1 && n - 1 - i == (n - 1 - j) / 2; });
  REQUIRE(topology == "exponential_one_peer", "the topology {} has no reference formula", topology);
  int64_t hops = 0;
  while ((int64_t{1} << hops) < n) ++hops;
  const int64_t ahead = int64_t{1} << t % hops;
  return Matrix(static_cast<std::size_t>(n), static_cast<std::size_t>(n))
      .each([&](std::size_t i, std::size_t j, double) {
        return (static_cast<int64_t>(j) + ahead) % n == static_cast<int64_t>(i) ? 1.0 : 0.0;
      });
}

/// w_ij = 1 / (1 + max(deg_i, deg_j)) on every edge. The diagonal makes each row sum to 1.
inline Matrix metropolis_hastings(const Matrix& adjacent) {
  const auto degree = [&](std::size_t i) {
    double sum = 0;
    for (const double edge : adjacent[i]) sum += edge;
    return sum;
  };
  Matrix w = adjacent.each([&](auto i, auto j, double edge) { return edge / (1 + std::max(degree(i), degree(j))); });
  for (std::size_t i = 0; i < w.size(); ++i) {
    double given = 0;
    for (const double weight : w[i]) given += weight;
    w[i][i] = 1 - given;
  }
  return w;
}

/// The state of all workers at one step.
struct World {
  const Settings& settings;
  const QuadraticsData& data;
  Vector lr_multiplier, decay_multiplier;  // [element]
  std::vector<int64_t> position;           // [element], in the flat vector
  Matrix x, x0;
  int64_t step = 0;
  double epoch = 0, lr = 0;                         // of this step
  std::map<std::string, Matrix> kept{};             // state by name, initially zero
  std::vector<Matrix> past{};                       // history, for formulas with delays
  Parameters algorithm = settings.hyper.algorithm;  // skewscout changes them
  int64_t sent_bytes = 0;                           // bytes sent per receiver, summed over all senders
  int64_t rounds = 1;                               // message rounds per step

  // [worker]: steps without an update.
  std::vector<int64_t> missed = std::vector<int64_t>(static_cast<std::size_t>(settings.workers));
  std::map<std::pair<std::string, std::size_t>, double> numbers{};  // by name and worker, initially zero
  double now = 0;                                                   // simulated time, for asynchronous algorithms

  int n() const { return settings.workers; }
  double momentum() const { return settings.hyper.momentum; }
  const Parameters& parameters() const { return algorithm; }
  Matrix zeros() const { return Matrix(x0.size(), x0[0].size()); }
  Matrix& keep(const std::string& name) { return kept.try_emplace(name, zeros()).first->second; }

  double& number(const std::string& name, std::size_t worker) { return numbers[{name, worker}]; }

  bool is_absent(std::size_t i) const { return settings.hyper.absence.is_absent(static_cast<int>(i), step); }
  /// Runs an action, and undoes what it did to the model and the moments of each worker that does not participate.
  void only(const std::function<bool(std::size_t)>& takes_part, const std::function<void()>& action) {
    const Matrix models = x, m = keep("m"), v = keep("v");
    action();
    for (std::size_t i = 0; i < x.size(); ++i)
      if (!takes_part(i)) {
        x[i] = models[i];
        keep("m")[i] = m[i];
        keep("v")[i] = v[i];
        ++missed[i];
      }
  }
  /// W + the Laplacian of the edges that touch an absent worker.
  Matrix without_absent(const Matrix& all) const {
    const Matrix cut =
        all.each([&](auto i, auto j, double weight) { return i != j && (is_absent(i) || is_absent(j)) ? weight : 0; });
    const Matrix sums = cut * Matrix(cut.size(), 1, 1);
    return all - cut + cut.each([&](auto i, auto j, double) { return i == j ? sums[i][0] : 0; });
  }

  /// Counts a sparse broadcast of one worker: doubles and int32 indices, padded to whole doubles.
  void count_sparse(int64_t coordinates) { sent_bytes += 8 * (coordinates + (coordinates + 1) / 2); }
  void count_dense() { sent_bytes += 8 * 32; }  // the flat vector without the statistic

  /// The case's graph (or a named one) and its mixing weights at this step.
  Matrix graph(const std::string& name = "") const {
    return adjacency(name.empty() ? settings.topology.name : name, n(), step);
  }
  Matrix w() const { return w_in(step); }
  /// With groups, that is the Kronecker product of their weights and the mean of a group.
  Matrix w_in(int64_t round) const {
    const auto size = static_cast<int>(parameters().has("group") ? parameters().count("group") : 1);
    const Matrix weights = metropolis_hastings(adjacency(settings.topology.name, n() / size, round));
    if (size == 1) return without_losses(weights, round);
    return mean().each([&](auto i, auto j, double) { return weights[i / size][j / size] / size; });
  }
  /// For gossip with local steps: whether this step communicates, the earlier steps that did,
  /// and the mixing weights if it does.
  bool gossips() const { return (step + 1) % parameters().count("every") == 0; }
  int64_t round() const { return step / parameters().count("every"); }
  Matrix w_of_round() const { return w_in(round()); }
  Matrix mean() const { return Matrix(x0.size(), x0.size(), 1.0 / n()); }

  /// Returns whether --drop loses the message from j to i in a round. The two trees lose messages independently.
  bool is_lost(std::size_t j, std::size_t i, int64_t round, bool second_tree = false) const {
    Random random(settings.hyper.seed, static_cast<uint32_t>(j * x0.size() + i), static_cast<uint32_t>(round),
                  Purpose::fault);
    if (second_tree) random.uniform();  // skips the first tree's draw
    return random.uniform() < settings.drop;
  }
  /// Leaves out absent workers, zeroes the weights of lost messages, and rescales each row to its original sum.
  Matrix without_losses(const Matrix& weights, int64_t round) const {
    const Matrix all = without_absent(weights);
    const Matrix arrived =
        all.each([&](auto i, auto j, double weight) { return i != j && is_lost(j, i, round) ? 0 : weight; });
    const Matrix ones(x0.size(), 1, 1), before = all * ones, after = arrived * ones;
    return arrived.each([&](auto i, auto, double weight) { return weight * before[i][0] / after[i][0]; });
  }

  /// Multiplies or divides by each element's learning rate. A division by 0 gives 0.
  Matrix times_lr(const Matrix& m) const {
    return m.each([&](auto, auto k, double v) { return v * lr * lr_multiplier[k]; });
  }
  Matrix over_lr(const Matrix& m) const {
    return m.each([&](auto, auto k, double v) { return lr > 0 ? v / (lr * lr_multiplier[k]) : 0; });
  }

  /// g_i at `at`_i, after --clip-norm.
  Matrix loss_gradient(const Matrix& at) const { return clipped(unclipped_gradient(at)); }
  Matrix clipped(const Matrix& g) const {
    if (!settings.hyper.clip_norm) return g;
    const Matrix square = squares(g) * Matrix(g[0].size(), 1, 1);
    return g.each([&](auto i, auto, double v) {
      return v * std::min(1.0, *settings.hyper.clip_norm / (std::sqrt(square[i][0]) + 1e-6));
    });
  }
  Matrix unclipped_gradient(const Matrix& at) const {
    const std::size_t d = at[0].size();
    return at.each([&](std::size_t i, std::size_t k, double) {
      double g = 0;
      for (std::size_t r = 0; r < d; ++r) {
        const double* row = &data.a[(i * d + r) * d];
        double residual = -data.b[i * d + r];
        for (std::size_t c = 0; c < d; ++c) residual += row[c] * at[i][c];
        g += row[k] * residual;
      }
      return g;
    });
  }
  /// Returns f_i at any model.
  double loss(std::size_t i, const Vector& at) const {
    const std::size_t d = at.size();
    double sum = 0;
    for (std::size_t r = 0; r < d; ++r) {
      double residual = -data.b[i * d + r];
      for (std::size_t c = 0; c < d; ++c) residual += data.a[(i * d + r) * d + c] * at[c];
      sum += residual * residual / 2;
    }
    return sum;
  }
  /// The weight decay inside the gradient, or AdamW's outside it. One of the two is zero.
  Matrix decay(const Matrix& at, bool outside = false) const {
    const double factor = outside == settings.hyper.is_adamw ? settings.hyper.weight_decay : 0;
    return at.each([&](auto, auto k, double v) { return factor * decay_multiplier[k] * v; });
  }
  Matrix decoupled_decay() const { return decay(x, /*outside=*/true); }
  Matrix gradient(const Matrix& at) const { return loss_gradient(at) + decay(at); }

  /// Returns the optimiser's update of x: -lr times a direction.
  Matrix update(const Matrix& g, Matrix& m) { return -1 * times_lr(direction(g, m) + decoupled_decay()); }
  Matrix update(const Matrix& g) { return update(g, keep("m")); }
  Matrix direction(const Matrix& g, Matrix& m) {
    return settings.hyper.is_adam ? adam(g, m, keep("v"), 1 - momentum()) : sgd(g, m);
  }
  /// g + beta m with m <- beta m + g, m with heavy ball, g without momentum.
  Matrix sgd(const Matrix& g, Matrix& m) const {
    m = momentum() * m + g;
    return settings.hyper.is_nesterov ? g + momentum() * m : m;
  }
  /// Kingma and Ba, algorithm 1, where `share` is 1 - beta_1.
  Matrix adam(const Matrix& g, Matrix& m, Matrix& v, double share) const {
    const auto missing = [&](double beta, std::size_t i) {
      return 1 - std::pow(beta, static_cast<double>(step + 1 - missed[i]));
    };
    m = momentum() * m + share * g;
    v = 0.999 * v + 0.001 * squares(g);
    return m.each([&](auto i, auto k, double first) {
      return first / missing(momentum(), i) / (std::sqrt(v[i][k] / missing(0.999, i)) + 1e-8);
    });
  }
  static Matrix squares(const Matrix& m) {
    return m.each([](auto, auto, double v) { return v * v; });
  }
};

}  // namespace skewbench::train::formulas
