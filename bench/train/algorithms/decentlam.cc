// DecentLaM: momentum over whole D-PSGD steps, so that it does not amplify the bias from data heterogeneity.
//   e_i = (x_i - sum_j w_ij (x_j - lr g_j)) / lr      0 at a learning rate of 0
//   m_i = beta m_i + e_i
//   x_i = x_i - lr m_i
// Yuan et al., "DecentLaM: Decentralized momentum SGD for large-batch deep training", ICCV 2021, arXiv 2104.11981.
// The momentum includes the gossip step, so it can diverge unless W is symmetric and constant.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct DecentLam : Algorithm {
  explicit DecentLam(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  GossipAverage<T> gossip{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), averaged = ctx.vectors("averaged", Keep::scratch);
  Vectors<T> momentum = ctx.vectors("momentum");

  void step() override {
    using Times = typename Context<T>::Times;
    const double beta = ctx.hyper().momentum;
    gossip.average([&](int i) { prepare(i); }, {{half, averaged}});
    ctx.for_each_worker([&](int i) {
      if (ctx.is_absent(i)) return;
      T *x = ctx.x(i), *m = momentum(i), *moved = ctx.gradient();
      ctx.combine_parameters({{1, x}, {-1, averaged(i)}}, moved);  // rounded once
      ctx.copy(averaged(i), x);                                    // x - lr e, and the running statistics
      ctx.combine_parameters({{1, x}, {-beta, m, Times::lr}}, x);
      if (ctx.lr() > 0) ctx.combine_parameters({{beta, m}, {1, moved, Times::inverse_lr}}, m);
    });
  }

  void prepare(int i) {
    if (ctx.is_absent(i)) return ctx.copy(ctx.x(i), half(i));
    ctx.train_with_decay(i, ctx.x(i), ctx.gradient());
    ctx.descend(ctx.x(i), ctx.gradient(), half(i));
  }
};

const Registered<DecentLam> decentlam{
    {.name = "decentlam",
     .description = "gossip with momentum applied after the averaging, for large batches (Yuan et al. 2021)",
     .paper = "https://arxiv.org/abs/2104.11981",
     .runs_on = any_graph,
     .default_topology = "ring",
     .rejects = {{"optimizer", kOwnMomentum}, {"momentum-kind", kOwnMomentum}},
     .tolerates_absence = true,
     .eigenvalues_above = [](const Parameters&) { return -1.0; },
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
