// Gradient tracking: every worker estimates the mean gradient from its own gradient g_i,
//   y_i = g_i + c_i
//   c_i = sum_j w_ij y_j - g_i              the corrections' sum is 0, so the sum of all y_i is that of all g_i
// and steps along y_i:
//   form=relaysgd   x_i = sum_j w_ij (x_j + y_j),
//                   tracking the update u_i = sgd_step(x_i) - x_i (with lr and momentum) instead of g_i:
//                   epfml/relaysgd algorithms.py gradient_tracking, which has no published deep learning results
//   form=qg         x_i = sum_j w_ij x_j - lr d(y_i),
//                   with momentum applied to y_i and weight decay included in g_i:
//                   epfml/quasi-global-momentum decentralized_sgd_with_gradient_tracking.py
//   form=momentum   x_i = sum_j w_ij x_j - lr y_i,
//                   tracking m_i = beta m_i + g_i instead of g_i. One all-reduce of the first gradients initialises
//                   m_i = -c_i = (g_i - mean g) / (1 - beta), and the first step reuses them.
//                   Takezawa et al., "Momentum Tracking", TMLR 2023,
//                   as in Diyako754/DPA models/momentum_tracking.py with paper_init
// Both vectors are sent in one round, so --drop loses them together. epfml/relaysgd loses them independently.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct GradientTracking : Algorithm {
  explicit GradientTracking(Context<T>& c) : ctx(c) {
    if (tracks_momentum) mean.emplace(ctx, codec::Choice("none"));  // a rounding error in it would stay for ever
  }
  Context<T>& ctx;
  const bool tracks_updates = ctx.parameters().word("form") == "relaysgd",
             tracks_momentum = ctx.parameters().word("form") == "momentum";
  LocalStep<T> local{ctx};
  GossipAverage<T> gossip{ctx};
  std::optional<AllReduceMean<T>> mean;
  Vectors<T> correction = ctx.vectors("correction"), tracked = ctx.vectors("tracked", Keep::scratch);
  Vectors<T> averaged = ctx.vectors("averaged", Keep::scratch), moved = ctx.vectors("moved", Keep::scratch);

  void step() override {
    if (tracks_momentum && ctx.step() == 0) start_momentum();
    if (tracks_updates)
      gossip.average([&](int i) { track_update(i); }, {{moved, ctx.x}, {tracked, averaged}});
    else
      gossip.average([&](int i) { tracks_momentum ? track_momentum(i) : track_gradient(i); },
                     {{ctx.x, moved}, {tracked, averaged}});
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{1, averaged(i)}, {-1, tracked(i)}, {1, correction(i)}}, correction(i));
      if (tracks_momentum)
        ctx.descend(moved(i), tracked(i), ctx.x(i));
      else if (!tracks_updates)
        local.update_from(i, moved(i), tracked(i), ctx.x(i));
    });
  }

  void track_update(int i) {
    local.take(i, moved(i));
    ctx.combine_parameters({{1, moved(i)}, {-1, ctx.x(i)}, {1, correction(i)}}, tracked(i));
    ctx.combine_parameters({{1, moved(i)}, {1, correction(i)}}, moved(i));
  }

  void track_gradient(int i) {
    ctx.train(i, ctx.x(i), tracked(i));
    ctx.combine_parameters({{1, tracked(i)}, {1, ctx.x(i), Context<T>::Times::decay}, {1, correction(i)}}, tracked(i));
  }

  /// Leaves the first gradients in `tracked`.
  void start_momentum() {
    ctx.for_each_worker_in_parallel([&](int i) { ctx.train_with_decay(i, ctx.x(i), tracked(i)); });
    const T* mean_gradient = mean->reduce(tracked);
    const double scale = 1 / (1 - ctx.hyper().momentum);
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{scale, mean_gradient}, {-scale, tracked(i)}}, correction(i));
      if (T* m = local.momentum(i)) ctx.combine_parameters({{-1, correction(i)}}, m);
    });
  }

  void track_momentum(int i) {
    T *g = tracked(i), *m = local.momentum(i);  // null with --momentum 0
    if (ctx.step() > 0) ctx.train_with_decay(i, ctx.x(i), g);
    if (m) ctx.combine_parameters({{ctx.hyper().momentum, m}, {1, g}}, m);
    ctx.combine_parameters({{1, m ? m : g}, {1, correction(i)}}, tracked(i));
  }
};

const Registered<GradientTracking> gradient_tracking{
    {.name = "gradient_tracking",
     .description = "every worker tracks the mean gradient by gossiping a second vector (Di Lorenzo and Scutari 2016)",
     .paper = "https://arxiv.org/abs/1602.00591",
     .aliases = {{"DIGing", "gradient_tracking:form=qg --momentum 0"},
                 {"Momentum Tracking", "gradient_tracking:form=momentum"}},
     .runs_on = any_graph,
     .default_topology = "ring",
     .parameters = {{"form", "relaysgd", "relaysgd | qg | momentum",
                     "what is tracked: whole updates, gradients before momentum is applied, or the momentum (Momentum "
                     "Tracking, Takezawa et al. 2023)"}},
     .rejects = {{"optimizer", kOwnMomentum, "form=momentum"}, {"momentum-kind", kOwnMomentum, "form=momentum"}},
     .tolerates_message_loss = true,
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
