// RelaySGD/Grad ("relaysum-grad"): relays updates, not models.
//   u_i = sgd_step(x_i) - x_i                            local, with the worker's own momentum, or none
//   x_i = x_i + (u_i + sum of the relayed u_j) / n       u_j is delayed by its distance; missing ones are zero
//
// Vogels et al., NeurIPS 2021, arXiv 2110.04175, appendix; epfml/relaysgd algorithms.py relaysum_grad.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct RelaySgdGrad : Algorithm {
  explicit RelaySgdGrad(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  RelayAverage<T> relay{ctx};
  Vectors<T> update = ctx.vectors("update", Keep::scratch), mean = ctx.vectors("mean_update", Keep::scratch);

  void step() override {
    const auto prepare = [&](int i) {
      local.take(i, update(i));
      ctx.copy(update(i), mean(i));  // The substitute for missing values: the worker's own running statistics,
      ctx.combine_parameters({{0, mean(i)}}, mean(i));  // and zero for the parameters.
      ctx.combine_parameters({{1, update(i)}, {-1, ctx.x(i)}}, update(i));
    };
    relay.average(prepare, update, mean, mean);
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{1, ctx.x(i)}, {1, mean(i)}}, mean(i));
      ctx.copy(mean(i), ctx.x(i));
    });
  }
};

const Registered<RelaySgdGrad> relaysgd_grad{
    {.name = "relaysgd_grad",
     .description = "RelaySum averaging of the updates instead of the models (Vogels et al. 2021)",
     .paper = "https://arxiv.org/abs/2110.04175",
     .runs_on = trees,
     .default_topology = "binary_tree",
     .tolerates_message_loss = true,
     .has_own_weights = true}};

}  // namespace skewbench::train
