// FederatedAveraging, synchronous and with all workers in every round:
//   x_i = sgd_step(x_i)            local, moments too: they are never averaged, and with momentum=reset start each round at zero
//   x_i = 1/n sum_j x_j            after every `every` steps, in worker order
//
// McMahan et al., AISTATS 2017, as Hsieh et al. (ICML 2020) run it: kevinhsieh/non_iid_dml, src/server/tablet-server.cpp, 50 steps in
// its run_cifar10_exps.sh, 5 to 1000 in its sweep. The mean moves at the rate given, as that of all_reduce_sgd does; in that
// repository all other algorithms sum their updates, and move n times as fast.
//
// With epochs=E a round is that of McMahan et al.: every worker makes E passes over its own share, each ending with a short batch if
// needed, and the mean is weighted by the sizes of the shares. The round lasts E epochs of the run. A worker's batches are spread evenly
// over those steps, so it may take several in one step, or none.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct FedAvg : Algorithm {
  explicit FedAvg(Run<T>& r) : run(r) {
    const std::string& spelling = run.parameters().spelling();  // `every` would stand first, and so would an algorithm that tunes it
    REQUIRE(epochs == 0 || spelling.starts_with("fedavg:epochs="), "{} sets the length of a round twice, by every and by epochs", spelling);
    REQUIRE(epochs <= 1'000'000, "epochs of fedavg must be at most 1000000, not {}", epochs);
    double total = 0;
    for (int i = 0; i < run.workers(); ++i) total += weights.emplace_back(epochs > 0 ? run.feed().share_size(i) : 1);
    for (double& weight : weights) weight /= total;
  }
  Run<T>& run;
  const int64_t epochs = run.parameters().count("epochs");
  const bool resets = run.parameters().word("momentum") == "reset";
  LocalStep<T> local{run};
  MeanOfAll<T> mean{run};
  std::vector<double> weights;
  int64_t& since_average = run.template shared_record<int64_t>("steps_since_average")[0];

  int64_t steps_since_average() const override { return since_average; }

  void step() override {
    const bool ends_round = epochs > 0 ? train_by_epochs() : train_by_steps();
    since_average = ends_round ? 0 : since_average + 1;
    if (!ends_round) return;
    const T* average = mean.of(run.x, weights);
    run.for_each_worker([&](int i) {
      run.copy(average, run.x(i), run.exchanged());
      for (T* moment : {local.momentum(i), local.second_moment(i)})
        if (resets && moment) run.memory().zero(moment, run.layout().size() * int64_t{sizeof(T)});
    });
  }

  /// Trains every worker on one batch. Returns whether the round is over.
  bool train_by_steps() {
    run.for_each_worker([&](int i) {
      run.train(i, run.x(i), run.gradient());
      update(i, resets ? since_average : run.step());
    });
    return (run.step() + 1) % run.parameters().count("every") == 0;
  }

  /// Trains every worker on the batches that fall into this step. Returns whether the round is over.
  bool train_by_epochs() {
    const double length = std::max(1.0, run.steps_in(static_cast<double>(epochs)));
    const int64_t begin = run.step() - since_average, round = std::llround(static_cast<double>(begin) / length);
    const int64_t steps = std::llround(static_cast<double>(round + 1) * length) - begin, batch = run.hyper().batch;
    run.for_each_worker([&](int i) {
      const int64_t share = run.feed().share_size(i), per_pass = (share + batch - 1) / batch, batches = epochs * per_pass;
      for (int64_t k = batches * since_average / steps; k < batches * (since_average + 1) / steps; ++k) {
        const int64_t count = std::min(batch, share - k % per_pass * batch);
        const double loss = run.loss_and_gradient(i, run.x(i), run.draw(i, count), run.gradient());
        run.record_loss(i, loss * static_cast<double>(count) / static_cast<double>(batch));  // the run averages over full batches
        update(i, resets ? k : round * batches + k);
      }
    });
    return since_average + 1 == steps;
  }

  /// Applies run.gradient() to x_i. Adam's bias correction needs the number of `earlier` updates in the moments.
  void update(int i, int64_t earlier) {
    sgd::Options optimizer = run.optimizer();
    optimizer.correct_moments(earlier);
    run.step_of(optimizer, run.x(i), run.gradient(), run.x(i), {local.momentum(i)}, {local.second_moment(i)});
  }
};

const Registered<FedAvg> fedavg{
    {.name = "fedavg",
     .sentence = "local SGD steps, and now and then the exact mean of all models (McMahan et al. 2017)",
     .runs_on = complete_graph,
     .tested_on = "complete",
     .parameters = {{"every", "50", "1 ..", "steps between two averages"},
                    {"epochs", "0", "0 ..", "local passes between two averages, which are then weighted by the shares; 0: use every"},
                    {"momentum", "keep", "keep | reset", "whether the local moments survive an average"}},
     .has_own_weights = true,
     .knob = {"every", {"5", "10", "20", "50", "200", "500", "1000"}}}};  // SkewScout's list, from memory

}  // namespace skewbench::train
