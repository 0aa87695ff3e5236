// SkewScout: a controller that tunes the parameter theta of the algorithm `over` by the accuracy that models lose on
// other shards. Before every `travel`-th step, each model is sent to the next worker in a ring, and
//   L = 1/n sum_i (accuracy of x_i - accuracy of x_(i-1), both on the same training samples of worker i)
//   J(theta) = loss_weight max(0, L - bound) + bytes_weight C / M     C: bytes per worker and step since the last probe
//   theta = an adjacent value in the list, if its expected J is lower   M: bytes of sending a whole model to all others
//
// Hsieh et al., ICML 2020; their public code has no controller. Model travelling, the estimate and the goal are from
// the paper. J, its weights and bound, the lists and hill climbing are recalled from it. The interval, the sample count
// and the expected J are ours. Probes come before a step, because fedavg's models are equal after a step that averages.
#include <cmath>

#include "bench/train/algorithms/algorithm.h"
#include "kernels/base/random.h"

namespace skewbench::train {

/// Measures the accuracy loss on other shards: each model moves one place along a ring and is
/// compared with the receiver's.
template <class T>
class TravellingModels {
 public:
  /// Requires a complete graph.
  explicit TravellingModels(Context<T>& ctx)
      : ctx_(ctx), channel_(ctx.exchange().open({.name = "traveller",
                                                 .addressing = exchange::Addressing::per_edge,
                                                 .element_bytes = sizeof(T),
                                                 .bound = ctx.layout().size(),
                                                 .fixed_length = false})),
        sent_(ctx.state().declare_worker("sent_before_travelling", ScalarType::i64, 1, Location::host)) {}

  struct Probe {
    double loss = 0;  ///< L above, as a fraction
    double sent = 0;  ///< mean bytes per worker since the last probe, excluding the probes' own payload
  };
  /// Collective; needs at least two workers. Draws `samples` samples per worker without affecting the training batches.
  /// Equal models lose exactly 0. Tasks without classes use the mean loss instead of the accuracy.
  Probe travel(int64_t samples) {
    const auto sent = [&](int i) { return ctx_.meter().ledger.sent_by(i).payload; };
    const auto before = [&](int i) -> int64_t& { return ctx_.state().template worker<int64_t>(sent_, i)[0]; };
    const int n = ctx_.workers();
    std::vector<Probe> probes;
    ctx_.for_each_worker([&](int i) {
      probes.push_back({0, static_cast<double>(sent(i) - before(i))});
      for (int to = 0; to < n; ++to)
        if (to != i) ctx_.exchange().post(channel_, i, to, {ctx_.x(i), to == (i + 1) % n ? ctx_.layout().size() : 0});
    });
    ctx_.exchange().run(ctx_.exchange().rounds(), {channel_});
    ctx_.for_each_worker([&](int i) {
      const Batch& batch = draw_probe_batch(i, samples);
      const T* visitor = ctx_.exchange().received(channel_, (i + n - 1) % n, i).template as<T>();
      probes[static_cast<std::size_t>(i - ctx_.first())].loss =
          accuracy(i, ctx_.x(i), batch) - accuracy(i, visitor, batch);
    });
    Probe mean;
    for (const Probe& of_worker : ctx_.all_gather(probes)) {
      mean.loss += of_worker.loss / n;
      mean.sent += of_worker.sent / n;
    }
    ctx_.for_each_worker([&](int i) { before(i) = sent(i); });
    return mean;
  }

 private:
  const Batch& draw_probe_batch(int worker, int64_t count) {
    Random random(ctx_.hyper().seed, static_cast<uint32_t>(worker), static_cast<uint32_t>(ctx_.step()),
                  Purpose::travelling);
    std::vector<int64_t> numbers(static_cast<std::size_t>(count));
    for (int64_t& number : numbers)
      number = static_cast<int64_t>(random.below(static_cast<uint64_t>(ctx_.feed().shard_size(worker))));
    return ctx_.feed().batch_of(worker, numbers);
  }

  double accuracy(int worker, const T* model, const Batch& batch) {
    const Evaluation result = ctx_.evaluate(worker, model, batch);
    if (result.loss_weight == 0) return 0;  // no target counts, so all models are equally good
    return ctx_.task().has_classes() ? result.accuracy() : -result.loss();
  }

