// FederatedAveraging, synchronous and with all workers in every round:
//   x_i = sgd_step(x_i)            local, moments too: they are neither averaged nor reset
//   x_i = 1/n sum_j x_j            after every `every` steps, in worker order
//
// McMahan et al., AISTATS 2017, as Hsieh et al. (ICML 2020) run it: kevinhsieh/non_iid_dml, src/server/tablet-server.cpp, 50 steps in
// its run_cifar10_exps.sh, 5 to 1000 in its sweep. The mean moves at the rate given, as that of all_reduce_sgd does; in that
// repository all other algorithms sum their updates, and move n times as fast.
#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/averaging.h"

namespace skewbench::train {

template <class T>
struct FedAvg : Algorithm {
  explicit FedAvg(Run<T>& r) : run(r) {}
  Run<T>& run;
  LocalStep<T> local{run};
  MeanOfAll<T> mean{run};
  int64_t& since_average = run.template shared_record<int64_t>("steps_since_average")[0];

  int64_t steps_since_average() const override { return since_average; }

  void step() override {
    ++since_average;
    run.for_each_worker([&](int i) { local.take(i, run.x(i)); });
    if ((run.step() + 1) % run.parameters().count("every") != 0) return;
    since_average = 0;
    const T* average = mean.of(run.x);
    run.for_each_worker([&](int i) { run.copy(average, run.x(i), run.exchanged()); });
  }
};

const Registered<FedAvg> fedavg{{.name = "fedavg",
                                 .sentence = "local SGD steps, and now and then the exact mean of all models (McMahan et al. 2017)",
                                 .runs_on = complete_graph,
                                 .tested_on = "complete",
                                 .parameters = {{"every", "50", "1 ..", "steps between two averages"}},
                                 .has_own_weights = true,
                                 .knob = {"every", {"5", "10", "20", "50", "200", "500", "1000"}}}};  // SkewScout's list, from memory

}  // namespace skewbench::train
