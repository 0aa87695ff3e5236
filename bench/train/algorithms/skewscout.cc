// SkewScout tunes theta, the parameter that sets how much the algorithm `over` sends. In a probe, each model y_i
// travels to the next worker, and the accuracy that it loses there measures the skew:
//   L = 1/n sum_i (accuracy of y_i - accuracy of y_(i-1), both on the same training samples of worker i)
// y_i is x_i. Over dgc, whose models are equal, it also has the worker's unsent updates.
//
// controller=proportional sends the fraction C of the bytes of all_reduce_sgd, and promises no accuracy:
//   C = spend sqrt(lr / base lr) (floor + gain L)      L starts at 1, and a warm-up counts as the base lr
//   dgc: share = C / n     fedavg: every = 1 / C     gaia: the threshold is steered until the bytes are C
// The first probe is in step travel / 10. The gaps then double, up to `travel`.
//
// controller=climb probes in every `travel`-th step, and walks along the algorithm's list of values:
//   J(theta) = loss_weight max(0, L - bound) + bytes_weight B / M    B: bytes per worker and step since the last probe
//   theta = an adjacent value, if its expected J is lower            M: bytes of sending a whole model to all others
//
// Hsieh et al., ICML 2020; their public code has no controller. Model travelling and L are from the paper. J and hill
// climbing are recalled from it. THE PROPORTIONAL CONTROLLER IS OURS, as are dgc's traveller and the expected J.
// Its constants were tuned on a small MLP. Probes come before a step, because fedavg's models are equal after one.
#include <algorithm>
#include <cmath>

#include "base/random.h"
#include "bench/train/algorithms/algorithm.h"

namespace skewbench::train {

/// Measures the accuracy loss on other shards: each model moves one place along a ring and is
/// compared with the receiver's.
template <class T>
class TravellingModels {
 public:
  /// Requires a complete graph. `with_unsent` adds the vectors "unsent" to the models.
  TravellingModels(Context<T>& ctx, bool with_unsent)
      : ctx_(ctx), channel_(ctx.exchange().open({.name = "traveller",
                                                 .addressing = exchange::Addressing::per_edge,
                                                 .element_bytes = sizeof(T),
                                                 .bound = ctx.layout().size(),
                                                 .fixed_length = false})),
        with_unsent_(with_unsent) {}

  /// Collective; needs at least two workers. Returns L as a fraction, without affecting the training batches.
  /// Equal models lose exactly 0. Tasks without classes use the mean loss instead of the accuracy.
  double travel() {
    const int n = ctx_.workers();
    ctx_.for_each_worker([&](int i) {
      ctx_.copy(ctx_.x(i), own_(i));
      if (with_unsent_) ctx_.combine_parameters({{1, own_(i)}, {1, Vectors<T>(ctx_.state(), "unsent")(i)}}, own_(i));
      for (int to = 0; to < n; ++to)
        if (to != i) ctx_.exchange().post(channel_, i, to, {own_(i), to == (i + 1) % n ? ctx_.layout().size() : 0});
    });
    ctx_.exchange().run(ctx_.exchange().rounds(), {channel_});
    std::vector<double> losses;
    ctx_.for_each_worker([&](int i) {
      const Batch& batch = draw_probe_batch(i, ctx_.parameters().count("probe"));
      const T* received_model = ctx_.exchange().received(channel_, (i + n - 1) % n, i).template as<T>();
      losses.push_back(accuracy(i, own_(i), batch) - accuracy(i, received_model, batch));
    });
    double mean = 0;
    for (const double value : ctx_.all_gather(losses)) mean += value / n;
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
  int channel_;
  bool with_unsent_;
  Vectors<T> own_ = ctx_.vectors("own_traveller", Keep::scratch);
};

/// The base of both controllers. A subclass sets theta before each step.
template <class T>
class SkewScoutController {
 public:
  SkewScoutController(Context<T>& c, const AlgorithmEntry& tuned) : ctx(c), over(tuned) {
    ctx.record("theta", over.tunable.parameter + " of " + over.name, [this](int) { return theta; });
    ctx.record("accuracy_loss", "accuracy lost on other workers' samples (fraction)", [this](int) { return loss; });
    theta = number(over.tunable.parameter);
  }
  virtual ~SkewScoutController() = default;

