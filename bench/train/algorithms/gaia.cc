// Gaia, synchronous:
//   h_i = sgd_step(x_i),  v_i = v_i + h_i - x_i                      v_i: the unsent updates
//   S_i = coordinates where |v_i / h_i| > T                          always where h_i is 0
//   x_i = h_i + sum over j != i of v_j on S_j,  v_i = 0 on S_i
// `updates=mean` scales every h - x by 1/n. Mixed running statistics are averaged in every step:
// n decreases that were each held back until they reached T can make a variance negative, as with sparse ones.
//
// Hsieh et al., NSDI 2017, as run by Hsieh et al. (ICML 2020; kevinhsieh/non_iid_dml, src/server/tablet-server.cpp).
// That code sums the updates, so n workers move n times as far as all_reduce_sgd, and its configurations divide the
// learning rate by n. It uses T = 0.2 in run_cifar10_exps.sh and sweeps 0.02 to 0.3. The threshold follows the learning
// rate schedule; NSDI's T / sqrt(t) is from memory. A coordinate costs 8 bytes here and 12 there (64-bit indices). If
// half of the vector is significant (there: a third of a table), all of v_i is sent without indices. Momentum follows
// --momentum-kind. Caffe uses heavy_ball with the learning rate inside, which differs just after the rate changes.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/sparse_updates.h"

namespace skewbench::train {

template <class T>
struct Gaia : Algorithm {
  explicit Gaia(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  SparseUpdates<T> updates{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), unsent = ctx.vectors("unsent");
  const double update_weight = ctx.parameters().word("updates") == "mean" ? 1.0 / ctx.workers() : 1;

  double threshold() const {
    const double first = ctx.parameters().number("threshold");
    const std::string& decay = ctx.parameters().word("decay");
    if (decay == "rate") return first * ctx.lr_factor();
    if (decay == "sqrt") return first / std::sqrt(static_cast<double>(ctx.step() + 1));
    return first;
  }

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) {
      T *x = ctx.x(i), *v = unsent(i);
      local.take(i, half(i));
      updates.accumulate(update_weight, x, half(i), v);
      ctx.combine_range({{update_weight, half(i)}, {-update_weight, x}, {1, x}}, x, 0, updates.sparse_end());
      ctx.copy_unexchanged(half(i), x);
    });
    ctx.for_each_worker([&](int i) { updates.take_significant(i, threshold(), ctx.x(i), unsent(i)); });
    updates.exchange();
    const auto message_parts = [&](int64_t length) { return updates.significant_parts(length); };
    ctx.for_each_worker([&](int i) { updates.add(i, /*with_own=*/false, message_parts, ctx.x(i)); });
  }

  std::string closing_warning() override { return updates.short_run_warning(update_weight); }
};

const Registered<Gaia> gaia{
    {.name = "gaia",
     .description = "local SGD steps; significant changes are broadcast (Hsieh et al. 2017)",
     .paper = "https://www.usenix.org/conference/nsdi17/technical-sessions/presentation/hsieh",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = {{"threshold", "0.2", "[0, inf)", "relative change at which a parameter is sent"},
                    {"decay", "rate", "rate | sqrt | none",
                     "threshold decay: with the learning rate, or as 1/sqrt(step) (recalled from the paper)"},
                    {"updates", "published", "published | mean",
                     "sum the updates (n times all_reduce_sgd's step), or average them"}},
     .has_own_weights = true,
     .sparsifies_statistics = true,
     .tunable = {"threshold", {"0.02", "0.05", "0.1", "0.2", "0.3", "0.4", "0.5"}}}};  // SkewScout's list, from memory

}  // namespace skewbench::train
