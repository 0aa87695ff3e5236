// RelaySGD ("relaysum-model"):
//   h_i = sgd_step(x_i)                                        local, with the worker's own momentum, or none
//   x_i = (h_i + sum of the relayed h_j + (n - C_i) r_i) / n   h_j is delayed by its distance
//                                                              (comm/relaysum/relaysum.h)
//
// In each step, a worker sends every tree neighbour one model-sized vector and an 8-byte count. The vector is h_i plus
// the messages that its other neighbours sent in the previous step, and the count is the number of models in that sum.
// C_i is 1 plus the counts received. On double_binary_trees, each tree carries half of the coordinates;
// double_binary_trees:pytorch gives it the same half as the authors do.
//
// Vogels et al., NeurIPS 2021, arXiv 2110.04175, algorithm 1; epfml/relaysgd algorithms.py relaysum_model.
// r_i replaces models that are missing in the first `diameter` steps or after message loss.
// The paper's table 2 uses the initial model, and table 5 (message loss) the worker's previous average.
// The paper's listing and the repository's README use h_i.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct RelaySgd : Algorithm {
  explicit RelaySgd(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  RelayAverage<T> relay{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch);
  const exchange::VectorOf<const T> missing = stand_in(ctx.parameters().word("missing"));

  exchange::VectorOf<const T> stand_in(const std::string& name) {
    if (name == "initial") return [this](int) { return ctx.initial(); };
    if (name == "own") return half;
    if (name == "previous") return ctx.x;
    return nullptr;  // counts
  }

  void step() override {
    relay.average([&](int i) { local.take(i, half(i)); }, half, ctx.x, missing);
  }
};

const Registered<RelaySgd> relaysgd{
    {.name = "relaysgd",
     .description = "local SGD step, then RelaySum averaging on a tree (Vogels et al. 2021)",
     .paper = "https://arxiv.org/abs/2110.04175",
     .aliases = {{"RelaySum", "relaysgd --topology double_binary_trees", "or another tree"}},
     .runs_on = trees,
     .default_topology = "binary_tree",
     .parameters = {{"missing", "initial", "initial | own | previous | counts",
                     "substitute for missing models: the initial model, the worker's own, its previous average, or "
                     "none (divide by the count)"}},
     .before_mixing = "half_step",
     .tolerates_message_loss = true,
     .has_own_weights = true,
     .codecs = Codecs::rounded_differences}};

}  // namespace skewbench::train
