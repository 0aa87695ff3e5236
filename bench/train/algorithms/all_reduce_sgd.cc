// SGD with the exact mean gradient, the reference without decentralization:
//   g   = 1/n sum_i g_i(x_i)       in worker order (comm/all_reduce)
//   x_i = sgd_step(x_i, g)         identical on all workers, so models and momenta stay equal
//
// With --codec, g is the mean of the compressed g_i, with error feedback if the codec has it (comm/compressed).
// The residual excludes the learning rate, as in epfml/powersgd.
// Algorithm 1 of EF-SGD (Karimireddy et al. 2019) includes it.
// bf16 and int8 also round the mean (comm/all_reduce/encoded_all_reduce.h).
//
// --clip-norm clips each g_i before the mean. With PyTorch's DistributedDataParallel,
// clip_grad_norm_ clips the mean instead.
//
// epfml/relaysgd averages the parameters after local steps instead, which is the same rule in exact arithmetic.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct AllReduceSgd : Algorithm {
  explicit AllReduceSgd(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  MeanOfAll<T> mean{ctx};
  Vectors<T> gradient = ctx.vectors("gradient", Keep::scratch);

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { ctx.train(i, ctx.x(i), gradient(i)); });
    const T* average = mean.of(gradient);
    ctx.for_each_worker([&](int i) {
      ctx.copy(average, gradient(i), ctx.exchanged());  // keeps the worker's local batch statistics
      local.update(i, gradient(i), ctx.x(i));
    });
  }
};

const Registered<AllReduceSgd> all_reduce_sgd{
    {.name = "all_reduce_sgd",
     .sentence = "SGD with the exact mean of all gradients, the reference without decentralization",
     .known_as = {{"BSP", "all_reduce_sgd"},
                  {"DDP", "all_reduce_sgd", "the same gradients; PyTorch also broadcasts running statistics"}},
     .runs_on = complete_graph,
     .own_topology = "complete",
     .has_own_weights = true,
     .uses_all_reduce = true,
     .codecs = Codecs::sums}};

}  // namespace skewbench::train
