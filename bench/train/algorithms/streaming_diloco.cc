// Streaming DiLoCo: DiLoCo by fragments of the model, each of which is sent while the workers compute.
// With H = `every` and P fragments, fragment p = 0 .. P - 1 is due after the steps (p + 1) H / P + k H:
//   a_p = mean_i x_ip                                     `delay` steps before, in the background
//   d = z_p - a_p,  m_p = outer_momentum m_p + d          when due; the workers wait if a_p has not arrived
//   z_p = z_p - outer_rate (d + outer_momentum m_p)
//   x_ip = (1 - alpha) z_p + alpha x_ip
// alpha = 0 discards what the fragment has learnt during the delay.
// With --last-round average, all fragments are due after the run's last step, without delay and with alpha = 0.
// Once a run has met the target of --stop-at, they all are when the next one is.
// With one fragment, no delay and alpha = 0 it is bit-identical to diloco.
//
// Douillard et al., "Streaming DiLoCo with overlapping communication", 2025, as in pytorch/torchft,
// whose default is alpha = 0. The paper has 0.5, from memory. Their fragments are groups of layers;
// ours are consecutive ranges with equally many parameters, so any model has them.
// Mixed running statistics are sent with the last fragment, and take a_p in place of z_p.
#include "bench/train/algorithms/algorithm.h"
#include "comm/all_reduce/all_reduce.h"

namespace skewbench::train {

namespace {

bool rounds_make_models_equal(const Parameters& parameters) {
  return parameters.count("fragments") == 1 && parameters.number("alpha") == 0;
}

}  // namespace

template <class T>
struct StreamingDiLoCo : Algorithm {
  explicit StreamingDiLoCo(Context<T>& c) : ctx(c) {
    const std::string& name = ctx.parameters().canonical_name();
    REQUIRE(parts <= ctx.layout().parameters(), "{} needs {} parameters, but the model has {}", name, parts,
            ctx.layout().parameters());
    REQUIRE(every % parts == 0, "{}: every={} must be a multiple of fragments={}", name, every, parts);
    REQUIRE(delay < gap, "{}: delay={} must be below every / fragments = {}, the steps between two fragments", name,
            delay, gap);
    ctx.copy(ctx.initial(), outer);
    std::optional<all_reduce::Method> method;
    if (ctx.hyper().reduces_by_library) method = all_reduce::Method{all_reduce::Method::library};
    for (int64_t p = 0; p < parts; ++p)
      reductions.emplace_back(ctx.exchange().transport(), ctx.exchange().placement(), ctx.meter(),
                              fragment_begin(p + 1) - fragment_begin(p), method);
  }
  Context<T>& ctx;
  const int64_t every = ctx.parameters().count("every"), parts = ctx.parameters().count("fragments"),
                gap = every / parts;
  const int64_t delay = ctx.parameters().count("delay");
  const double outer_lr = ctx.parameters().number("outer_rate"), beta = ctx.parameters().number("outer_momentum");
  const double alpha = ctx.parameters().number("alpha");
  LocalStep<T> local{ctx};
  T *const outer = ctx.shared_vector("outer_model"), *const momentum = ctx.shared_vector("outer_momentum");
  T* const mean = ctx.shared_vector("travelling_mean");
  std::deque<all_reduce::AllReduce<T>> reductions;  // [fragment]
  const bool equalises = rounds_make_models_equal(ctx.parameters());
  bool awaits_average = false;

  int64_t all_reduce_length(int64_t model_length) const override { return model_length / parts; }
  void set_awaits_average(bool awaits) override { awaits_average = awaits; }
  bool are_all_fragments_due() const {
    return ctx.ends_last_round() || (awaits_average && !equalises && ctx.steps_into_round(gap) == 0);
  }
  int64_t steps_since_average() const override {
    if (are_all_fragments_due()) return 0;
    const int64_t done = ctx.step() + 1;
    if (ctx.hyper().averages_last_round && !equalises) return done;
    return parts == 1 || done < gap ? done % gap : 0;  // with several fragments, no step is a better end than another
  }

