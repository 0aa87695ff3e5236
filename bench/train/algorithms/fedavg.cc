// FederatedAveraging, synchronous and with all workers in every round:
//   x_i = sgd_step(x_i)            local; moments are never averaged, and momentum=reset clears them after each round
//   x_i = 1/n sum_j x_j            after every `every` steps, in worker order
//
// McMahan et al., AISTATS 2017, as run by Hsieh et al. (ICML 2020; kevinhsieh/non_iid_dml, src/server/tablet-server.cpp). They use 50 steps
// in run_cifar10_exps.sh and sweep 5 to 1000. The mean model moves at the given learning rate, like all_reduce_sgd. All other algorithms in
// that repository sum their updates and move n times as fast.
//
// With epochs=E a round is that of McMahan et al.: every worker makes E passes over its own shard, each ending with a short batch if
// needed, and the mean is weighted by the sizes of the shards. The round lasts E epochs of the run. A worker's batches are spread evenly
// over those steps, so it may take several in one step, or none.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct FedAvg : Algorithm {
  explicit FedAvg(Context<T>& c) : ctx(c) {
    const std::string& spelling = ctx.parameters().spelling();  // `every`, or a wrapping algorithm, would come before `epochs`
    REQUIRE(epochs == 0 || spelling.starts_with("fedavg:epochs="), "{} sets the length of a round twice, by every and by epochs", spelling);
    REQUIRE(epochs <= 1'000'000, "epochs of fedavg must be at most 1000000, not {}", epochs);
    double total = 0;
    for (int i = 0; i < ctx.workers(); ++i) total += weights.emplace_back(epochs > 0 ? ctx.feed().shard_size(i) : 1);
    for (double& weight : weights) weight /= total;
  }
  Context<T>& ctx;
  const int64_t epochs = ctx.parameters().count("epochs");
  const bool resets = ctx.parameters().word("momentum") == "reset";
  LocalStep<T> local{ctx};
  MeanOfAll<T> mean{ctx};
  std::vector<double> weights;
  int64_t& since_average = ctx.template shared_record<int64_t>("steps_since_average")[0];

  int64_t steps_since_average() const override { return since_average; }

  void step() override {
    const bool ends_round = epochs > 0 ? train_by_epochs() : train_by_steps();
    since_average = ends_round ? 0 : since_average + 1;
    if (!ends_round) return;
    const T* average = mean.of(ctx.x, weights);
    ctx.for_each_worker([&](int i) {
      ctx.copy(average, ctx.x(i), ctx.exchanged());
      for (T* moment : {local.momentum(i), local.second_moment(i)})
        if (resets && moment) ctx.zero(moment, ctx.layout().size());
    });
  }

  /// Trains every worker on one batch. Returns whether the round is over.
  bool train_by_steps() {
    ctx.for_each_worker([&](int i) {
      ctx.train(i, ctx.x(i), ctx.gradient());
      update(i, resets ? since_average : ctx.step());
    });
    return (ctx.step() + 1) % ctx.parameters().count("every") == 0;
  }

  /// Trains every worker on the batches that fall into this step. Returns whether the round is over.
  bool train_by_epochs() {
    const double length = std::max(1.0, ctx.steps_in(static_cast<double>(epochs)));
    const int64_t begin = ctx.step() - since_average, round = std::llround(static_cast<double>(begin) / length);
    const int64_t steps = std::llround(static_cast<double>(round + 1) * length) - begin, batch = ctx.hyper().batch;
    ctx.for_each_worker([&](int i) {
      const int64_t shard = ctx.feed().shard_size(i), per_pass = (shard + batch - 1) / batch, batches = epochs * per_pass;
      for (int64_t k = batches * since_average / steps; k < batches * (since_average + 1) / steps; ++k) {
        const int64_t count = std::min(batch, shard - k % per_pass * batch);
        const double loss = ctx.loss_and_gradient(i, ctx.x(i), ctx.draw(i, count), ctx.gradient());
        ctx.record_loss(i, loss * static_cast<double>(count) / static_cast<double>(batch));  // the run averages over full batches
        update(i, resets ? k : round * batches + k);
      }
    });
    return since_average + 1 == steps;
  }

  /// Applies ctx.gradient() to x_i. Adam's bias correction needs the number of `earlier` updates in the moments.
  void update(int i, int64_t earlier) {
    sgd::Options optimizer = ctx.optimizer();
    optimizer.correct_moments(earlier);
    ctx.step_of(optimizer, ctx.x(i), ctx.gradient(), ctx.x(i), {local.momentum(i)}, {local.second_moment(i)});
  }
};

const Registered<FedAvg> fedavg{
    {.name = "fedavg",
     .sentence = "local SGD steps with a periodic exact average of all models (McMahan et al. 2017)",
     .runs_on = complete_graph,
     .tested_on = "complete",
     .parameters = {{"every", "50", "1 ..", "steps between two averages"},
                    {"epochs", "0", "0 ..", "local passes between two averages, which are then weighted by shard size; 0: use every"},
                    {"momentum", "keep", "keep | reset", "whether the local moments survive an average"}},
     .has_own_weights = true,
     .tunable = {"every", {"5", "10", "20", "50", "200", "500", "1000"}}}};  // SkewScout's list, from memory

}  // namespace skewbench::train
