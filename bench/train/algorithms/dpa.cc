// DPA, Decentralized Primal Averaging. y_i trains with quasi-global momentum,
// and the model x_i is a moving average of it:
//   v_i = sum_j w_ij (y_j - lr (beta u_j + g_j))       g_j is the gradient at b y_j + (1 - b) x_j
//   u_i = (1 - beta2) u_i + beta2 (y_i - v_i) / lr     skipped at a learning rate of 0
//   y_i = v_i
//   x_i = sum_j w_ij ((1 - a) x_j + a y_j)             a second round of messages
// NeurIPS 2026; Diyako754/DPA models/dpa.py. The defaults are those of test.sh there for Fashion-MNIST at alpha 0.1,
// which also uses --momentum 0.95 --epochs 100 --lr-schedule ramp:25. Running statistics skip the moving average.
// At small learning rates W needs eigenvalues above -1 / (1 + 2 beta beta2 / (2 - beta2)).
// The warning assumes the worst case, beta = 1.
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

template <class T>
struct Dpa : Algorithm {
  explicit Dpa(Context<T>& c) : ctx(c) {
    ctx.for_each_worker([&](int i) { ctx.copy(ctx.initial(), y(i)); });
  }
  Context<T>& ctx;
  const double beta2 = ctx.parameters().number("beta2");
  GossipAverage<T> gossip{ctx};
  Vectors<T> y = ctx.vectors("iterate"), momentum = ctx.vectors("momentum");
  Vectors<T> sent = ctx.vectors("sent", Keep::scratch), averaged = ctx.vectors("averaged", Keep::scratch);

  void step() override {
    const double a = scheduled("a"), b = scheduled("b");
    gossip.average([&](int i) { move_iterate(i, b); }, {{sent, averaged}});
    gossip.average([&](int i) { follow_iterate(i, a); }, {{sent, ctx.x}});
  }

  /// Returns a or b at the end of this step. It moves geometrically from NAME_start to NAME_end in NAME_epochs,
  /// rounded to whole steps.
  double scheduled(const std::string& name) const {
    const auto parameter = [&](const char* suffix) { return ctx.parameters().number(name + suffix); };
    const double done = static_cast<double>(ctx.step() + 1),
                 steps = std::round(ctx.samples().steps_in(parameter("_epochs")));
    return parameter("_start") * std::pow(parameter("_end") / parameter("_start"), done / std::max(done, steps));
  }

  void move_iterate(int i, double b) {
    ctx.combine_with_all_statistics({{b, y(i)}, {1 - b, ctx.x(i)}}, sent(i));
    ctx.train_with_decay(i, sent(i), ctx.gradient());
    ctx.descend(y(i), ctx.gradient(), sent(i), {momentum(i), /*is_stored=*/false});
  }

  void follow_iterate(int i, double a) {
    ctx.combine_parameters({{1, y(i)}, {-1, averaged(i)}}, y(i));  // rounded once
    if (ctx.lr() > 0)
      ctx.combine_parameters({{1 - beta2, momentum(i)}, {beta2, y(i), Context<T>::Times::inverse_lr}}, momentum(i));
    ctx.copy(averaged(i), y(i));
    // Keeps the running statistics of the first round's message.
    ctx.combine_parameters({{1 - a, ctx.x(i)}, {a, y(i)}}, sent(i));
  }
};

const Registered<Dpa> dpa{
    {.name = "dpa",
     .description = "Decentralized Primal Averaging: the model is a gossiped moving average of the iterates (Ghaderyan "
                    "and Werner 2026)",
     .paper = "https://arxiv.org/abs/2611.16871",
     .runs_on = one_graph,  // on a changing graph, each of the two rounds might see only every second graph
     .default_topology = "ring",
     .parameters = {{"beta2", "0.85", "[0, 1]", "weight of the latest step in the momentum; beta1 is --momentum"},
                    {"a_start", "0.005", "(0, 1]", "initial weight of the iterate in the moving average"},
                    {"a_end", "0.0001", "(0, 1]", "its final weight"},
                    {"a_epochs", "100", "[0, 1e9]", "epochs from a_start to a_end; the authors use the whole run"},
                    {"b_start", "0.3", "(0, 1]",
                     "initial weight of the iterate in the point where the gradient is taken"},
                    {"b_end", "0.1", "(0, 1]", "its final weight"},
                    {"b_epochs", "15", "[0, 1e9]",
                     "epochs from b_start to b_end; the authors use 15 or 30 % of the run"}},
     .rejects = {{"optimizer", kOwnMomentum}, {"momentum-kind", kOwnMomentum}},
     .eigenvalues_above =
         [](const Parameters& parameters) {
           return (parameters.number("beta2") - 2) / (parameters.number("beta2") + 2);
         },
     .codecs = Codecs::low_precision}};

}  // namespace skewbench::train