  /// Collective. Chooses theta, and takes a step of the tuned algorithm with it.
  void step(Algorithm& algorithm) {
    if (ctx.workers() > 1) choose_theta();
    ctx.set_parameter(over.tunable.parameter, fmt::format("{}", theta));
    ctx.for_each_worker([&](int i) { bytes(i) -= ctx.meter().ledger.sent_by(i).payload; });
    algorithm.step();
    ctx.for_each_worker([&](int i) { bytes(i) += ctx.meter().ledger.sent_by(i).payload; });
  }

 protected:
  virtual void choose_theta() = 0;

  /// Collective. Returns what the tuned algorithm has sent since the last call, in models per worker.
  double take_models_sent() {
    std::vector<int64_t> local;
    ctx.for_each_worker([&](int i) { local.push_back(std::exchange(bytes(i), 0)); });
    int64_t total = 0;
    for (const int64_t value : ctx.all_gather(local)) total += value;
    return static_cast<double>(total) / static_cast<double>(ctx.workers() * ctx.exchanged() * int64_t{sizeof(T)});
  }

  double number(const std::string& name) const { return ctx.parameters().number(name); }

  Context<T>& ctx;
  const AlgorithmEntry& over;
  const int64_t travel = ctx.parameters().count("travel");
  TravellingModels<T> models{ctx, /*with_unsent=*/over.name == "dgc"};
  double& theta = ctx.template shared_record<double>("theta")[0];
  double& loss = ctx.template shared_record<double>("accuracy_loss")[0];

 private:
  int64_t& bytes(int worker) { return ctx.state().template worker<int64_t>(bytes_, worker)[0]; }
  const int bytes_ = ctx.state().declare_worker("bytes_of_tuned", ScalarType::i64, 1, Location::host);
};

template <class T>
class ProportionalController : public SkewScoutController<T> {
  using Base = SkewScoutController<T>;
  using Base::ctx, Base::over, Base::travel, Base::models, Base::theta, Base::loss, Base::number;

 public:
  ProportionalController(Context<T>& c, const AlgorithmEntry& tuned) : Base(c, tuned) {
    loss = 1;
    next_probe_ = std::max<int64_t>(1, travel / 10);
  }

 private:
  void choose_theta() override {
    max_lr_factor_ = std::max(max_lr_factor_, ctx.lr_factor());
    if (over.name == "dgc")
      theta = budget(/*floor=*/0.02, /*gain=*/0.2) / ctx.workers();
    else if (over.name == "fedavg")
      theta = period_for(budget(/*floor=*/0.15, /*gain=*/0.6));
    else
      steer_threshold(budget(/*floor=*/0.15, /*gain=*/0.6));

    const int64_t done = ctx.step() + 1;
    const bool is_within_round = over.name == "fedavg" && done % static_cast<int64_t>(theta) != 0;
    if (done < next_probe_ || is_within_round) return;
    const double lost = models.travel();
    loss = lost > 0 ? std::min(lost, 1.0) : 0;
    next_probe_ += std::min(next_probe_, travel);
  }

  /// Returns C.
  double budget(double floor, double gain) const {
    const double rate = ctx.lr_factor() >= max_lr_factor_ ? 1 : ctx.lr_factor();
    return std::clamp(number("spend") * std::sqrt(rate) * (floor + gain * loss), 1e-9, 1.0);
  }

  /// Returns the period nearest to 1 / C among divisors of 1,000, so that a run of round length ends with an average.
  static double period_for(double budget) {
    constexpr double kPeriods[] = {2, 4, 5, 8, 10, 20, 25, 40, 50, 100, 125, 200, 250};
    return std::ranges::min(kPeriods, {}, [&](double period) { return std::abs(std::log(period * budget)); });
  }

  void steer_threshold(double budget) {
    constexpr int64_t kSteps = 10;  // between two corrections
    if (ctx.step() == 0 || ctx.step() % kSteps != 0) return;
    const double all_reduce_models = kSteps * 2.0 * (ctx.workers() - 1) / ctx.workers();
    const double excess = this->take_models_sent() / (budget * all_reduce_models);
    theta = std::clamp(theta * std::sqrt(std::clamp(excess, 0.5, 2.0)), 1e-3, 5.0);
  }

  int64_t& next_probe_ = ctx.template shared_record<int64_t>("next_probe")[0];
  double& max_lr_factor_ = ctx.template shared_record<double>("highest_rate")[0];  // so far, as a factor
};

template <class T>
class HillClimbing : public SkewScoutController<T> {
  using Base = SkewScoutController<T>;
  using Base::ctx, Base::over, Base::travel, Base::models, Base::theta, Base::loss, Base::number;

