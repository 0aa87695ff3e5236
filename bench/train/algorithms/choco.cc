// CHOCO-SGD, gossip of compressed differences.
// Every worker i keeps an estimate of its model that all its neighbours know, hat_i, and s_i = sum_j w_ij hat_j:
//   h_i = sgd_step(x_i)
//   x_i = h_i + step (s_i - hat_i)          order=gossip_first: with the estimates of the previous step
//   q_i = C(x_i - hat_i) to the neighbours;  hat_i += q_i;  s_i += sum_j w_ij q_j
// order=compress_first: q_i = C(h_i - hat_i) and the estimates come first, x_i from them.
// With every=H, only every H-th step gossips, and the others end with x_i = h_i.
//
// Koloskova, Stich, Jaggi, "Decentralized stochastic optimization and gossip algorithms with compressed communication",
// ICML 2019, has compress_first (as recalled, not checked); both programs of epfml/ChocoSGD gossip first.
// Estimates start at zero in its deep-learning program, at the initial model in its convex one.
// Without a codec and with compress_first it is D-PSGD with (1 - step) I + step W.
#include "bench/train/algorithms/algorithm.h"
#include "comm/compressed/compressed.h"

namespace skewbench::train {

template <class T>
struct Choco : Algorithm {
  explicit Choco(Context<T>& c) : ctx(c) {
    for (int i = 0; i < ctx.workers(); ++i) own.rows.push_back({{i}, {1.0}});
    if (ctx.parameters().word("hats") == "initial")
      ctx.for_each_worker([&](int i) {
        ctx.copy(ctx.initial(), hat(i), ctx.exchanged());
        ctx.copy(ctx.initial(), sum(i), ctx.exchanged());
      });
  }
  Context<T>& ctx;
  LocalStep<T> local{ctx};
  compressed::Compressed<T> messages{ctx.exchange(), ctx.hyper().codec, /*has_feedback=*/false,
                                     ctx.layout(),   ctx.exchanged(),   ctx.hyper().seed};
  Vectors<T> hat = ctx.vectors("hat"), sum = ctx.vectors("sum_of_hats"),
             difference = ctx.vectors("difference", Keep::scratch);
  topology::MixingMatrix weights = ctx.exchange().topology().mixing(0), own;
  const int64_t every = ctx.parameters().count("every");

  int64_t steps_since_average() const override { return ctx.steps_into_round(every); }

  void gossip() {
    const double step = ctx.parameters().number("step");
    ctx.for_each_worker(
        [&](int i) { ctx.combine_with_mixed_statistics({{1, ctx.x(i)}, {step, sum(i)}, {-step, hat(i)}}, ctx.x(i)); });
  }

  void send_differences() {
    ctx.for_each_worker(
        [&](int i) { ctx.combine_with_mixed_statistics({{1, ctx.x(i)}, {-1, hat(i)}}, difference(i)); });
    messages.run(/*phase=*/0, difference);
    messages.add({{weights, sum}, {own, hat}});
  }

  void step() override {
    const bool gossip_first = ctx.parameters().word("order") == "gossip_first";
    ctx.for_each_worker_in_parallel([&](int i) { local.take(i, ctx.x(i)); });
    if (steps_since_average() > 0) return;
    if (gossip_first) gossip();
    send_differences();
    if (!gossip_first) gossip();
  }
};

const Registered<Choco> choco{
    {.name = "choco",
     .description = "local SGD step, then gossip of compressed differences (Koloskova et al. 2019)",
     .paper = "https://arxiv.org/abs/1902.00340",
     .aliases = {{"CHOCO-SGD", "choco --codec sign", "or another codec"}},
     .runs_on = one_graph,
     .default_topology = "ring",
     .parameters = {{"step", "0.5", "(0, 1]",
                     "gossip step size, smaller for lossier codecs (published: 0.04 for top_k, 0.45 for sign)"},
                    {"order", "gossip_first", "gossip_first | compress_first",
                     "order of the authors' code, or of the paper (as recalled)"},
                    {"hats", "zero", "zero | initial", "initial value of the estimates"},
                    gossip_period()},
     .ends_round = is_multiple_of_every,
     .codecs = Codecs::differences}};

}  // namespace skewbench::train
