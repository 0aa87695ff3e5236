// Deep gradient compression: sends the largest coordinates of the accumulated updates, with momentum correction.
// form=quagmire, all tensors alike:
//   h_i = sgd_step(x_i),  v_i = v_i + h_i - x_i                  only sent coordinates move x_i
//   S_i = the max(1, floor(share n)) largest |v_i| of each tensor of n
//   x_i = x_i + sum_j v_j on S_j,  v_i = m_i = 0 on S_i          m_i: the step's momentum, unless masking=off
// form=official:
//   v_i = v_i + d_i                                d_i: direction of the step by the gradient without weight decay
//   S_i = the ceil(share n) largest |v_i| of each weight tensor, and all of biases and norms, whose m_i is not masked
//   x_i = x_i - lr (e_i + 1/n sum_j v_j on S_j)    e_i: weight decay, with its own momentum unless AdamW
//   v_i = m_i = 0 on S_i
// top=model, which is ours, takes S_i from all parameters at once. With masking=off, it withstands label skew.
//
// Lin et al., ICLR 2018. quagmire follows Hsieh et al. (ICML 2020; kevinhsieh/non_iid_dml,
// src/server/tablet-server.cpp), with tensors instead of table slices. It sums the updates, so n workers move n times
// as far as all_reduce_sgd. official follows synxlin/deep-gradient-compression (dgc/compression.py, dgc/optim/sgd.py),
// with exact top-k instead of a sampled threshold. Neither clips gradients in its runs; --clip-norm C/sqrt(n) is the
// paper's local clipping to C. A coordinate costs 8 bytes here and 12 there, or 6 with --fp16 values.
// Warm-up shares: quagmire 0.25, 0.0625, 0.015625, 0.004; official share^(1/6) .. share^(5/6).
#include <array>
#include <cmath>
#include <optional>

#include "bench/train/algorithms/algorithm.h"
#include "bench/train/algorithms/sparse_updates.h"

namespace skewbench::train {

template <class T>
struct Dgc : Algorithm {
  explicit Dgc(Context<T>& c) : ctx(c) {
    if (is_official) decay_momentum.emplace(ctx.vectors("decay_momentum"));
  }
  Context<T>& ctx;
  const bool is_official = ctx.parameters().word("form") == "official";
  // Weight of a worker's step in quagmire.
  const double share = ctx.parameters().word("updates") == "mean" ? 1.0 / ctx.workers() : 1;
  LocalStep<T> local{ctx};
  SparseUpdates<T> updates{ctx};
  Vectors<T> half = ctx.vectors("half_step", Keep::scratch), unsent = ctx.vectors("unsent");
  std::optional<Vectors<T>> decay_momentum;

  void step() override {
    const std::vector<SparsePart> parts = current_parts();
    ctx.for_each_worker_in_parallel([&](int i) {
      if (is_official)
        accumulate_direction(i);
      else
        accumulate_step(i);
    });
    ctx.for_each_worker([&](int i) {
      updates.take_largest(i, parts, unsent(i));
      if (ctx.parameters().word("masking") == "on" && local.momentum(i)) updates.clear_taken(i, local.momentum(i));
    });
    updates.exchange();
    T* const sum = ctx.gradient();  // the same for all workers
    ctx.zero(sum, ctx.exchanged());
    updates.add(ctx.first(), /*with_own=*/true, [&](int64_t) { return parts; }, sum);
    ctx.for_each_worker([&](int i) {
      ctx.combine_with_mixed_statistics({{1, ctx.x(i)}, {is_official ? -ctx.lr() / ctx.workers() : 1, sum}}, ctx.x(i));
    });
  }

  std::string closing_warning() override { return updates.short_run_warning(share); }

  void accumulate_step(int i) {
    local.take(i, half(i));
    updates.accumulate(share, ctx.x(i), half(i), unsent(i));
    ctx.copy_unexchanged(half(i), ctx.x(i));
  }

  void accumulate_direction(int i) {
    sgd::Options direction = ctx.optimizer(), decay = direction;
    direction.lr = -1;
    direction.weight_decay = 0;
    direction.frozen_statistics = true;
    T *x = ctx.x(i), *v = unsent(i), *gradient = ctx.gradient();
    ctx.train(i, x, gradient);
    ctx.optimizer_step(direction, v, gradient, v, {local.momentum(i)}, {local.second_moment(i)});
    ctx.zero(gradient, ctx.layout().statistics_begin());  // keeps the batch statistics
    ctx.optimizer_step(decay, x, gradient, x, {decay.decoupled_decay ? nullptr : (*decay_momentum)(i)});
  }

  double density() const {
    const double last = ctx.parameters().number("share"), length = ctx.parameters().number("stage");
    const double stage = length > 0 ? std::floor(ctx.epoch() / length) : 5;
    if (is_official) return stage < 5 ? std::pow(last, (stage + 1) / 6) : last;
    return stage < 4 ? std::max(last, std::array{0.25, 0.0625, 0.015625, 0.004}[static_cast<std::size_t>(stage)])
                     : last;
  }

  std::vector<SparsePart> current_parts() const {
    std::vector<SparsePart> parts;
    const bool has_one_top = ctx.parameters().word("top") == "model";
    if (has_one_top) {
      const auto k = static_cast<int64_t>(density() * static_cast<double>(ctx.layout().parameters()));
      parts.push_back({0, updates.sparse_end(), std::max<int64_t>(1, k)});
    }
    for (const Tensor& tensor : ctx.layout().tensors()) {
      if (tensor.offset >= ctx.exchanged()) break;
      const bool is_mixed_statistic = tensor.offset >= updates.sparse_end();
      if (has_one_top && !is_mixed_statistic) continue;
      const double wanted = density() * static_cast<double>(tensor.length);
      const bool is_whole = is_mixed_statistic || (is_official && tensor.kind != TensorKind::weight);
      const int64_t k = is_whole ? tensor.length
                                 : std::max<int64_t>(1, static_cast<int64_t>(is_official ? std::ceil(wanted) : wanted));
      parts.push_back({tensor.offset, tensor.length, k, is_whole});
    }
    return parts;
  }
};

const Registered<Dgc> dgc{
    {.name = "dgc",
     .description = "sends the largest coordinates of accumulated updates, with momentum correction (Lin et al. 2018)",
     .paper = "https://arxiv.org/abs/1712.01887",
     .runs_on = complete_graph,
     .default_topology = "complete",
     .parameters = {{"form", "quagmire", "quagmire | official",
                     "follow the skew study of Hsieh et al. 2020, or the authors' code"},
                    {"share", "0.001", "(0, 1]", "fraction of the coordinates to send"},
                    {"stage", "1", "[0, inf)", "epochs per warm-up stage; published: 1 (official), 2 to 16 (quagmire)"},
                    {"masking", "on", "on | off", "reset the momentum of the sent coordinates"},
                    {"updates", "published", "published | mean",
                     "quagmire only: sum the updates (n times all_reduce_sgd's step), or average them"},
                    {"top", "tensor", "tensor | model",
                     "choose the largest coordinates of each tensor (published), or of the whole model"}},
     .rejects = {{"running-stats=mixed", "its messages hold gradients only", "form=official"},
                 {"running-stats=sparse", "its messages hold gradients only", "form=official"}},
     .has_own_weights = true,
     .sparsifies_statistics = true,
     .tunable = {"share",
                 {"0.1", "0.04", "0.02", "0.01", "0.004", "0.002", "0.001"},
                 {{"stage", "0"}, {"masking", "off"}, {"updates", "mean"}, {"top", "model"}}}}};

}  // namespace skewbench::train