  Context<T>& ctx_;
  int channel_, sent_;
};

template <class T>
struct SkewScout : Algorithm {
  explicit SkewScout(Context<T>& c) : ctx(c) {
    theta = std::ranges::find(tunable.values, ctx.parameters().word(tunable.parameter)) - tunable.values.begin();
    std::ranges::fill(seen, kNever);
    ctx.record("theta", tunable.parameter + " of " + over.name, [this](int) { return number(tunable.parameter); });
    ctx.record("accuracy_loss", "accuracy lost on other workers' samples (fraction)", [this](int) { return loss; });
  }
  Context<T>& ctx;
  const AlgorithmEntry& over = find_algorithm(ctx.parameters().word("over")).entry;
  const TunableParameter& tunable = over.tunable;
  const std::unique_ptr<Algorithm> algorithm = make_algorithm(over, ctx);
  TravellingModels<T> models{ctx};
  int64_t& theta = ctx.template shared_record<int64_t>("theta")[0];  // index into the list
  double& loss = ctx.template shared_record<double>("accuracy_loss")[0];
  // The last J of each value.
  const std::span<double> seen = ctx.template shared_record<double>("objective", std::ssize(tunable.values));
  static constexpr double kNever = -1;

  int64_t steps_since_average() const override { return algorithm->steps_since_average(); }

  void step() override {
    const int64_t period = ctx.parameters().count("travel");
    if ((ctx.step() + 1) % period == 0 && ctx.workers() > 1) {
      const auto [lost, sent] = models.travel(ctx.parameters().count("probe"));
      const double whole_models =
          static_cast<double>(period * (ctx.workers() - 1) * ctx.exchanged() * int64_t{sizeof(T)});
      loss = lost;
      seen[place(theta)] =
          number("loss_weight") * std::max(0.0, loss - number("bound")) + number("bytes_weight") * sent / whole_models;
      theta = chosen();
    }
    ctx.set_parameter(tunable.parameter, tunable.values[place(theta)]);
    algorithm->step();
  }

  /// Returns the last J seen. An untried value gets 0 in the helpful direction (looser while L <= bound),
  /// else one model more than now.
  double expected(int64_t to) const {
    const bool helps = (to > theta) == (loss <= number("bound"));
    return seen[place(to)] != kNever ? seen[place(to)] : helps ? 0 : seen[place(theta)] + number("bytes_weight");
  }

  int64_t chosen() const {
    const std::string& controller = ctx.parameters().word("controller");
    const int64_t tighter = std::max<int64_t>(theta - 1, 0),
                  looser = std::min<int64_t>(theta + 1, std::ssize(seen) - 1);
    Random random(ctx.hyper().seed, 0, static_cast<uint32_t>(ctx.step()), Purpose::control);
    const bool takes_looser = controller == "climb" ? expected(looser) < expected(tighter) : random.uniform() < 0.5;
    const int64_t to = controller == "none" ? theta : takes_looser ? looser : tighter;
    const double worse = expected(to) - expected(theta),
                 travels = static_cast<double>(ctx.step() + 1) / number("travel");
    const double temperature = controller == "anneal" ? number("bytes_weight") / travels : 0;
    return worse < 0 || random.uniform() < std::exp(-worse / temperature) ? to : theta;
  }

  static std::size_t place(int64_t at) { return static_cast<std::size_t>(at); }
  double number(const std::string& name) const { return ctx.parameters().number(name); }
};

const Registered<SkewScout> skewscout{
    {.name = "skewscout",
     .sentence =
         "tunes another algorithm's communication by the accuracy that models lose on other shards (Hsieh et al. 2020)",
     .paper = "https://arxiv.org/abs/1910.00189",
     .runs_on = complete_graph,
     .own_topology = "complete",
     .parameters = {{"over", "gaia", "",
                     "the algorithm to tune; its parameters may follow, including the initial theta"},
                    {"travel", "20", "1 ..", "steps between probes, in which each model visits the next worker"},
                    {"probe", "100", "1 ..", "training samples per worker on which the two models are compared"},
                    {"bound", "0.05", "[0, inf)", "tolerated accuracy loss, as a fraction"},
                    {"loss_weight", "50", "[0, inf)", "weight of the accuracy loss above the bound"},
                    {"bytes_weight", "1", "[0, inf)", "weight of the bytes sent, measured in whole models"},
                    {"controller", "climb", "climb | stochastic | anneal | none",
                     "search for theta: hill climbing, stochastic hill climbing, simulated annealing, or none"}},
     .has_own_weights = true}};

}  // namespace skewbench::train
