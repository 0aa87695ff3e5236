#include "bench/train/models/architecture.h"

#include <algorithm>
#include <cmath>
#include <span>

#include "base/error.h"
#include "base/random.h"

namespace skewbench::train {

Architecture::Architecture(Shape input, const Norm& norm, int64_t groups, bool frozen_statistics)
    : norm_(&norm), groups_(groups), frozen_statistics_(frozen_statistics) {
  REQUIRE(input.h > 0 && input.w > 0 && input.c > 0, "a model for images of {} x {} x {}: sizes must be positive",
          input.h, input.w, input.c);
  REQUIRE(!frozen_statistics || norm.can_freeze, "running statistics cannot be frozen with --norm {}", norm.name);
  shapes_.push_back(input);
}

int Architecture::add_tensor(const std::string& name, TensorKind kind, int64_t rows, int64_t columns, Initial initial,
                             Multipliers multipliers) {
  initial_.push_back(initial);
  return layout_.add(name, kind, rows, columns, multipliers.lr, multipliers.decay);
}

int Architecture::add_node(const std::string& name, LayerKind kind, LayerFactory factory, int input, int residual,
                           const Shape& output) {
  shapes_.push_back(output);
  nodes_.push_back({name, std::move(kind), factory, input, residual, activations() - 1});
  return activations() - 1;
}

int Architecture::add_norm(const std::string& name, int input, const NormOptions& options, LayerFactory factory,
                           NormLayer::Statistics statistics) {
  const Shape from = shape(input);
  NormLayer layer{statistics, from.c, groups_, options.relu};
  if (options.affine) {
    layer.scale = add_tensor(name + ".scale", TensorKind::norm_scale, from.c, 1, {Initial::constant, 1}, {});
    layer.shift = add_tensor(name + ".shift", TensorKind::norm_shift, from.c, 1, {Initial::constant, 0}, {});
  }
  couples_samples_ |= statistics != NormLayer::per_sample && !frozen_statistics_;
  couples_evaluated_samples_ |= statistics == NormLayer::per_batch;
  return add_node(name, layer, factory, input, options.residual, from);
}

int Architecture::conv_norm(const std::string& name, int input, ConvOptions options, int residual) {
  const bool has_relu = options.relu, is_plain = !has_norm();
  options.bias = is_plain;
  options.relu = is_plain && has_relu && residual < 0;
  const int at = conv(name + ".conv", input, options);
  if (!is_plain) return norm(name + ".norm", at, {.relu = has_relu, .residual = residual});
  return residual < 0 ? at : relu(name + ".join", at, residual);
}

int64_t Architecture::activation_size() const {
  int64_t size = 0;
  for (const Shape& shape : shapes_) size += shape.size();
  return size;
}

const LayerNode* Architecture::batch_norm_of_one_pixel(bool is_evaluation) const {
  for (const LayerNode& node : nodes_) {
    const auto* norm = std::get_if<NormLayer>(&node.kind);
    if (!norm || shape(node.input).pixels() > 1) continue;
    const bool uses_batch =
        is_evaluation ? norm->statistics == NormLayer::per_batch : norm->statistics != NormLayer::per_sample;
    if (uses_batch && !frozen_statistics_) return &node;
  }
  return nullptr;
}

void Architecture::finish() {
  for (LayerNode& node : nodes_)
    if (auto* norm = std::get_if<NormLayer>(&node.kind); norm && norm->has_running_statistics()) {
      norm->mean = add_tensor(node.name + ".running_mean", TensorKind::running_statistic, norm->c, 1,
                              {Initial::constant, 0}, {});
      norm->variance = add_tensor(node.name + ".running_variance", TensorKind::running_statistic, norm->c, 1,
                                  {Initial::constant, 1}, {});
    }
}

Architecture::Cut Architecture::cut(int64_t max_layers) const {
  auto layers = static_cast<int>(std::min(max_layers, std::ssize(nodes_)));
  const auto prevents = [&](const LayerNode& node) {  // layer i writes activation i + 1
    return node.output <= layers ? node.loss_weight > 0
                                 : node.input < layers || (node.residual >= 0 && node.residual < layers);
  };
  while (layers > 1 && std::ranges::any_of(nodes_, prevents)) --layers;
  const auto count = static_cast<std::size_t>(layers);
  Cut cut{layers, 0, layout_.statistics_begin(),
          flops_per_sample(&conv2d::Problem::flops_forward, count) / flops_per_sample()};
  for (const Tensor& tensor : layout_.tensors()) {
    const auto owns_tensor = [&](const LayerNode& node) { return tensor.name.starts_with(node.name + "."); };
    if (std::none_of(nodes_.begin(), nodes_.begin() + layers, owns_tensor)) continue;
    if (tensor.kind == TensorKind::running_statistic)
      cut.statistics = tensor.offset + tensor.length;
    else
      cut.parameters = tensor.offset + tensor.length;
  }
  return cut;
}

double Architecture::flops_per_sample(double (conv2d::Problem::*conv_flops)(int64_t n) const,
                                      std::size_t layers) const {
  double flops = 0;
  for (const LayerNode& node : std::span(nodes_).first(layers)) {
    double forward = 0;
    if (const auto* conv = std::get_if<ConvLayer>(&node.kind)) forward = (conv->problem.*conv_flops)(1);
    if (const auto* linear = std::get_if<LinearLayer>(&node.kind)) forward = linear->problem.flops_forward(1);
    flops += (node.input == 0 ? 2 : 3) * forward;
  }
  return flops;
}

void Architecture::start_from_fan_in(bool with_biases) {
  for (std::size_t t = 0; t < initial_.size(); ++t) {
    const Tensor& tensor = layout_.tensors()[t];
    if (tensor.kind == TensorKind::weight)
      initial_[t] = {Initial::uniform, 1 / std::sqrt(static_cast<double>(tensor.columns))};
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
