// Quasi-global momentum, QG-DSGDm-N:
//   m'_i = beta m_i + g_i                           m_i itself is kept
//   h_i = x_i - lr d_i,  d_i = g_i + beta m'_i      heavy ball: d_i = m'_i
//   y_i = sum_j w_ij h_j
//   m_i = mu m_i + (1 - mu) (x_i - y_i) / lr        the momentum follows the averaged models
//   x_i = y_i
// and QG-Adam, with --optimizer adam: h_i is Adam's step with m'_i and v'_i, and
//   u_i = (x_i - y_i) / (|x_i - y_i| + 1e-8)
//   m_i = mu m_i + (1 - mu) u_i,  v_i = 0.999 v_i + 0.001 u_i^2
// With group=G, h_j is first replaced by the mean of its G consecutive workers, and w links these groups.
//
// Lin et al., ICML 2021, arXiv 2102.04761, algorithm 1; epfml/quasi-global-momentum decentralized_qg_sgd.py with
// its default mu = 1 - 0.1 (epfml/relaysgd takes mu = beta). A tensor's learning-rate multiplier is part of its lr.
// The moments do not follow at lr = 0, where a warm-up starts: x_i - y_i is then only the rounding error of the sum.
// epfml/relaysgd algorithms.py divides that error by 1e-8.
// QG-Adam follows decentralized_qg_adam.py: m'_i = beta m_i + g_i without the factor 1 - beta, which the author
// confirms for the paper's runs (that repository's issue 1). It uses beta for mu; both are 0.9. The later default,
// decentralized_qg_adam_v2.py, has a local first moment like Adam's, and only v_i follows the averaged models.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct QgDsgdmN : Algorithm {
  explicit QgDsgdmN(Context<T>& c) : ctx(c) {
    REQUIRE(is_adam || ctx.hyper().momentum > 0, "qg_dsgdm_n needs momentum: --momentum must be positive, not {}",
            ctx.hyper().momentum);
  }
  Context<T>& ctx;
  const bool is_adam = ctx.hyper().is_adam, has_local_first = ctx.parameters().word("adam") == "local_first";
  const double mu = ctx.parameters().number("mu");
  LocalStep<T> local{ctx};
  GossipAverage<T> gossip{ctx, Encodes::model_differences};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), averaged = ctx.vectors("averaged", Keep::scratch);

  void step() override {
    gossip.average([&](int i) { take(i); }, {{half, averaged}});
    ctx.for_each_worker([&](int i) {
      if (ctx.is_absent(i)) return;
      if (ctx.lr() > 0 && !is_adam) return follow_and_move(i);
      if (ctx.lr() > 0) follow_with_adam(i);
      ctx.copy(averaged(i), ctx.x(i));
    });
  }

  void take(int i) {
    if (!is_adam || ctx.is_absent(i)) return local.take(i, half(i), /*keep_momentum=*/true);
    sgd::Options adam = ctx.worker_optimizer(i);
    adam.dampened = has_local_first;
    ctx.train_and_step(i, adam, half(i), {local.momentum(i), has_local_first}, {local.second_moment(i), false});
  }

  /// Updates the momentum from the change of the model, x_i - y_i, and sets x_i = y_i, in one pass over memory.
  void follow_and_move(int i) {
    T *x = ctx.x(i), *y = averaged(i), *momentum = local.momentum(i);
    ctx.for_each_parameter_range([&](int64_t begin, int64_t end) {
      ctx.combine_range({{1, x}, {-1, y}}, x, begin, end);  // rounded once
      ctx.combine_range({{mu, momentum}, {1 - mu, x, Context<T>::Times::inverse_lr}}, momentum, begin, end);
      ctx.copy(y + begin, x + begin, (end == ctx.layout().statistics_begin() ? ctx.layout().size() : end) - begin);
    });
  }

  /// Updates Adam's moments from the change of the model. Overwrites x_i.
  void follow_with_adam(int i) {
    T *u = ctx.x(i), *momentum = local.momentum(i);
    const double length = ctx.distance(u, averaged(i));
    ctx.combine_parameters({{1, u}, {-1, averaged(i)}}, u);  // rounded once
    ctx.combine_parameters({{1 / (length + 1e-8), u}}, u);
    // An Adam step of length 0, with u as its gradient, updates only the moments.
    ctx.optimizer_step({.lr = 0, .momentum = mu, .frozen_statistics = true}, u, u, u, {momentum, !has_local_first},
                       {local.second_moment(i)});
  }
};

const Registered<QgDsgdmN> qg_dsgdm_n{
    {.name = "qg_dsgdm_n",
     .description =
         "gossip with quasi-global momentum (or Adam moments) estimated from the averaged models (Lin et al. 2021)",
     .paper = "https://arxiv.org/abs/2102.04761",
     .aliases = {{"QG-DSGDm", "qg_dsgdm_n --momentum-kind heavy_ball", "DPA's table means qg_gutm:mu=0"}},
     .runs_on = any_graph,
     .default_topology = "ring",
     .parameters = {{"mu", "0.9", "[0, 1)", "decay factor of the quasi-global momentum"},
                    {"adam", "published", "published | local_first",
                     "with --optimizer adam: the paper's variant (per its author), or the code's later default with a "
                     "local first moment"},
                    gossip_group()},
     .before_mixing = "half_step",
     .tolerates_message_loss = true,
     .tolerates_absence = true,
     .codecs = Codecs::rounded_differences}};

}  // namespace skewbench::train
