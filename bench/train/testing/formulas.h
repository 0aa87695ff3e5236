// The reference formula of every algorithm: one step of all workers, as its paper states it. Included by tests only.
#pragma once

#include <numeric>

#include "bench/train/testing/formula_asynchronous.h"
#include "bench/train/testing/formula_codecs.h"
#include "bench/train/testing/formula_federated.h"
#include "bench/train/testing/formula_momentum.h"
#include "bench/train/testing/formula_skewscout.h"

namespace skewbench::train::formulas {

/// RelaySum in terms of tree distances: x_i(t + 1) = 1/n sum_j h_j(t + 1 - max(1, distance)).
/// missing_i replaces values that are lost or precede the first step.
/// If `missing` is empty, they are left out of the mean. Two trees carry alternate elements.
inline Matrix relayed(World& all, const std::vector<Matrix>& past, const Matrix& missing) {
  const bool has_two = all.settings.topology.lanes == 2;
  const Matrix hops = distances(all.graph(has_two ? "binary_tree" : "")),
               mirrored = distances(all.graph(has_two ? "mirrored_tree" : ""));
  return all.zeros().each([&](std::size_t i, std::size_t k, double sum) {
    const bool second_tree = has_two && all.position[k] % 2 == 1;
    const Matrix& distance = second_tree ? mirrored : hops;
    // A value moves one hop per round, and makes its last hop in this step.
    const auto arrives = [&](std::size_t from) {
      while (from != i) {
        std::size_t next = 0;
        while (distance[from][next] != 1 || distance[next][i] != distance[from][i] - 1) ++next;
        if (all.is_lost(from, next, all.step + 1 - static_cast<int64_t>(distance[from][i]), second_tree)) return false;
        from = next;
      }
      return true;
    };
    double count = 0;
    for (std::size_t j = 0; j < hops.size(); ++j) {
      const auto delay = static_cast<std::size_t>(std::max(1.0, distance[i][j]));
      const bool is_there = past.size() >= delay && arrives(j);
      if (is_there)
        sum += past[past.size() - delay][j][k];
      else if (!missing.empty())
        sum += missing[i][k];
      count += is_there || !missing.empty();
    }
    return sum / count;
  });
}

/// Row i of the matrix "hat j" is the estimate of what worker i relays to worker j, and zero without such an edge.
inline void local_relaysgd(World& all) {
  const Matrix tree = all.graph();
  const std::size_t n = tree.size();
  Matrix& start = all.keep("start");  // counts from x0
  all.x = all.x + all.update(all.gradient(all.x));
  if (!all.gossips()) return;
  const auto hat = [&](std::size_t to) -> Matrix& { return all.keep(fmt::format("hat {}", to)); };
  const auto sum_of_received = [&] {
    Matrix sums = all.zeros();
    for (std::size_t i = 0; i < n; ++i) sums[i] = (Matrix(1, n, 1) * hat(i))[0];
    return sums;
  };
  const Matrix own = start + all.parameters().number("outer_rate") * (all.x - all.x0 - start);
  const Matrix total = own + sum_of_received();
  std::vector<Matrix> before;
  for (std::size_t j = 0; j < n; ++j) before.push_back(hat(j));
  for (std::size_t i = 0; i < n; ++i)
    for (std::size_t j = 0; j < n; ++j) {
      if (i == j || tree[i][j] == 0) continue;
      const Matrix difference = Matrix(1, total[i].size()).each([&](auto, auto k, double) {
        return total[i][k] - before[i][j][k] - before[j][i][k];
      });
      const Vector sent = decoded(all, difference, i * n + j)[0];
      for (std::size_t k = 0; k < sent.size(); ++k) hat(j)[i][k] += sent[k];
    }
  start = (1.0 / all.n()) * (own + sum_of_received());
  all.x = all.x0 + start;
}

/// Returns DGC's mask: the k largest of each tensor, compared as floats, with ties going to the lower index.
/// With `is_official`, the second tensor (a bias) is sent whole.
inline Matrix largest(const World& all, const Matrix& v, double share, bool is_official, bool is_one_tensor = false) {
  Matrix sent = all.zeros();
  std::size_t second = static_cast<std::size_t>(
      std::ranges::find_if(all.position, [](int64_t at) { return at >= 16; }) - all.position.begin());
  if (is_one_tensor) second = all.position.size();
  for (const auto& [begin, end] : {std::pair{std::size_t{0}, second}, {second, all.position.size()}}) {
    const double wanted = share * static_cast<double>(end - begin);
    const auto k = begin > 0 && is_official
                       ? end - begin
                       : static_cast<std::size_t>(is_official ? std::ceil(wanted) : std::max(1.0, wanted));
    for (std::size_t i = 0; i < v.size(); ++i)
      for (std::size_t e = begin; e < end; ++e) {
        std::size_t before = 0;
        const auto magnitude = [&](std::size_t of) { return std::fabs(static_cast<float>(v[i][of])); };
        for (std::size_t o = begin; o < end; ++o)
          before += magnitude(o) > magnitude(e) || (magnitude(o) == magnitude(e) && o < e);
        if (before < k) sent[i][e] = 1;
      }
  }
  return sent;
}

inline void dgc(World& all) {
  const bool is_official = all.parameters().word("form") == "official",
             is_mean = all.parameters().word("updates") == "mean";
  const double last = all.parameters().number("share"), length = all.parameters().number("stage"),
               stage = length > 0 ? std::floor(all.epoch / length) : 9;
  const double stage_densities[] = {0.25, 1 / 16.0, 1 / 64.0, 0.004};
  const double share = is_official ? std::pow(last, std::min(stage + 1, 6.0) / 6)
                       : stage < 4 ? std::max(last, stage_densities[static_cast<int>(stage)])
                                   : last;
  Matrix &v = all.keep("unsent"), &m = all.keep("m");
  if (is_official) {
    v = v + all.direction(all.loss_gradient(all.x), m).each([&](auto, auto k, double d) {
      return d * all.lr_multiplier[k];
    });
    all.x = all.x - all.times_lr(all.sgd(all.decay(all.x), all.keep("m of decay")) + all.decoupled_decay());
  } else {
    v = v + (is_mean ? 1.0 / all.n() : 1.0) * all.update(all.gradient(all.x), m);
  }
  const Matrix chosen = largest(all, v, share, is_official, all.parameters().word("top") == "model"),
               sent = v.each([&](auto i, auto k, double value) { return chosen[i][k] * value; });
  for (const Vector& row : chosen) all.count_sparse(std::ranges::count(row, 1.0));
  v = v - sent;
  if (all.parameters().word("masking") == "on")
    m = m.each([&](auto i, auto k, double value) {
      return chosen[i][k] != 0 && !(is_official && all.position[k] >= 16) ? 0 : value;
    });
  all.x = all.x + (is_official ? -all.lr : all.n()) * (all.mean() * sent);
}

inline void gaia(World& all) {
  Matrix& v = all.keep("unsent");
  const Matrix moved =
      (all.parameters().word("updates") == "mean" ? 1.0 / all.n() : 1.0) * all.update(all.gradient(all.x));
  all.x = all.x + moved;
  v = v + moved;
  const std::string& decay = all.parameters().word("decay");
  const double threshold =
      all.parameters().number("threshold") * (decay == "rate"   ? all.lr / all.settings.options.number("lr")
                                              : decay == "sqrt" ? 1 / std::sqrt(all.step + 1.0)
                                                                : 1);
  const auto is_significant = [&](std::size_t i, std::size_t k) {
    return v[i][k] != 0 && std::fabs(v[i][k] / all.x[i][k]) > threshold;
  };
  Matrix sent = v.each([&](auto i, auto k, double value) { return is_significant(i, k) ? value : 0; });
  for (std::size_t i = 0; i < v.size(); ++i) {
    const int64_t found = std::ssize(v[i]) - std::ranges::count(sent[i], 0.0);
    if (2 * found >= std::ssize(v[i])) {
      sent[i] = v[i];
      all.count_dense();
    } else {
      all.count_sparse(found);
    }
  }
  v = v - sent;
  all.x = all.x + all.n() * (all.mean() * sent) - sent;
}

/// Assumes that only streams advance the clock: computation and messages take no time.
inline void scadles(World& all) {
  const Parameters& p = all.parameters();
  const std::size_t n = all.x.size();
  double &now = all.keep("now")[0][0], next = now, total = 0;
  Matrix samples(n, n);  // [i][j]: samples from worker j in the batch of worker i
  for (std::size_t i = 0; i < n; ++i) {
    double& b = samples[i][i];
    b = 1;
    if (all.settings.stream) {
      const double rate = (*all.settings.stream)(static_cast<int>(i));
      double& gone = all.keep("gone")[i][0];
      b = std::clamp(p.word("batch") == "arrived" ? std::floor(rate * now + 1e-6) - gone : std::round(rate), 8.0,
                     1024.0);
      gone += b;
      const double drawn = std::max(now, gone / rate);
      if (p.word("buffer") == "truncated") gone = std::floor(rate * drawn + 1e-6);
      next = std::max(next, drawn);
    }
    total += b;
  }
  now = next;
  const Matrix own = samples;
  const auto order =
      permutation(all.n(), Random(all.settings.hyper.seed, 0, static_cast<uint32_t>(all.step), Purpose::injection));
  for (std::size_t k = 0; static_cast<double>(k) < p.number("sharers") * all.n(); ++k)
    for (std::size_t i = 0, j = static_cast<std::size_t>(order[k]); i < n; ++i)
      if (i != j) samples[i][j] = std::ceil(p.number("shared") * own[j][j]);
  const Matrix count = samples * Matrix(n, 1, 1),
               mean = samples.each([&](auto i, auto, double value) { return value / count[i][0]; });
  // All models are equal, so row j is valid for all.
  Matrix g = (1 / total) * (own * all.clipped(mean * all.unclipped_gradient(all.x)));

  if (p.number("delta") > 0) {
    const bool is_code = p.word("form") == "code";
    const auto length = [](const Vector& v) {
      return std::sqrt(std::inner_product(v.begin(), v.end(), v.begin(), 0.0));
    };
    Matrix &rest = all.keep("rest"), &loss = all.keep("loss");
    const Matrix v = is_code ? g + rest : g, chosen = largest(all, v, p.number("share"), false);
    const Matrix cut = v.each([&](auto i, auto k, double value) { return chosen[i][k] * value; });
    rest = v - cut;
    int votes = 0;
    for (std::size_t i = 0; i < n; ++i) {
      const double step_error = is_code ? std::fabs(length(g[i]) - length(cut[i])) / length(g[i])
                                        : 1 - std::pow(length(cut[i]) / length(v[i]), 2);
      loss[i][0] = all.step == 0 ? step_error : 0.9 * loss[i][0] + 0.1 * step_error;
      votes += loss[i][0] <= p.number("delta");
    }
    if (votes >= all.n() / 2) g = cut;
  }
  all.lr *= std::min(p.number("cap"), total / all.n());  // --batch is 1
  all.x = all.x + all.update(Matrix(n, n, 1) * g + all.decay(all.x));
}

/// SGD with the mean of all gradients.
inline void sgd(World& all) {
  all.x = all.x + all.update(all.mean() * decoded_with_feedback(all, all.loss_gradient(all.x)) + all.decay(all.x));
}

inline const std::map<std::string, std::function<void(World&)>>& table() {
  static const std::map<std::string, std::function<void(World&)>> formulas = {
      {"all_reduce_sgd", sgd},
      {"central_sgd",
       [](World& all) {
         all.rounds = 2;  // up and down
         sgd(all);
       }},
      {"choco",
       [](World& all) {
         Matrix& hat = all.keep("hat");
         if (all.step == 0 && all.parameters().word("hats") == "initial") hat = all.x0;
         const auto gossip = [&] { all.x = all.x + all.parameters().number("step") * (all.w() * hat - hat); };
         const bool gossip_first = all.parameters().word("order") == "gossip_first";
         all.x = all.x + all.update(all.gradient(all.x));
         if (!all.gossips()) return;
         if (gossip_first) gossip();
         hat = hat + decoded(all, all.x - hat);
         if (!gossip_first) gossip();
       }},
      {"d2",
       [](World& all) {  // each form as its source writes it
         const std::string& form = all.parameters().word("form");
         const Matrix x = all.x, u = all.update(all.gradient(x)), d = -1 * all.over_lr(u);
         Matrix &before = all.keep("x"), &last = all.keep("d"), &c = all.keep("c"), &slope = all.keep("slope");
         if (all.step == 0) before = x;
         if (form == "update") all.x = all.w() * (x + u + c);
         if (form == "difference") all.x = all.w() * (2 * x - before - all.times_lr(d - last));
         if (form == "slope") all.x = all.w() * (x - all.times_lr(slope + d - last));
         const double mu = all.parameters().number("mu");
         all.x = mu * all.x + (1 - mu) * (all.w() * (x + u));  // GUT lies between D2 and D-PSGD
         c = all.x - x - u;
         slope = all.over_lr(x - all.x);
         before = x;
         last = d;
       }},
      {"decentlam", decentlam},
      {"dpa", dpa},
      {"gradient_tracking",
       [](World& all) {
         if (all.parameters().word("form") == "momentum") return momentum_tracking(all);
         Matrix &c = all.keep("c"), &y = all.keep("y"), &last = all.keep("g");
         const Matrix g = all.gradient(all.x);
         if (all.parameters().word("form") == "relaysgd") {
           const Matrix u = all.update(g);
           all.x = all.w() * (all.x + u + c);
           c = all.w() * (c + u) - u;
         } else {
           y = y + g - last;
           last = g;
           all.x = all.w() * all.x;
           all.x = all.x + all.update(y);
           y = all.w() * y;
         }
       }},
      {"slowmo",
       [](World& all) {
         all.x = all.w() * (all.x + all.update(all.gradient(all.x)));
         const auto every = all.parameters().count("every");
         if ((all.parameters().word("fires") == "first" ? all.step : all.step + 1) % every != 0) return;
         Matrix &moved = all.keep("moved"), &u = all.keep("u");  // the slow model is x0 + moved
         u = all.parameters().number("slow_momentum") * u + all.over_lr(all.x0 + moved - all.mean() * all.x);
         moved = moved - all.parameters().number("slow_rate") * all.times_lr(u);
         all.x = all.x0 + moved;
       }},
      {"d_psgd",
       [](World& all) {
         all.x = all.x + all.update(all.gradient(all.x));
         if (all.gossips()) all.x = all.w_of_round() * all.x;
       }},
      {"dgc", dgc},
      {"diloco", diloco},
      {"fedavg", fedavg},
      {"gaia", gaia},
      {"local_relaysgd", local_relaysgd},
      {"no_communication", [](World& all) { all.x = all.x + all.update(all.gradient(all.x)); }},
      {"powersgd", sgd},  // where no tensor is a matrix; powersgd_mpi_test.cc has the whole formula
      {"qg_dsgdm_n",
       [](World& all) {
         const double mu = all.parameters().number("mu");
         const bool is_adam = all.settings.hyper.is_adam, is_published = all.parameters().word("adam") == "published";
         // The local step's own moments are thrown away.
         Matrix &m = all.keep("m"), &v = all.keep("v"), used = m, used_v = v;
         const Matrix g = all.gradient(all.x);
         const Matrix next =
             all.w() *
             (all.x - all.times_lr(is_adam ? all.adam(g, used, used_v, is_published ? 1 : 1 - all.momentum()) +
                                                 all.decoupled_decay()
                                           : all.sgd(g, used)));
         const Matrix difference = all.x - next, unit = difference.each([&](auto i, auto, double value) {
           double square = 0;
           for (const double element : difference[i]) square += element * element;
           return all.lr > 0 ? value / (std::sqrt(square) + 1e-8) : 0;
         });
         if (is_adam) v = 0.999 * v + 0.001 * World::squares(unit);
         m = is_adam && !is_published ? used : mu * m + (1 - mu) * (is_adam ? unit : all.over_lr(difference));
         all.x = next;
       }},
      {"qg_gutm", qg_gutm},
      {"relaysgd",
       [](World& all) {
         const Matrix half = all.x + all.update(all.gradient(all.x));
         const std::map<std::string, Matrix> missing = {
             {"initial", all.x0}, {"own", half}, {"previous", all.x}, {"counts", {}}};
         all.past.push_back(half);
         all.x = relayed(all, all.past, missing.at(all.parameters().word("missing")));
       }},
      {"relaysgd_grad",
       [](World& all) {
         all.past.push_back(all.update(all.gradient(all.x)));
         all.x = all.x + relayed(all, all.past, all.zeros());
       }},
      {"ad_psgd", ad_psgd},
      {"fedbuff", fedbuff},
      {"streaming_diloco", streaming_diloco},
      {"scadles", scadles},
      {"scaffold", scaffold},
      {"skewscout", [](World& all) { skewscout(all, table()); }},
      {"sgp",
       [](World& all) {
         Matrix& surplus = all.keep("w - 1");  // the same in every element of a worker
         const auto times = [](const Matrix& a, const Matrix& b) {
           return a.each([&](auto i, auto k, double v) { return v * b[i][k]; });
         };
         const Matrix ones(all.x.size(), all.x[0].size(), 1);
         Matrix w = surplus + ones, y = times(w, all.x) + all.update(all.gradient(all.x));
         const int64_t e = all.parameters().count("exchanges");
         for (int64_t k = 0; k < e && all.gossips(); ++k) {
           const int64_t phase =
               all.parameters().word("offsets") == "published" ? all.round() * (e + k) : all.round() * e + k;
           const Matrix sends = adjacency(all.settings.topology.name, all.n(), phase),
                        receivers = Matrix(1, sends.size(), 1) * sends;
           const Matrix p = all.without_losses(
               sends.each([&](auto i, auto j, double edge) { return (i == j ? 1 : edge) / (1 + receivers[0][j]); }),
               all.round() * e + k);
           y = p * y;
           w = p * w;
         }
         all.x = y.each([&](auto i, auto k, double v) { return v / w[i][k]; });
         surplus = w - ones;
       }},
  };
  return formulas;
}

}  // namespace skewbench::train::formulas
