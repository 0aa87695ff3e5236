// The reference formulas of the asynchronous algorithms, for formulas.h.
// They run the events one by one and know no waves. Every batch has one sample. Included by tests only.
#pragma once

#include "bench/train/testing/formula_world.h"

namespace skewbench::train::formulas {

inline double batch_seconds(const World& all, std::size_t i) {
  const int worker = static_cast<int>(i);
  return all.settings.speeds.sample_time(worker) * all.settings.speeds.network.slowdown(worker);
}

/// Queues a model of 32 doubles on the sender's uplink and the receiver's downlink. Returns when it arrives.
inline double deliver(World& all, std::size_t i, std::size_t j) {
  const double start = all.now;
  if (i == j) return start;
  const topology::Network& network = all.settings.speeds.network;
  const int from = static_cast<int>(i), to = static_cast<int>(j);
  const auto [latency, bandwidth] = network.link(from, to);
  double &up = all.number("uplink", i), &down = all.number("downlink", j);
  up = std::max(up, start) + 256 / network.uplink(from);
  down = std::max(down, start) + 256 / network.downlink(to);
  return std::max({start + 256 / bandwidth, up, down}) + latency;
}

/// Returns the worker whose event is next, and moves the time there.
inline std::size_t next_event(World& all) {
  std::size_t first = 0;
  for (std::size_t i = 0; i < all.x.size(); ++i)
    if (all.number("due", i) < all.number("due", first)) first = i;
  all.now = all.number("due", first);
  return first;
}

/// Steps row i of `models` along the gradient at row i of `at`, with `factor` times the learning rate.
inline void step_alone(World& all, std::size_t i, Matrix& models, const Matrix& at, double factor = 1) {
  const Matrix g = all.loss_gradient(at) + all.decay(models);
  const Matrix x = std::exchange(all.x, Matrix(models));
  all.missed[i] = all.step - static_cast<int64_t>(all.number("batches", i)++);
  all.only([i](std::size_t j) { return j == i; }, [&] { all.x = all.x + factor * all.update(g); });
  const Vector stepped = all.x[i];
  all.x = x;
  models[i] = stepped;
}

inline std::vector<std::size_t> neighbours_of(const World& all, std::size_t i) {
  const Matrix graph = all.graph();
  std::vector<std::size_t> neighbours;
  for (std::size_t j = 0; j < graph.size(); ++j)
    if (graph[i][j] != 0) neighbours.push_back(j);
  return neighbours;
}

/// The factor of rate=step_time. All bandwidths must be equal.
inline double rate_by_step_time(const World& all, std::size_t worker) {
  const auto step_seconds = [&](std::size_t i) {
    double sum = 0;
    for (const std::size_t j : neighbours_of(all, i)) {
      const topology::Link there = all.settings.speeds.network.link(static_cast<int>(i), static_cast<int>(j));
      const topology::Link back = all.settings.speeds.network.link(static_cast<int>(j), static_cast<int>(i));
      sum += batch_seconds(all, i) + there.latency + back.latency + 256 / back.bandwidth;
    }
    return sum / static_cast<double>(neighbours_of(all, i).size());
  };
  double factor = 0;
  for (std::size_t j = 0; j < all.x.size(); ++j) factor += step_seconds(worker) / step_seconds(j) / all.n();
  return factor;
}

inline void ad_psgd(World& all) {
  Matrix& y = all.kept.try_emplace("y", all.x0).first->second;
  for (std::size_t i = 0; all.step == 0 && i < y.size(); ++i) all.number("due", i) = batch_seconds(all, i);
  for (int batches = 0; batches < all.n();) {
    const std::size_t i = next_event(all);
    Random random(all.settings.hyper.seed, static_cast<uint32_t>(i), static_cast<uint32_t>(all.number("batches", i)),
                  Purpose::partner);
    const std::size_t j = neighbours_of(all, i)[random.below(neighbours_of(all, i).size())];
    if (std::exchange(all.number("exchanges", i), 1) == 0) {
      const double asking = all.settings.speeds.network.link(static_cast<int>(i), static_cast<int>(j)).latency;
      all.number("due", i) = std::max(deliver(all, i, j), deliver(all, j, i) + asking);
      continue;
    }
    for (std::size_t k = 0; k < y[i].size(); ++k) {
      all.x[j][k] = (all.x[i][k] + all.x[j][k]) / 2;
      all.x[i][k] = all.x[j][k];
    }
    step_alone(all, i, all.x, y, all.parameters().word("rate") == "equal" ? 1 : rate_by_step_time(all, i));
    y[i] = all.x[i];
    all.number("staleness", i) += std::exchange(all.number("changes", i), 0);
    all.number("changes", j) += 1;
    all.number("updates", i) += 1;
    all.number("exchanges", i) = 0;
    all.number("due", i) = all.now + batch_seconds(all, i);
    ++batches;
  }
}

/// Every row of x is the server's model, and every row of B its buffer.
inline void fedbuff(World& all) {
  const Parameters& with = all.parameters();
  Matrix &y = all.keep("y"), &taken = all.keep("taken"), &buffer = all.keep("B");
  double &arrivals = all.number("arrivals", 0), &version = all.number("version", 0);
  const auto take = [&](std::size_t i, double arrives) {
    taken[i] = all.x[0];
    y[i] = taken[i];
    all.number("read", i) = version;
    if (with.word("momentum") == "reset") {
      all.keep("v")[i] = all.zeros()[i];
      all.keep("m")[i] = all.zeros()[i];
      all.number("batches", i) = 0;
    }
    all.number("left", i) = with.number("every");
    all.number("due", i) = arrives + batch_seconds(all, i);
  };
  if (all.step == 0) {
    const std::vector<int64_t> order =
        permutation(all.n(), Random(all.settings.hyper.seed, 1, 0, Purpose::participation));
    for (std::size_t k = 0; k < order.size(); ++k) {
      const auto i = static_cast<std::size_t>(order[k]);
      if (with.count("busy") == 0 || static_cast<int64_t>(k) < with.count("busy"))
        take(i, 0);
      else
        all.number("due", i) = INFINITY;
    }
  }
  for (int batches = 0; batches < (with.count("busy") > 0 ? with.count("busy") : all.n());) {
    const std::size_t i = next_event(all);
    if (all.number("left", i) > 0) {
      step_alone(all, i, y, y);
      all.number("due", i) = --all.number("left", i) > 0 ? all.now + batch_seconds(all, i) : deliver(all, i, 0);
      ++batches;
      continue;
    }
    const double staleness = version - all.number("read", i),
                 weight = 1 / std::pow(1 + staleness, with.number("discount"));
    buffer = buffer.each([&](auto, auto k, double sum) { return sum + weight * (taken[i][k] - y[i][k]); });
    all.number("staleness", i) += staleness;
    all.number("updates", i) += 1;
    all.number("due", i) = INFINITY;
    if (std::fmod(++arrivals, with.number("buffer")) == 0) {
      all.x = all.x - with.number("server_rate") / with.number("buffer") * std::exchange(buffer, all.zeros());
      ++version;
    }
    Random random(all.settings.hyper.seed, 0, static_cast<uint32_t>(arrivals), Purpose::participation);
    std::size_t idle = random.below(y.size());
    while (std::isfinite(all.number("due", idle))) idle = random.below(y.size());
    take(idle, deliver(all, 0, idle));
  }
}

}  // namespace skewbench::train::formulas
