// FederatedAveraging, FedProx (mu > 0) and FedNova (nova=on). A round of local_rounds.h starts from the common model z:
//   x_i = sgd_step(x_i) with the gradient g_i + mu (x_i - z)      in every local step
//   x_i = z + (x_i - z) sum_j p_j a_j / a_i                       after the round, if nova=on
//   z = x_i = sum_j p_j x_j                                       in worker order
//
// McMahan et al., AISTATS 2017, as run by Hsieh et al. (ICML 2020; kevinhsieh/non_iid_dml,
// src/server/tablet-server.cpp). They use 50 steps in run_cifar10_exps.sh and sweep 5 to 1000.
// The mean model moves at the given learning rate, like all_reduce_sgd.
// All other algorithms in that repository sum their updates and move n times as fast.
//
// FedProx: Li et al., MLSys 2020 (litian96/FedProx, flearn/optimizer/pgd.py).
// The proximal term is not part of the reported loss.
//
// FedNova: Wang et al., NeurIPS 2020. The reach a_i is the distance that a constant gradient of 1 would have moved
// worker i in the round, so more steps earn a worker no extra weight. Only rounds by epochs have unequal reaches.
// With a constant learning rate, heavy ball and momentum=reset this is JYWa/FedNova, distoptim/FedNova.py.
// With mu > 0 that code puts the numbers of steps in the numerator instead.
#include "bench/train/algorithms/local_rounds.h"

namespace skewbench::train {

template <class T>
struct FedAvg : LocalRounds<T> {
  using LocalRounds<T>::LocalRounds, LocalRounds<T>::ctx;
  const double mu = ctx.parameters().number("mu");
  const bool is_nova = ctx.parameters().word("nova") == "on";
  const T* const start = mu > 0 || is_nova ? this->local_start() : nullptr;
  const int reaches = is_nova ? ctx.state().declare_worker("reach", ScalarType::f64, 2, Location::host) : -1;
  double& reach(int i) { return ctx.state().template worker<double>(reaches, i)[0]; }
  double& reach_momentum(int i) { return ctx.state().template worker<double>(reaches, i)[1]; }

  void local_step(int i, const sgd::Options& optimizer) override {
    if (mu > 0) ctx.combine_parameters({{mu, ctx.x(i)}, {-mu, start}, {1, ctx.gradient()}}, ctx.gradient());
    LocalRounds<T>::local_step(i, optimizer);
    if (!is_nova) return;
    const double g = 1 - mu * reach(i);
    reach_momentum(i) = optimizer.momentum * reach_momentum(i) + g;
    const double m = reach_momentum(i);
    // Adam moves by the learning rate.
    reach(i) += optimizer.lr * (ctx.hyper().is_adam ? 1 : optimizer.nesterov ? g + optimizer.momentum * m : m);
  }

  const T* end_round() override {
    if (is_nova) normalise();
    return this->mean_model();
  }

  void normalise() {
    const double mean_reach = this->scalar_mean([&](int i) { return reach(i); });
    this->for_each_member([&](int i) {
      const double scale = reach(i) != 0 ? mean_reach / reach(i) : 1;  // 0 at a learning rate of 0
      ctx.combine_parameters({{1, ctx.x(i)}, {-1, start}}, ctx.x(i));
      ctx.combine_parameters({{1, start}, {scale, ctx.x(i)}}, ctx.x(i));
      reach(i) = 0;
      if (this->resets) reach_momentum(i) = 0;
    });
  }
};

const Registered<FedAvg> fedavg{
    {.name = "fedavg",
     .description = "local SGD steps with a periodic all-reduce of all models (McMahan et al. 2017)",
     .paper = "https://arxiv.org/abs/1602.05629",
     .aliases = {{"Local SGD", "fedavg:every=8", "or another period"},
                 {"FedProx", "fedavg:mu=0.01", "tune mu"},
                 {"FedNova", "fedavg:epochs=1,momentum=reset,nova=on --momentum-kind heavy_ball"}},
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters =
         round_parameters("50", {{"mu", "0", "[0, inf)", "FedProx: weight of the proximal term"},
                                 {"nova", "off", "off | on",
                                  "FedNova: normalise each update by its local steps, which differ only with epochs"}}),
     .tolerates_absence = true,
     .has_own_weights = true,
     .uses_all_reduce = true,
     .ends_round = ends_local_round,
     .codecs = Codecs::low_precision,
     .tunable = {"every", {"5", "10", "20", "50", "200", "500", "1000"}}}};  // SkewScout's list, from memory

}  // namespace skewbench::train
