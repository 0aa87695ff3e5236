// DiLoCo: an outer Nesterov step after each round of local_rounds.h, which starts from the common model z:
//   d = z - sum_j p_j x_j
//   m = outer_momentum m + d
//   z = x_i = z - outer_rate (d + outer_momentum m)
// Douillard et al., arXiv 2311.08105, algorithm 1. The defaults are those of exo-explore/gym; the paper's rounds
// have 500 steps. Both take the local steps with --optimizer adamw. The schedule does not apply to outer_rate.
// Mixed running statistics are only averaged, because an outer step could make a variance negative.
#include "bench/train/algorithms/local_rounds.h"

namespace skewbench::train {

template <class T>
struct DiLoCo : LocalRounds<T> {
  using LocalRounds<T>::LocalRounds, LocalRounds<T>::ctx;
  const double outer_lr = ctx.parameters().number("outer_rate"), beta = ctx.parameters().number("outer_momentum");
  const T* const start = this->remember_start();
  T* const momentum = ctx.shared_vector("outer_momentum");

  const T* end_round() override {
    T* const outer = ctx.gradient();  // the mean, then d, then the next model
    ctx.copy(this->mean_model(), outer, ctx.exchanged());
    ctx.combine_parameters({{1, start}, {-1, outer}}, outer);
    ctx.combine_parameters({{1, outer}, {beta, momentum}}, momentum);
    ctx.combine_parameters({{-outer_lr, outer}, {-outer_lr * beta, momentum}, {1, start}}, outer);
    return outer;
  }
};

const Registered<DiLoCo> diloco{
    {.name = "diloco",
     .description = "fedavg with an outer Nesterov step; published with --optimizer adamw (Douillard et al. 2023)",
     .paper = "https://arxiv.org/abs/2311.08105",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters =
         round_parameters("100", {{"outer_rate", "0.7", "(0, 10]", "learning rate of the outer step"},
                                  {"outer_momentum", "0.9", "[0, 1)", "Nesterov momentum of the outer step"}}),
     .tolerates_absence = true,
     .has_own_weights = true,
     .uses_all_reduce = true,
     .ends_round = ends_local_round,
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