 public:
  HillClimbing(Context<T>& c, const AlgorithmEntry& tuned) : Base(c, tuned) {
    for (const std::string& value : over.tunable.values) values_.push_back(parse_number(value, "theta"));
    std::ranges::fill(objectives_, kUntried);
  }

 private:
  void choose_theta() override {
    if ((ctx.step() + 1) % travel != 0) return;
    loss = models.travel();
    const double sent = this->take_models_sent() / static_cast<double>(travel * (ctx.workers() - 1));
    if (ctx.parameters().word("controller") == "none") return;
    const auto now = static_cast<std::size_t>(std::ranges::find(values_, theta) - values_.begin());
    objectives_[now] = number("loss_weight") * std::max(0.0, loss - number("bound")) + number("bytes_weight") * sent;
    const std::size_t tighter = now > 0 ? now - 1 : now;
    const std::size_t looser = std::min(now + 1, values_.size() - 1);
    const std::size_t next = expected(now, looser) < expected(now, tighter) ? looser : tighter;
    if (expected(now, next) < objectives_[now]) theta = values_[next];
  }

  /// Returns the last J of a value. An untried one gets 0 in the helpful direction, and else one model more than now.
  double expected(std::size_t now, std::size_t to) const {
    if (objectives_[to] != kUntried) return objectives_[to];
    const bool helps = (to > now) == (loss <= number("bound"));
    return helps ? 0 : objectives_[now] + number("bytes_weight");
  }

  static constexpr double kUntried = -1;
  std::vector<double> values_;
  const std::span<double> objectives_ =
      ctx.template shared_record<double>("objective", std::ssize(over.tunable.values));
};

template <class T>
struct SkewScout : Algorithm {
  explicit SkewScout(Context<T>& c) : ctx(c) {
    REQUIRE(over.name != "dgc" || ctx.parameters().word("form") != "official",
            "skewscout sends a model with its unsent updates, which form=official does not keep; omit it");
    if (is_proportional)
      controller = std::make_unique<ProportionalController<T>>(ctx, over);
    else
      controller = std::make_unique<HillClimbing<T>>(ctx, over);
  }
  Context<T>& ctx;
  const bool is_proportional = ctx.parameters().word("controller") == "proportional";
  const AlgorithmEntry& over = find_algorithm(ctx.parameters().word("over")).entry;
  const std::unique_ptr<Algorithm> algorithm = make_algorithm(over, ctx);
  std::unique_ptr<SkewScoutController<T>> controller;

  void step() override { controller->step(*algorithm); }
  int64_t steps_since_average() const override { return algorithm->steps_since_average(); }

  std::string note() const override {
    if (over.name == "dgc" && ctx.parameters().number("stage") > 0)
      return "in its four warm-up stages, dgc may send far more than the recorded theta; omit stage to avoid that";
    std::vector<std::string> unused = {"spend"};
    if (is_proportional) unused = {"bound", "loss_weight", "bytes_weight", "share", "every"};
    for (const std::string& name : unused)
      if (ctx.parameters().canonical_name().contains(name + "="))
        return fmt::format("{} has no effect with controller={}", name, ctx.parameters().word("controller"));
    return "";
  }
};

const Registered<SkewScout> skewscout{
    {.name = "skewscout",
     .description = "tunes another algorithm's communication by the accuracy that models lose on other shards "
                    "(our design, after Hsieh et al. 2020)",
     .paper = "https://arxiv.org/abs/1910.00189",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = {{"over", "dgc", "", "the algorithm to tune; its parameters may follow"},
                    {"spend", "1", "(0, inf)", "factor on the bytes to send; raise it if accuracy is lost"},
                    {"controller", "proportional", "proportional | climb | none",
                     "bytes in proportion to the lost accuracy, hill climbing, or probes only"},
                    {"travel", "500", "1 ..", "steps between probes, in which each model visits the next worker"},
                    {"probe", "200", "1 ..", "training samples per worker on which the two models are compared"},
                    {"bound", "0.05", "[0, inf)", "climb: tolerated accuracy loss, as a fraction"},
                    {"loss_weight", "50", "[0, inf)", "climb: weight of the accuracy loss above the bound"},
                    {"bytes_weight", "1", "[0, inf)", "climb: weight of the bytes sent, measured in whole models"}},
     .has_own_weights = true,
     // The controller changes the length of the rounds.
     .ends_round = [](const Parameters& parameters, int64_t) {
       return !find_algorithm(parameters.word("over")).entry.ends_round;
     }}};

}  // namespace skewbench::train
