// The normalisation layers, and the table of the norms that `--norm` accepts.
#include <algorithm>

#include "base/names.h"
#include "bench/train/models/layers.h"
#include "kernels/batch_norm/batch_norm.h"
#include "kernels/batch_norm/batch_renorm.h"
#include "kernels/evo_norm/evo_norm.h"
#include "kernels/group_norm/group_norm.h"

namespace skewbench::train {
namespace {

using Statistics = NormLayer::Statistics;

template <class T>
struct GroupNorm : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const NormLayer& layer = std::get<NormLayer>(node.kind);
  const group_norm::Problem problem{.pixels = shape.pixels(),
                                    .c = shape.c,
                                    .groups = layer.groups,
                                    .affine = layer.scale >= 0,
                                    .relu = layer.relu,
                                    .add = node.residual >= 0};
  Buffer<T> mean{memory}, rstd{memory};

  void forward(const LayerCall<T>& a, const Pass&) override {
    run(group_norm::BasicForward<T>{problem, a.n, a.x, tensor(a.parameters, layer.scale),
                                    tensor(a.parameters, layer.shift), a.residual, a.y,
                                    mean.at_least(a.n * problem.groups), rstd.at_least(a.n * problem.groups)});
  }
  void backward(const LayerCall<T>& a) override {
    run(group_norm::BasicBackward<T>{problem, a.n, a.x, a.y, a.dy, tensor(a.parameters, layer.scale), mean.data(),
                                     rstd.data(), a.dx, a.dresidual, tensor(a.gradient, layer.scale),
                                     tensor(a.gradient, layer.shift)});
  }
  bool gradient_in_place() const override { return true; }
};

int append_group_norm(Architecture& net, const std::string& name, int input, const NormOptions& options) {
  const Shape shape = net.shape(input);
  group_norm::check({shape.pixels(), shape.c, net.groups()});
  REQUIRE(shape.size() > net.groups(),
          "{} has {} values per sample, so each of {} groups would be normalised to 0; use fewer groups", name,
          shape.size(), net.groups());
  return net.add_norm(name, input, options, kFactory<GroupNorm>, Statistics::per_sample);
}

evo_norm::Problem evo_norm_problem(const Shape& shape) {
  return {shape.pixels(), shape.c, evo_norm::default_groups(shape.c)};
}

template <class T>
struct EvoNorm : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const NormLayer& layer = std::get<NormLayer>(node.kind);
  const evo_norm::Problem problem = evo_norm_problem(shape);
  Buffer<T> mean{memory}, rstd{memory};

  void forward(const LayerCall<T>& a, const Pass&) override {
    run(evo_norm::BasicForward<T>{problem, a.n, a.x, tensor(a.parameters, layer.scale),
                                  tensor(a.parameters, layer.shift), a.y, mean.at_least(a.n * problem.groups),
                                  rstd.at_least(a.n * problem.groups)});
  }
  void backward(const LayerCall<T>& a) override {
    run(evo_norm::BasicBackward<T>{problem, a.n, a.x, a.dy, tensor(a.parameters, layer.scale), mean.data(), rstd.data(),
                                   a.dx, tensor(a.gradient, layer.scale), tensor(a.gradient, layer.shift)});
  }
  bool gradient_in_place() const override { return true; }
};

/// EvoNorm always has a scale and a shift, and replaces the ReLU.
/// Its kernels take no residual, so a separate layer adds it.
int append_evo_norm(Architecture& net, const std::string& name, int input, const NormOptions& options) {
  evo_norm::check(evo_norm_problem(net.shape(input)));
  const int output = net.add_norm(name, input, {.affine = true}, kFactory<EvoNorm>, Statistics::per_sample);
  return options.residual < 0 ? output : net.relu(name + ".join", output, options.residual);
}

