// D-PSGD: each worker takes a local SGD step, then averages its model with its neighbours (adapt, then combine).
//   h_i = sgd_step(x_i)            local, with the worker's own momentum, or none
//   x_i = sum_j w_ij h_j           over i and its in-neighbours
// With every=H, only every H-th step averages, and the others end with x_i = h_i (Koloskova et al., ICML 2020).
// With group=G, h_j is first replaced by the mean of its G consecutive workers, and w links these groups.
//
// Lian et al., "Can decentralized algorithms outperform centralized algorithms?", NeurIPS 2017; in the order of
// epfml/relaysgd algorithms.py gossip ("DP-SGD") and epfml/quasi-global-momentum decentralized_sgd.py ("DSGDm-N").
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct DPsgd : Algorithm {
  explicit DPsgd(Context<T>& c) : ctx(c) {}
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  GossipAverage<T> gossip{ctx, Encodes::model_differences};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch);
  const int64_t every = ctx.parameters().count("every");

  int64_t steps_since_average() const override { return ctx.steps_into_round(every); }

  void step() override {
    if (steps_since_average() > 0) {
      ctx.for_each_worker_in_parallel([&](int i) {
        local.take(i, half(i));
        ctx.copy(half(i), ctx.x(i));
      });
      return;
    }
    // The local step is a callback so that computation overlaps communication.
    // average() first calls it for the workers that send to other ranks, starts their messages,
    // and calls it for the remaining workers while the messages are in flight.
    gossip.average([&](int i) { local.take(i, half(i)); }, {{half, ctx.x}});
  }
};

const Registered<DPsgd> d_psgd{{.name = "d_psgd",
                                .description = "local SGD step, then gossip averaging of the models (Lian et al. 2017)",
                                .paper = "https://arxiv.org/abs/1705.09056",
                                .aliases = {{"DSGD", "d_psgd --momentum 0"},
                                            {"DSGDm", "d_psgd --momentum-kind heavy_ball"},
                                            {"DSGDm-N", "d_psgd"}},
                                .runs_on = any_graph,
                                .default_topology = "ring",
                                .parameters = {gossip_period(), gossip_group()},
                                .before_mixing = "half_step",
                                .tolerates_message_loss = true,
                                .tolerates_absence = true,
                                .ends_round = is_multiple_of_every,
                                .codecs = Codecs::rounded_differences}};

}  // namespace skewbench::train
