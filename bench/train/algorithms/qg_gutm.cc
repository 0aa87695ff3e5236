// QG-GUTm, Global Update Tracking with quasi-global momentum. The gossip step counts as part of the gradient.
// ' is the step before.
//   d_i = g_i + (h_i - x_i) / lr'                   h_i is the model before the last mixing
//   y_i = d_i - mu d'_i - mu (x_i - r'_i) / lr',    r_i = x_i + (1 + beta) (h_i - x_i)
//   m_i = beta m_i + y_i,  h_i = h_i - lr m_i
//   x_i = sum_j w_ij h_j
// Aketi et al., "Global update tracking", NeurIPS 2023; aparna-aketi/global_update_tracking models/gut.py and
// gossip/distributed.py. That code also divides by the previous lr, and evaluates h_i (--eval-point before_mixing).
// Terms whose lr' is 0 are omitted. Without momentum and at a constant learning rate, this is d2 with the same mu.
// Like d2, it needs a symmetric and constant W.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct QgGutm : Algorithm {
  explicit QgGutm(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  const double mu = ctx.parameters().number("mu");
  GossipAverage<T> gossip{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), momentum = ctx.vectors("momentum");
  // h - x, d, r.
  Vectors<T> gap = ctx.vectors("gap"), direction = ctx.vectors("direction"), reference = ctx.vectors("reference");

  void step() override {
    gossip.average([&](int i) { prepare(i, ctx.x(i), direction(i), reference(i)); }, {{half, ctx.x}});
    ctx.for_each_worker([&](int i) { ctx.combine_parameters({{1, half(i)}, {-1, ctx.x(i)}}, gap(i)); });
  }

  void prepare(int i, T* x, T* d, T* r) {
    constexpr auto kInverseLr = Context<T>::Times::inverse_lr;
    const double q = ctx.lr_ratio();  // q / lr = 1 / lr'
    T* y = ctx.gradient();
    ctx.train_with_decay(i, x, y);
    ctx.for_each_parameter_range([&](int64_t begin, int64_t end) {
      ctx.combine_range({{1, x}, {-1, r}}, r, begin, end);  // rounded once
      ctx.combine_range({{1, d}, {q, r, kInverseLr}}, r, begin, end);
      ctx.combine_range({{1, y}, {q, gap(i), kInverseLr}}, d, begin, end);
      ctx.combine_range({{1, d}, {-mu, r}}, y, begin, end);
      ctx.combine_range({{1, x}, {1 + ctx.hyper().momentum, gap(i)}}, r, begin, end);
      ctx.combine_range({{1, x}, {1, gap(i)}}, x, begin, end);  // h, with the running statistics of x
    });
    ctx.descend(x, y, half(i), {momentum(i)});
  }
};

const Registered<QgGutm> qg_gutm{
    {.name = "qg_gutm",
     .description = "Global Update Tracking with quasi-global momentum (Aketi et al. 2023)",
     .paper = "https://arxiv.org/abs/2305.04792",
     .runs_on = any_graph,
     .default_topology = "ring",
     .parameters = {{"mu", "0.01", "[0, 1]", "weight of the tracking correction; unstable above 1 - momentum"}},
     .rejects = {{"optimizer", kOwnMomentum}, {"momentum-kind", kOwnMomentum}},
     .before_mixing = "half_step",
     .eigenvalues_above = [](const Parameters& parameters) { return -1 / (1 + 2 * parameters.number("mu")); },
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