template <class T>
struct BatchNorm : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const NormLayer& layer = std::get<NormLayer>(node.kind);
  const int64_t c = shape.c;
  const batch_norm::Problem problem{.c = c, .relu = layer.relu};
  const bool frozen = architecture.frozen_statistics(), is_affine = layer.scale >= 0;
  const bool renormalises = layer.statistics == Statistics::renormalised;
  Buffer<T> mean{memory, c}, variance{memory, c};  // batch statistics
  Buffer<T> r{memory, c}, d{memory, c}, renorm_scale{memory, c}, renorm_shift{memory, c};
  // The kernels always scale and shift. A non-affine layer passes constants and discards their gradients.
  Buffer<T> ones = make_ones(), zeros{memory, c}, discarded{memory, 2 * c};

  Buffer<T> make_ones() const {
    Buffer<T> buffer(memory, c);
    memory.upload(buffer.data(), std::vector<T>(static_cast<std::size_t>(c), 1).data(), c * int64_t{sizeof(T)});
    return buffer;
  }

  void forward(const LayerCall<T>& a, const Pass& pass) override {
    using Inference = batch_norm::BasicForwardInference<T>;
    const int64_t rows = a.n * shape.pixels();
    const T* const scale = is_affine ? tensor(a.parameters, layer.scale) : ones.data();
    const T* const shift = is_affine ? tensor(a.parameters, layer.shift) : zeros.data();
    const T *running_mean = tensor(a.parameters, layer.mean), *running_variance = tensor(a.parameters, layer.variance);
    if (frozen || (pass.is_evaluation && running_mean))
      return run(Inference{problem, rows, a.x, running_mean, running_variance, scale, shift, a.residual, a.y});
    run(batch_norm::BasicForwardTraining<T>{problem, rows, a.x, scale, shift, a.residual, a.y, mean.data(),
                                            variance.data()});
    if (!renormalises) return;
    // The corrected scale and shift depend on the batch statistics, so y is computed a second time.
    run(batch_norm::BasicRenormalise<T>{c, problem.eps, renorm_limits(architecture, pass.before), mean.data(),
                                        variance.data(), running_mean, running_variance, scale, shift, r.data(),
                                        d.data(), renorm_scale.data(), renorm_shift.data(),
                                        pass.uploaded ? &pass.uploaded->renorm_limits : nullptr});
    run(Inference{problem, rows, a.x, mean.data(), variance.data(), renorm_scale.data(), renorm_shift.data(),
                  a.residual, a.y});
  }

  void backward(const LayerCall<T>& a) override {
    const int64_t rows = a.n * shape.pixels();
    const T* const scale = renormalises ? renorm_scale.data()
                           : is_affine  ? tensor(a.parameters, layer.scale)
                                        : ones.data();
    const T* const used_mean = frozen ? tensor(a.parameters, layer.mean) : mean.data();
    const T* const used_variance = frozen ? tensor(a.parameters, layer.variance) : variance.data();
    T* const dscale = is_affine ? tensor(a.gradient, layer.scale) : discarded.data();
    T* const dshift = is_affine ? tensor(a.gradient, layer.shift) : discarded.data() + c;
    // The optimiser reads the batch statistics from the gradient vector and updates the running ones.
    const T unbiased = frozen || rows == 1 ? T(1) : static_cast<T>(problem.unbiased_factor(rows));
    run(batch_norm::BasicBackward<T>{problem, rows, a.x, a.y, a.dy, used_mean, used_variance, scale, a.dx, a.dresidual,
                                     dscale, dshift, frozen, tensor(a.gradient, layer.mean),
                                     tensor(a.gradient, layer.variance), unbiased});
    if (renormalises) run(batch_norm::BasicRenormaliseBackward<T>{c, r.data(), d.data(), dscale, dshift, dscale});
  }
  bool gradient_in_place() const override { return true; }
};

template <Statistics statistics>
int append_batch_norm(Architecture& net, const std::string& name, int input, const NormOptions& options) {
  return net.add_norm(name, input, options, kFactory<BatchNorm>, statistics);
}

/// Follows epfml/quasi-global-momentum. Its batch norms evaluate with batch statistics,
/// so accuracy depends on how the test samples are grouped into batches of 32.
int append_evo_norm_first(Architecture& net, const std::string& name, int input, const NormOptions& options) {
  const bool precedes_relu = options.relu && options.residual < 0;
  return precedes_relu ? append_evo_norm(net, name, input, options)
                       : append_batch_norm<Statistics::per_batch>(net, name, input, options);
}

constexpr Norm kNorms[] = {
    {"none", "no normalisation, except a model's published response norm", nullptr},
    {"batch", "batch norm; evaluation uses running statistics", append_batch_norm<Statistics::running>,
     /*can_freeze=*/true, /*has_running_statistics=*/true},
    {"group", "group norm with 2 groups per layer; group:G sets the number", append_group_norm},
    {"evo_norm", "EvoNorm-S0 in place of every norm and its ReLU", append_evo_norm},
    {"evo_norm_first",
     "as published: EvoNorm-S0 directly before a ReLU, elsewhere batch norm with the test batch's statistics",
     append_evo_norm_first, /*can_freeze=*/false},
    {"batch_renorm", "batch renormalisation; its limits widen from 31 to 62 % of the run",
     append_batch_norm<Statistics::renormalised>,
     /*can_freeze=*/false, /*has_running_statistics=*/true},
};

}  // namespace

std::span<const Norm> norm_table() { return kNorms; }

const Norm& find_norm(const std::string& name) {
  std::vector<std::string> known;
  for (const Norm& norm : kNorms) {
    if (norm.name == name) return norm;
    known.push_back(norm.name);
  }
  fail_unknown("norm", name, known);
}

// The schedule of kevinhsieh/non_iid_dml (5parts/brnlenet_train_val), scaled from its 64,000 steps to the run. It is
// plain batch norm for 20,000 steps. The limit of r then rises to 4 by step 40,000, and that of d to 6 by step 30,000.
batch_norm::RenormLimits renorm_limits(const Architecture& architecture, int64_t before) {
  const double length = architecture.run_samples;
  const double progress = length > 0 ? static_cast<double>(before) / length : 0;
  const auto ramp = [progress](double begin, double end) {
    return std::clamp((64000 * progress - begin) / (end - begin), 0.0, 1.0);
  };
  return {1 + 3 * ramp(20000, 40000), 6 * ramp(20000, 30000)};
}

}  // namespace skewbench::train
