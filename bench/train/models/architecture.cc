#include "bench/train/models/architecture.h"

#include <algorithm>
#include <cmath>
#include <span>

#include "kernels/base/error.h"
#include "kernels/base/integers.h"
#include "kernels/base/names.h"
#include "kernels/base/random.h"

namespace skewbench::train {

Norm parse_norm(const std::string& name) {
  const std::vector<std::string> names = {"none", "batch", "group", "evo_norm", "evo_norm_first", "batch_renorm"};
  const auto found = std::ranges::find(names, name);
  if (found == names.end()) fail_unknown("norm", name, names);
  return static_cast<Norm>(found - names.begin());
}

Architecture::Architecture(Shape input, Norm norm, int64_t groups, bool frozen_statistics)
    : norm_(norm), groups_(groups), frozen_statistics_(frozen_statistics) {
  REQUIRE(input.h > 0 && input.w > 0 && input.c > 0, "a network for images of {} x {} x {}: sizes must be positive", input.h, input.w,
          input.c);
  REQUIRE(!frozen_statistics || (norm != Norm::evo_norm_first && norm != Norm::batch_renorm),
          "running statistics cannot be frozen: evo_norm_first keeps none, and batch_renorm needs them to move");
  shapes_.push_back(input);
}

int Architecture::add_tensor(const std::string& name, TensorKind kind, int64_t rows, int64_t columns, Initial initial,
                             Multipliers multipliers) {
  initial_.push_back(initial);
  return layout_.add(name, kind, rows, columns, multipliers.lr, multipliers.decay);
}

int Architecture::add_node(const std::string& name, LayerKind kind, int input, int residual, const Shape& output) {
  shapes_.push_back(output);
  nodes_.push_back({name, std::move(kind), input, residual, activations() - 1});
  return activations() - 1;
}

int Architecture::conv(const std::string& name, int input, const ConvOptions& options) {
  const Shape from = shape(input);
  const conv2d::Problem problem{.h = from.h,
                                .w = from.w,
                                .c = from.c,
                                .k = options.channels,
                                .r = options.size,
                                .s = options.size,
                                .stride = options.stride,
                                .pad = options.pad};
  const int weight = add_tensor(name + ".weight", TensorKind::weight, problem.k, problem.filter_size() / problem.k, options.initial,
                                options.weight_multipliers);
  const int bias =
      options.bias ? add_tensor(name + ".bias", TensorKind::bias, problem.k, 1, options.initial_bias, options.bias_multipliers) : -1;
  return add_node(name, ConvLayer{problem, options.relu, weight, bias}, input, -1, {problem.p(), problem.q(), problem.k});
}

int Architecture::linear(const std::string& name, int input, const LinearOptions& options) {
  const linear::Problem problem{.c = shape(input).size(), .k = options.outputs};
  const int weight = add_tensor(name + ".weight", TensorKind::weight, problem.k, problem.c, options.initial, options.weight_multipliers);
  const int bias = add_tensor(name + ".bias", TensorKind::bias, problem.k, 1, options.initial_bias, options.bias_multipliers);
  const int output = add_node(name, LinearLayer{problem, options.relu, weight, bias}, input, -1, {1, 1, problem.k});
  nodes_.back().loss_weight = options.loss_weight;
  return output;
}

int Architecture::norm(const std::string& name, int input, const NormOptions& options) {
  const Shape from = shape(input);
  const bool add = options.residual >= 0, is_evo = norm_ == Norm::evo_norm || (norm_ == Norm::evo_norm_first && options.relu && !add);
  // Batch norm's kernels always scale and shift: without `affine` the layer holds ones and zeros of its own.
  int scale = -1, shift = -1;
  if (options.affine || is_evo) {
    scale = add_tensor(name + ".scale", TensorKind::norm_scale, from.c, 1, {Initial::constant, 1}, {});
    shift = add_tensor(name + ".shift", TensorKind::norm_shift, from.c, 1, {Initial::constant, 0}, {});
  }
  if (norm_ == Norm::group) {
    const group_norm::Problem problem{
        .pixels = from.h * from.w, .c = from.c, .groups = groups_, .affine = options.affine, .relu = options.relu, .add = add};
    group_norm::check(problem);
    return add_node(name, GroupNormLayer{problem, scale, shift}, input, options.residual, from);
  }
  if (is_evo) {
    const evo_norm::Problem problem{.pixels = from.h * from.w, .c = from.c, .groups = evo_norm::default_groups(from.c)};
    evo_norm::check(problem);
    const int at = add_node(name, EvoNormLayer{problem, scale, shift}, input, -1, from);
    return add ? join(name + ".join", at, options.residual) : at;
  }
  const batch_norm::Problem problem{.c = from.c, .relu = options.relu};
  return add_node(name, BatchNormLayer{problem, from.h * from.w, scale, shift, -1, -1, norm_ == Norm::batch_renorm}, input,
                  options.residual, from);
}

int Architecture::conv_norm(const std::string& name, int input, ConvOptions options, int residual) {
  const bool relu = options.relu, is_plain = norm_ == Norm::none;
  options.bias = is_plain;
  options.relu = is_plain && relu && residual < 0;
  const int at = conv(name + ".conv", input, options);
  if (!is_plain) return norm(name + ".norm", at, {.relu = relu, .residual = residual});
  return residual < 0 ? at : join(name + ".join", at, residual);
}

int Architecture::pool(const std::string& name, int input, const PoolOptions& options) {
  const Shape from = shape(input);
  const pooling::Problem problem{.kind = options.kind,
                                 .h = from.h,
                                 .w = from.w,
                                 .c = from.c,
                                 .window = options.window,
                                 .stride = options.stride,
                                 .pad = options.pad,
                                 .ceil = options.ceil};
  const int64_t least = options.window - 2 * options.pad;
  REQUIRE(options.kind == pooling::Kind::global_average || std::min(from.h, from.w) >= least,
          "images of {}x{} are too small for this network: {} finds {}x{} pixels where it needs {}x{}", shapes_[0].h, shapes_[0].w, name,
          from.h, from.w, least, least);
  problem.validate();
  return add_node(name, PoolLayer{problem}, input, -1, {problem.p(), problem.q(), from.c});
}

int Architecture::response_norm(const std::string& name, int input, int64_t size, float alpha, float beta) {
  const Shape from = shape(input);
  const local_response_norm::Problem problem{.h = from.h, .w = from.w, .c = from.c, .size = size, .alpha = alpha, .beta = beta};
  return add_node(name, LrnLayer{problem}, input, -1, from);
}

int Architecture::relu(const std::string& name, int input) { return add_node(name, ReluLayer{}, input, -1, shape(input)); }

int Architecture::join(const std::string& name, int input, int residual) {
  return add_node(name, JoinLayer{}, input, residual, shape(input));
}

int Architecture::dropout(const std::string& name, int input, double probability) {
  const int64_t first = dropped_;
  dropped_ += round_up(shape(input).size(), 4);  // a layer begins with a whole block of random numbers
  return add_node(name, DropoutLayer{probability, first}, input, -1, shape(input));
}

int Architecture::concatenate(const std::string& name, int input, int other) {
  const Shape one = shape(input), two = shape(other);
  REQUIRE(one.h == two.h && one.w == two.w, "{}: {}x{} and {}x{} pixels do not lie side by side", name, one.h, one.w, two.h, two.w);
  return add_node(name, ConcatenationLayer{one.h * one.w, one.c, two.c}, input, other, {one.h, one.w, one.c + two.c});
}

bool Architecture::couples_samples() const {
  return !frozen_statistics_ &&
         std::ranges::any_of(nodes_, [](const LayerNode& node) { return std::holds_alternative<BatchNormLayer>(node.kind); });
}

int64_t Architecture::activation_size() const {
  int64_t size = 0;
  for (const Shape& shape : shapes_) size += shape.size();
  return size;
}

void Architecture::finish() {
  if (norm_ == Norm::evo_norm_first) return;
  for (LayerNode& node : nodes_)
    if (auto* norm = std::get_if<BatchNormLayer>(&node.kind)) {
      norm->mean = add_tensor(node.name + ".running_mean", TensorKind::running_statistic, norm->problem.c, 1, {Initial::constant, 0}, {});
      norm->variance =
          add_tensor(node.name + ".running_variance", TensorKind::running_statistic, norm->problem.c, 1, {Initial::constant, 1}, {});
    }
}

Architecture::Cut Architecture::cut(int64_t most_layers) const {
  auto layers = static_cast<int>(std::min(most_layers, std::ssize(nodes_)));
  const auto prevents = [&](const LayerNode& node) {  // layer i writes activation i + 1
    return node.output <= layers ? node.loss_weight > 0 : node.input < layers || (node.residual >= 0 && node.residual < layers);
  };
  while (layers > 1 && std::ranges::any_of(nodes_, prevents)) --layers;
  const auto count = static_cast<std::size_t>(layers);
  Cut cut{layers, 0, layout_.statistics_begin(), flops_per_sample(&conv2d::Problem::flops_forward, count) / flops_per_sample()};
  for (const Tensor& tensor : layout_.tensors())
    if (std::any_of(nodes_.begin(), nodes_.begin() + layers, [&](auto& node) { return tensor.name.starts_with(node.name + "."); }))
      (tensor.kind == TensorKind::running_statistic ? cut.statistics : cut.parameters) = tensor.offset + tensor.length;
  return cut;
}

double Architecture::flops_per_sample(double (conv2d::Problem::*of_convolution)(int64_t n) const, std::size_t layers) const {
  double flops = 0;
  for (const LayerNode& node : std::span(nodes_).first(layers)) {
    double forward = 0;
    if (const auto* conv = std::get_if<ConvLayer>(&node.kind)) forward = (conv->problem.*of_convolution)(1);
    if (const auto* linear = std::get_if<LinearLayer>(&node.kind)) forward = linear->problem.flops_forward(1);
    flops += (node.input == 0 ? 2 : 3) * forward;
  }
  return flops;
}

void Architecture::start_from_fan_in(bool with_biases) {
  for (std::size_t t = 0; t < initial_.size(); ++t) {
    const Tensor& tensor = layout_.tensors()[t];
    if (tensor.kind == TensorKind::weight) initial_[t] = {Initial::uniform, 1 / std::sqrt(static_cast<double>(tensor.columns))};
    if (tensor.kind == TensorKind::bias && with_biases) initial_[t] = initial_[t - 1];  // a bias follows its weight
  }
}

template <class T>
void Architecture::initial_parameters(uint64_t seed, T* parameters) const {
  std::fill(parameters, parameters + layout_.size(), T(0));
  for (std::size_t t = 0; t < initial_.size(); ++t) {
    const Tensor& tensor = layout_.tensors()[t];
    Random random(seed, 0, static_cast<uint32_t>(t), Purpose::initial_parameters);
    for (int64_t i = tensor.offset; i < tensor.offset + tensor.length; ++i) {
      const double value = initial_[t].kind == Initial::normal    ? initial_[t].value * random.normal()
                           : initial_[t].kind == Initial::uniform ? initial_[t].value * (2 * random.uniform() - 1)
                                                                  : initial_[t].value;
      parameters[i] = static_cast<T>(value);
    }
  }
}

template void Architecture::initial_parameters(uint64_t, float*) const;
template void Architecture::initial_parameters(uint64_t, double*) const;

}  // namespace skewbench::train
