// D2, gossip with a correction for data heterogeneity:
//   h_i = sgd_step(x_i)
//   x_i = sum_j w_ij (h_j + mu c_j)
//   c_i = x_i - h_i                         the corrections' sum is 0
// Tang et al., "D2: Decentralized training over decentralized data", ICML 2018:
// x = W (2 x - x' - lr (g - g')), ' being the step before. Three implementations agree at a constant learning rate.
// When the learning rate changes by a factor q, they use different c_i:
//   update       c_i                           epfml/relaysgd algorithms.py d2, used in published runs;
//                                              also with local momentum
//   difference   c_i + (1 - q) (h'_i - x'_i)   epfml/quasi-global-momentum decentralized_d2.py:
//                                              both gradients times the current learning rate
//   slope        q c_i                         decentralized_d2_v1.py there:
//                                              differences of models are divided by the lr that made them
// mu < 1 is Global Update Tracking (GUT; Aketi et al., NeurIPS 2023), and mu = 0 is D-PSGD.
// GUT's code evaluates the message h_i + mu c_i, and treats a change of lr like qg_gutm with --momentum 0.
// W needs eigenvalues above -1 / (1 + 2 mu). With --weights lazy, (W + I) / 2, D2 is exact diffusion.
#include <cmath>
#include <optional>

#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

namespace {

/// Returns the mixing weights, truncated to 12 bits for float. The corrections accumulate the rounding error of the
/// mean model, and multiplying a float by 1/3 rounds with a bias: 2e-8 of the model per step, which grew an MLP's norm
/// by 43 % in 6,000 steps. With shorter weights, products round up as often as down and rows sum to exactly 1.
template <class T>
std::vector<topology::MixingMatrix> unbiased(const topology::Topology& topology) {
  std::vector<topology::MixingMatrix> weights;
  for (int phase = 0; phase < topology.period; ++phase)
    for (int lane = 0; lane < topology.lanes; ++lane) weights.push_back(topology.mixing(phase, lane));
  if (std::is_same_v<T, double>) return weights;
  for (topology::MixingMatrix& matrix : weights)
    for (int i = 0; topology::MixingRow& row : matrix.rows) {
      double own = 1, *own_weight = nullptr;
      for (std::size_t k = 0; k < row.worker.size(); ++k) {
        double& weight = row.weight[k];
        if (row.worker[k] == i) {
          own_weight = &weight;
        } else {
          weight = std::ldexp(std::floor(std::ldexp(weight, 11 - std::ilogb(weight))), std::ilogb(weight) - 11);
          own -= weight;
        }
      }
      *own_weight = own;
      ++i;
    }
  return weights;
}

}  // namespace

template <class T>
struct D2 : Algorithm {
  explicit D2(Context<T>& c) : ctx(c) {
    if (form == "difference") update = ctx.vectors("update");
  }
  Context<T>& ctx;
  const std::string form = ctx.parameters().word("form");
  const double mu = ctx.parameters().number("mu");
  LocalStep<T> local{ctx};
  GossipAverage<T> gossip{ctx, unbiased<T>(ctx.exchange().topology())};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), correction = ctx.vectors("correction");
  std::optional<Vectors<T>> update;

  void step() override {
    gossip.average([&](int i) { prepare(i, half(i), correction(i)); }, {{half, ctx.x}});
    ctx.for_each_worker(
        [&](int i) { ctx.combine_parameters({{1, ctx.x(i)}, {-1, half(i)}, {mu, correction(i)}}, correction(i)); });
  }

  void prepare(int i, T* h, T* c) {
    local.take(i, h);
    if (form == "slope") ctx.combine_parameters({{ctx.lr_ratio(), c}}, c);
    if (update) {
      ctx.combine_parameters({{1, c}, {1 - ctx.lr_ratio(), (*update)(i)}}, c);
      ctx.combine_parameters({{1, h}, {-1, ctx.x(i)}}, (*update)(i));
    }
    ctx.combine_parameters({{1, h}, {mu, c}}, h);
  }
};

const Registered<D2> d2{
    {.name = "d2",
     .description = "gossip with a correction for data heterogeneity (Tang et al. 2018)",
     .paper = "https://arxiv.org/abs/1803.07068",
     .aliases = {{"exact diffusion", "d2 --weights lazy --momentum 0"},
                 {"EDM", "d2 --weights lazy --momentum-kind heavy_ball",
                  "exact diffusion with momentum; not checked against its code"},
                 {"GUT", "d2:mu=0.9 --momentum 0", "Global Update Tracking; tune mu"}},
     .runs_on = any_graph,
     .default_topology = "ring",
     .parameters = {{"form", "update", "update | difference | slope",
                     "effect of a learning rate change on the correction; update (none) matches published runs, the "
                     "others were published without momentum"},
                    {"mu", "1", "[0, 1]",
                     "weight of the correction; below 1 this is Global Update Tracking (GUT, Aketi et al. 2023)"}},
     .before_mixing = "half_step",
     .tolerates_message_loss = true,
     .eigenvalues_above = [](const Parameters& parameters) { return -1 / (1 + 2 * parameters.number("mu")); },
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
