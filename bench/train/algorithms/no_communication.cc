// The baseline without communication: each worker trains on its own data, from the common initial model.
//   x_i = sgd_step(x_i)
//
// Communication is useful only if it improves on this baseline.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct NoCommunication : Algorithm {
  explicit NoCommunication(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { local.take(i, ctx.x(i)); });
  }
};

const Registered<NoCommunication> no_communication{
    {.name = "no_communication",
     .description = "each worker trains alone on its own data, the baseline that sends nothing",
     .runs_on = no_edges,
     .default_topology = "none",
     .rejects = {{"running-stats=mixed", "it exchanges nothing"}},
     .tolerates_absence = true,
     .has_own_weights = true}};

}  // namespace skewbench::train