  std::string closing_warning() override {
    const int64_t averaged = (ctx.step() + 1) / gap;
    if (are_all_fragments_due() || averaged == 0 || averaged >= parts)
      return "";  // the driver warns of a run without any average
    return fmt::format("the run ends when only {} of {} fragments have been averaged", averaged, parts);
  }

  void step() override {
    ctx.for_each_worker_in_parallel([&](int i) { local.take(i, ctx.x(i)); });
    if (are_all_fragments_due()) return average_all_fragments();
    const int64_t done = ctx.step() + 1, fragment = ctx.step() / gap % parts;
    if ((done + delay) % gap == 0) send(fragment);
    if (done % gap == 0) merge(fragment, alpha);
  }

  void average_all_fragments() {
    ctx.clock().await_collective();  // a fragment may be under way
    for (int64_t p = 0; p < parts; ++p) {
      send(p);
      merge(p, /*kept=*/0);
    }
  }

  void send(int64_t p) {
    const int64_t begin = fragment_begin(p);
    const std::vector<double> weights(static_cast<std::size_t>(ctx.workers()), 1.0 / ctx.workers());
    const auto source = [&](int i) { return ctx.x(i) + begin; };
    const T* result = reductions[static_cast<std::size_t>(p)].combine(weights, source, exchange::WaitMode::later);
    ctx.copy(result, mean + begin, fragment_begin(p + 1) - begin);
  }

  void merge(int64_t p, double kept) {
    const int64_t begin = fragment_begin(p), end = fragment_begin(p + 1),
                  statistics = std::min(end, ctx.layout().statistics_begin());
    ctx.clock().await_collective();
    ctx.copy(mean + statistics, outer + statistics, end - statistics);
    T* const d = mean;
    ctx.combine_range({{1, outer}, {-1, mean}}, d, begin, statistics);
    ctx.combine_range({{1, d}, {beta, momentum}}, momentum, begin, statistics);
    ctx.combine_range({{-outer_lr, d}, {-outer_lr * beta, momentum}, {1, outer}}, outer, begin, statistics);
    ctx.for_each_worker([&](int i) {
      if (kept == 0)
        ctx.copy(outer + begin, ctx.x(i) + begin, end - begin);
      else
        ctx.combine_range({{1 - kept, outer}, {kept, ctx.x(i)}}, ctx.x(i), begin, end);
    });
  }

  /// Returns where a fragment begins in the flat vector, or for p = P where the last one ends.
  int64_t fragment_begin(int64_t p) const {
    if (p == parts) return ctx.exchanged();
    int64_t before = p * ctx.layout().parameters() / parts;
    auto tensor = ctx.layout().tensors().begin();
    for (; before >= tensor->length; ++tensor) before -= tensor->length;
    return tensor->offset + before;
  }
};

const Registered<StreamingDiLoCo> streaming_diloco{
    {.name = "streaming_diloco",
     .description = "diloco by fragments of the model, sent while the workers compute (Douillard et al. 2025)",
     .paper = "https://arxiv.org/abs/2501.18512",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = {{"every", "100", "1 ..", "steps between two averages of the same fragment"},
                    {"fragments", "4", "1 ..", "parts of the model, synchronised in turn; must divide every"},
                    {"delay", "1", "0 ..", "steps that overlap a fragment's all-reduce; below every / fragments"},
                    {"alpha", "0", "[0, 1)",
                     "fraction of a worker's own fragment that it keeps when the outer one arrives"},
                    {"outer_rate", "0.7", "(0, 10]", "learning rate of the outer step"},
                    {"outer_momentum", "0.9", "[0, 1)", "Nesterov momentum of the outer step"}},
     .has_own_weights = true,
     .uses_all_reduce = true,
     .ends_round = [](const Parameters& parameters, int64_t steps) {
       return rounds_make_models_equal(parameters) && is_multiple_of_every(parameters, steps);
     }}};

}  // namespace skewbench::train
