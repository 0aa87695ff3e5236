// SGD with all-reduced gradients, the baseline without decentralization:
//   g   = 1/n sum_i g_i(x_i)       in worker order (comm/all_reduce)
//   x_i = sgd_step(x_i, g)         identical on all workers, so each rank computes it once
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
  explicit AllReduceSgd(Context<T>& c) : ctx(c) {
    if (has_local_statistics) return;
    ctx.copy(ctx.initial(), model);
    ctx.x.mark_as_scratch();
    ctx.complete_models = [this] { ctx.for_each_worker([&](int i) { ctx.copy(model, ctx.x(i)); }); };
  }
  Context<T>& ctx;
  AllReduceMean<T> mean{ctx};
  Vectors<T> gradient = ctx.vectors("gradient", Keep::scratch);
  /// With local running statistics, each worker needs a vector of its own. Otherwise all train on `model`.
  const bool has_local_statistics = ctx.exchanged() < ctx.layout().size();
  T* const model = has_local_statistics ? ctx.x(ctx.first()) : ctx.shared_vector("model");
  T* const momentum = ctx.hyper().momentum != 0 || ctx.hyper().is_adam ? ctx.shared_vector("momentum") : nullptr;
  T* const second_moment = ctx.hyper().is_adam ? ctx.shared_vector("second_moment") : nullptr;

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { ctx.train(i, has_local_statistics ? ctx.x(i) : model, gradient(i)); });
    const T* average = mean.reduce(gradient);
    if (!has_local_statistics) return update_model(average);

    ctx.copy(average, gradient(ctx.first()), ctx.exchanged());  // keeps that worker's batch statistics
    update_model(gradient(ctx.first()));
    for (int i = ctx.first() + 1; i < ctx.last(); ++i) {
      ctx.copy(model, ctx.x(i), ctx.exchanged());
      if (!ctx.hyper().freeze_statistics) update_statistics(ctx.x(i), gradient(i));
    }
  }

  void update_model(const T* g) { ctx.optimizer_step(ctx.optimizer(), model, g, model, {momentum}, {second_moment}); }

  /// The optimiser's rule for running statistics, with the same roundings (kernels/sgd/sgd.h). Overwrites `batch`.
  void update_statistics(T* x, T* batch) {
    const int64_t begin = ctx.layout().statistics_begin(), end = ctx.layout().size();
    ctx.combine_range({{1, batch}, {-1, x}}, batch, begin, end);
    ctx.combine_range({{1, x}, {ctx.optimizer().statistic_momentum, batch}}, x, begin, end);
  }
};

const Registered<AllReduceSgd> all_reduce_sgd{
    {.name = "all_reduce_sgd",
     .description = "SGD with an all-reduce of the gradients, the baseline without decentralization",
     .aliases = {{"BSP", "all_reduce_sgd"},
                 {"DDP", "all_reduce_sgd", "the same gradients; PyTorch also broadcasts running statistics"}},
     .runs_on = complete_graph,
     .default_topology = "complete",
     .has_own_weights = true,
     .uses_all_reduce = true,
     .codecs = Codecs::sums}};

}  // namespace skewbench::train
