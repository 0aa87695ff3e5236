// SlowMo: D-PSGD, plus a periodic slow step with its own momentum, taken from an all-reduce of all models:
//   m = sum_i x_i / n
//   u = beta u + (z - m) / lr
//   z = z - alpha lr u,  x_i = z            z starts as the common initial model, u as 0
// Wang et al., "SlowMo: Improving communication-efficient distributed SGD with slow momentum", ICLR 2020,
// arXiv 1910.00643, algorithm 1. The rule follows epfml/quasi-global-momentum decentralized_sgd.py (fires=first).
// The defaults every = 48, beta = 0.5 and alpha = 1 are from the authors' code
// (facebookresearch/fairscale, SlowMoDistributedDataParallel; fires=last). Local momenta are kept.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

namespace {

bool slow_step_follows(const Parameters& parameters, int64_t steps) {
  return is_multiple_of_every(parameters, parameters.word("fires") == "first" ? steps - 1 : steps);
}

}  // namespace

template <class T>
struct SlowMo : Algorithm {
  explicit SlowMo(Context<T>& c) : ctx(c) { ctx.copy(ctx.initial(), slow_model); }
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  GossipAverage<T> gossip{ctx};
  AllReduceMean<T> mean{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch);
  T *const slow_model = ctx.shared_vector("slow_model"), *const slow_momentum = ctx.shared_vector("slow_momentum");
  int64_t& since_average = ctx.template shared_record<int64_t>("steps_since_average")[0];

  int64_t steps_since_average() const override { return since_average; }

  void step() override {
    ++since_average;
    gossip.average([&](int i) { local.take(i, half(i)); }, {{half, ctx.x}});
    // Nothing moves at a learning rate of 0, and we divide by it.
    if (!(slow_step_follows(ctx.parameters(), ctx.step() + 1) || ctx.ends_last_round()) || ctx.lr() == 0) return;
    since_average = 0;
    using Times = typename Context<T>::Times;
    T* moved = ctx.gradient();
    const T* average = mean.reduce(ctx.x);
    ctx.combine_parameters({{1, slow_model}, {-1, average}}, moved);  // rounded once
    ctx.combine_parameters({{ctx.parameters().number("slow_momentum"), slow_momentum}, {1, moved, Times::inverse_lr}},
                           slow_momentum);
    ctx.combine_parameters({{1, slow_model}, {-ctx.parameters().number("slow_rate"), slow_momentum, Times::lr}},
                           slow_model);
    ctx.for_each_worker([&](int i) {
      ctx.copy(average, ctx.x(i), ctx.exchanged());  // mixed running statistics take the mean, without momentum
      ctx.combine_parameters({{1, slow_model}}, ctx.x(i));
    });
  }
};

const Registered<SlowMo> slowmo{
    {.name = "slowmo",
     .description = "d_psgd with a periodic slow momentum step from an all-reduce of all models (Wang et al. 2020)",
     .paper = "https://arxiv.org/abs/1910.00643",
     .runs_on = any_graph,
     .default_topology = "ring",
     .parameters = {{"every", "48", "1 ..", "steps between slow steps"},
                    {"slow_momentum", "0.5", "[0, 1)",
                     "momentum of the slow steps; the authors found 0.2 best for 4 workers and 0.6 for 16"},
                    {"slow_rate", "1", "(0, 10]", "slow step size, as a multiple of the learning rate"},
                    {"fires", "first", "first | last",
                     "take the slow step after the first or the last step of each period"}},
     .uses_all_reduce = true,
     .ends_round = slow_step_follows}};

}  // namespace skewbench::train
