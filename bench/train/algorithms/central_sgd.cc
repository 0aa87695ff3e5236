// SGD with one learner, worker 0 of a star: what data_quantization is to be compared with.
//   g   = 1/n sum_i C(g_i(x))        up, C by --codec, with error feedback where it has it
//   x   = sgd_step(x, g)             on worker 0; down, as it is, to all
//
// In exact arithmetic it is all_reduce_sgd; the others' running statistics stay their own.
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
    ctx.for_each_worker([&](int i) { ctx.train(i, ctx.x(i), gradient(i)); });
    T* const mean = ctx.gradient();
    ctx.memory().zero(mean, ctx.exchanged() * static_cast<int64_t>(sizeof(T)));
    server.reduce(gradient, mean);
    if (server.is_here()) ctx.copy(mean, gradient(0), ctx.exchanged());
    ctx.for_each_worker([&](int i) { local.update(i, gradient(i), ctx.x(i)); });  // only running statistics of i > 0 outlive what comes now
    server.broadcast(ctx.exchanged());
  }
};

const Registered<CentralSgd> central_sgd{{.name = "central_sgd",
                                          .sentence = "gradients go to one learner, its model comes back: data_quantization's rival",
                                          .runs_on = star,
                                          .tested_on = "star",
                                          .has_own_weights = true,
                                          .codecs = Codecs::sums}};

}  // namespace skewbench::train
