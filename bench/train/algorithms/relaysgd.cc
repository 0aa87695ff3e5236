// RelaySGD ("relaysum-model"):
//   h_i = sgd_step(x_i)                                       local, with the worker's own momentum, or none
//   x_i = (h_i + sum of the relayed h_j + (n - C_i) r_i) / n   every h_j as old as j is far (comm/relaysum/relaysum.h)
//
// Vogels et al., NeurIPS 2021, arXiv 2110.04175, algorithm 1; epfml/relaysgd algorithms.py relaysum_model. r_i stands in for what has
// not arrived, in the first `diameter` steps and where messages are lost. All runs of the paper's table 2 take the initial model, those
// with lost messages (table 5) the worker's previous average; the paper's listing and the repository's README take h_i.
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
     .sentence = "local SGD step, then RelaySum averaging on a tree (Vogels et al. 2021)",
     .runs_on = trees,
     .tested_on = "binary_tree",
     .parameters =
         {{"missing", "initial", "initial | own | previous | counts",
           "stands in for models that have not arrived: the initial one, the worker's own, its last average; counts: nothing, the mean "
           "is of those that have"}},
     .before_mixing = "half_step",
     .tolerates_message_loss = true,
     .has_own_weights = true}};

}  // namespace skewbench::train
