// RelaySGD with local steps and compressed messages. The combination is our own.
// A round has `every` local steps, which lead from s_i to h_i. Then, with x0 the initial model:
//   v_i = s_i + outer_rate (h_i - s_i) - x0
//   m_ij = v_i + sum over the neighbours k != j of hat_ki        with the estimates of the last round
//   q_ij = C(m_ij - hat_ij) to neighbour j;  hat_ij += q_ij      both ends of an edge keep its estimate
//   x_i = s_i = x0 + (v_i + sum_j hat_ji) / n
//
// Without a codec, and with every=1 and outer_rate=1, it is RelaySGD (Vogels et al. 2021, arXiv 2110.04175).
// comm/relaysum/encoded_relaysum.h implements the messages and their estimates.
#include "bench/train/algorithms/algorithm.h"
#include "comm/relaysum/encoded_relaysum.h"

namespace skewbench::train {

template <class T>
struct LocalRelaySgd : Algorithm {
  explicit LocalRelaySgd(Context<T>& c) : ctx(c) {
    ctx.for_each_worker([&](int i) { ctx.copy(ctx.initial(), start(i)); });
  }
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  relaysum::EncodedRelaySum<T> relay{ctx.exchange(), ctx.hyper().codec, ctx.layout(), ctx.exchanged(),
                                     ctx.hyper().seed};
  Vectors<T> start = ctx.vectors("start"), own = ctx.vectors("own", Keep::scratch);
  const int64_t every = ctx.parameters().count("every");

  int64_t steps_since_average() const override { return ctx.steps_into_round(every); }

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { local.take(i, ctx.x(i)); });
    if (steps_since_average() > 0) return;
    const double outer_lr = ctx.parameters().number("outer_rate");
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{outer_lr, ctx.x(i)}, {1 - outer_lr, start(i)}, {-1, ctx.initial()}}, own(i));
    });
    relay.add_relayed(own);
    ctx.for_each_worker([&](int i) {
      ctx.combine_parameters({{1, ctx.initial()}, {1.0 / ctx.workers(), own(i)}}, ctx.x(i));
      ctx.copy(ctx.x(i), start(i));
    });
  }
};

const Registered<LocalRelaySgd> local_relaysgd{
    {.name = "local_relaysgd",
     .description = "RelaySGD with local steps and compressed differences (our own combination)",
     .runs_on = one_tree,
     .default_topology = "binary_tree",
     .parameters = {{"every", "1", "1 ..", "steps between two rounds of messages"},
                    {"outer_rate", "1", "(0, 10]", "factor for the change of a round; it makes up for the delays"}},
     .rejects = {{"running-stats=mixed", "it relays only the parameters"}},
     .has_own_weights = true,
     .ends_round = is_multiple_of_every,
     .codecs = Codecs::differences}};

}  // namespace skewbench::train
