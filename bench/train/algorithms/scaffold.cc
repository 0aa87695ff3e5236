// SCAFFOLD: control variates cancel the drift of the local steps.
// A round of local_rounds.h starts from the common model z:
//   x_i = x_i - lr (g_i - c_i + c)                   in every local step
//   c_i = c_i - c + (z - x_i) / sum lr               after the round; equal to sum lr g_i / sum lr
//   c = sum_j p_j c_j,  z = x_i = sum_j p_j x_j      two all-reduces
// If only some workers participate, they send the changes of their c_i, so that c remains the mean over all workers.
// Karimireddy et al., ICML 2020, option II with a global learning rate of 1.
// The paper has plain SGD, for which these two forms are the same:
//   corrects=gradient   the optimiser gets g_i - c_i + c, and c_i is the mean gradient.
//                       The optimum is a fixed point with any momentum.
//   corrects=step       x_i = sgd_step(x_i) - lr (c - c_i), and c_i is the optimiser's mean direction. This follows
//                       NIID-Bench, which however does not weight c by shard size and also corrects running statistics.
#include "bench/train/algorithms/local_rounds.h"

namespace skewbench::train {

template <class T>
struct Scaffold : LocalRounds<T> {
  using LocalRounds<T>::LocalRounds, LocalRounds<T>::ctx;
  const bool corrects_step = ctx.parameters().word("corrects") == "step";
  Vectors<T> control = ctx.vectors("control"), moved = ctx.vectors("uncorrected_steps");  // c_i, and sum lr g_i
  T* const mean_control = ctx.shared_vector("mean_control");
  const int lr_sums = ctx.state().declare_worker("rate_sum", ScalarType::f64, 1, Location::host);
  double& lr_sum(int i) { return ctx.state().template worker<double>(lr_sums, i)[0]; }
  const T* const start = corrects_step ? this->remember_start() : nullptr;

  void local_step(int i, const sgd::Options& optimizer) override {
    T *x = ctx.x(i), *g = ctx.gradient();
    const double lr = optimizer.lr;
    if (!corrects_step) {
      ctx.combine_parameters({{lr, g}, {lr, x, Context<T>::Times::decay}, {1, moved(i)}}, moved(i));
      ctx.combine_parameters({{1, g}, {-1, control(i)}, {1, mean_control}}, g);
    }
    LocalRounds<T>::local_step(i, optimizer);
    // c_i includes the tensor's multiplier.
    if (corrects_step) ctx.combine_parameters({{lr, control(i)}, {-lr, mean_control}, {1, x}}, x);
    lr_sum(i) += lr;
  }

  const T* end_round() override {
    this->for_each_member([&](int i) { update_control(i); });
    if (this->is_partial)
      ctx.combine_parameters({{1, mean_control}, {this->total_member_weight(), this->mean(moved)}}, mean_control);
    else
      ctx.copy(this->mean(control), mean_control, ctx.exchanged());
    this->for_each_member([&](int i) { ctx.zero(moved(i), ctx.layout().size()); });
    return this->mean(ctx.x);
  }

  /// If only some workers participate, it leaves the change of c_i in moved(i).
  void update_control(int i) {
    const double sum = std::exchange(lr_sum(i), 0.0);
    T* const before = ctx.gradient();
    if (this->is_partial) ctx.copy(control(i), before);
    if (corrects_step)
      ctx.combine_parameters({{1, start}, {-1, ctx.x(i)}, {sum, control(i)}, {-sum, mean_control}}, moved(i));
    if (sum > 1e-30)
      ctx.combine_parameters({{1 / sum, moved(i)}}, control(i));  // a round at a learning rate of 0 keeps c_i
    if (this->is_partial) ctx.combine_parameters({{1, control(i)}, {-1, before}}, moved(i));
  }
};

const Registered<Scaffold> scaffold{
    {.name = "scaffold",
     .description = "fedavg with control variates that cancel the drift of local steps (Karimireddy et al. 2020)",
     .paper = "https://arxiv.org/abs/1910.06378",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = round_parameters("50", {{"corrects", "gradient", "gradient | step",
                                            "correct before the optimiser, or after it like NIID-Bench"}}),
     .tolerates_absence = true,
     .has_own_weights = true,
     .uses_all_reduce = true,
     .ends_round = ends_local_round}};

}  // namespace skewbench::train
