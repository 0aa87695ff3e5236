// SGP, stochastic gradient push: push-sum, which needs no doubly stochastic weights and so runs on any directed graph.
//   y_i = w_i x_i + (sgd_step(x_i) - x_i)                       w_i = 1 at first
//   y_i <- sum_j p_ij y_j,  w_i <- sum_j p_ij w_j               `exchanges` times; p_ij = 1 / (1 + receivers of j)
//   x_i = y_i / w_i
// With every=H, only every H-th step has the second line, and t below counts those steps.
//
// Assran, Loizou, Ballas, Rabbat, "Stochastic gradient push for distributed deep learning", ICML 2019, algorithm 1;
// epfml/relaysgd algorithms.py push_sum, whose graph is exponential_one_peer: there w_i stays 1, and a lost message
// leaves a worker its own y_i. With e exchanges per step, exchange k of step t should use the graph of phase e t + k.
// The published runs (e = 2) used t (e + k), because of a misplaced bracket in 2 ** (i * (steps + j) % d).
// As a result, two steps of 16 workers do not average exactly.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct Sgp : Algorithm {
  explicit Sgp(Context<T>& c) : ctx(c) {
    ctx.for_each_worker([&](int i) { *w(i) = 1; });
  }
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  GossipAverage<T> push{ctx, topology::push_weights(ctx.exchange().topology())};
  Vectors<T> y = ctx.vectors("numerator", Keep::scratch);
  const int w_handle = ctx.state().declare_worker("push_weight", ScalarType::f64, 1, Location::host);
  const int64_t exchanges = ctx.parameters().count("exchanges"), every = ctx.parameters().count("every");
  const bool as_published = ctx.parameters().word("offsets") == "published";

  double* w(int i) { return ctx.state().template worker<double>(w_handle, i).data(); }

  int64_t steps_since_average() const override { return ctx.steps_into_round(every); }

  void step() override {
    if (steps_since_average() == 0)
      step_and_push();
    else
      ctx.for_each_worker_in_parallel([&](int i) {
        step_numerator(i);
        ctx.copy(y(i), ctx.x(i));
      });
    ctx.for_each_worker([&](int i) { ctx.combine_with_mixed_statistics({{1 / *w(i), ctx.x(i)}}, ctx.x(i)); });
  }

  void step_numerator(int i) {
    local.take(i, y(i));
    ctx.combine_with_mixed_statistics({{1, y(i)}, {*w(i) - 1, ctx.x(i)}}, y(i));
  }

  /// Leaves the averaged y_i in x_i.
  void step_and_push() {
    const int64_t t = ctx.step() / every;
    for (int64_t k = 0; k < exchanges; ++k) {
      const int64_t phase = as_published ? t * (exchanges + k) : t * exchanges + k;
      const auto prepare = [&](int i) {
        if (k == 0)
          step_numerator(i);
        else
          ctx.copy(ctx.x(i), y(i), ctx.exchanged());
      };
      push.average(prepare, {{y, ctx.x}}, phase, [&](int i) { return w(i); });
    }
  }
};

const Registered<Sgp> sgp{
    {.name = "sgp",
     .description = "local SGD step, then push-sum averaging on any directed graph (Assran et al. 2019)",
     .paper = "https://arxiv.org/abs/1811.10792",
     .aliases = {{"push-sum", "sgp:exchanges=1"}},
     .runs_on = one_lane,
     .default_topology = "exponential_one_peer",
     .parameters = {{"exchanges", "2", "1 | 2", "averaging rounds per step"},
                    {"offsets", "published", "intended | published",
                     "order of time-varying graphs with two exchanges: consecutive, or as in the published runs (a "
                     "misplaced bracket)"},
                    gossip_period()},
     .tolerates_message_loss = true,
     .has_own_weights = true,
     .ends_round = is_multiple_of_every,
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
