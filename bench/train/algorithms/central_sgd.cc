// SGD with a parameter server, worker 0 of a star. It is the baseline for data_quantization.
//   g   = 1/n sum_i C(g_i(x))        uplink; C is --codec, with error feedback if it has it
//   x   = sgd_step(x, g)             on worker 0, then broadcast uncompressed
//
// In exact arithmetic it equals all_reduce_sgd. Running statistics stay local.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/parameter_server.h"

namespace skewbench::train {

template <class T>
struct CentralSgd : Algorithm {
  explicit CentralSgd(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  ParameterServer<T> server{ctx};
  Vectors<T> gradient = ctx.vectors("gradient", Keep::scratch);

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { ctx.train(i, ctx.x(i), gradient(i)); });
    T* const mean = ctx.gradient();
    ctx.zero(mean, ctx.exchanged());
    server.reduce(gradient, mean);
    if (server.is_here()) ctx.copy(mean, gradient(0), ctx.exchanged());
    // For i > 0 only the running statistics survive.
    ctx.for_each_worker([&](int i) { local.update(i, gradient(i), ctx.x(i)); });
    server.broadcast(ctx.exchanged());
  }
};

const Registered<CentralSgd> central_sgd{
    {.name = "central_sgd",
     .description = "a parameter server averages the gradients and broadcasts its model",
     .runs_on = star,
     .default_topology = "star",
     .has_own_weights = true,
     .codecs = Codecs::sums}};

}  // namespace skewbench::train
