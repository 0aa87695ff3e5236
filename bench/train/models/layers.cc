// All layers except norms. Each has a class that runs its operations and a method that appends it to an Architecture.
#include "bench/train/models/layers.h"

#include <algorithm>

#include "kernels/elementwise/elementwise.h"

namespace skewbench::train {

template <class T>
struct Conv : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const ConvLayer& layer = std::get<ConvLayer>(node.kind);
  conv2d::HostPlan plan{layer.problem, layer.bias >= 0, layer.relu};

  void parameters_changed() override { plan.parameters_changed(); }
  void forward(const LayerCall<T>& a, const Pass&) override {
    const T *filter = tensor(a.parameters, layer.weight), *bias = tensor(a.parameters, layer.bias);
    run(conv2d::BasicForward<T>{layer.problem, a.n, a.x, filter, bias, a.y, layer.relu, &plan});
  }
  void backward(const LayerCall<T>& a) override {
    T *dfilter = tensor(a.gradient, layer.weight), *dbias = tensor(a.gradient, layer.bias);
    if (layer.relu) run(elementwise::BasicReluBackward<T>{a.n * shape.size(), a.y, a.dy, a.dy});
    run(conv2d::BasicBackwardFilter<T>{layer.problem, a.n, a.x, a.dy, dfilter, dbias, &plan});
    if (a.dx)
      run(conv2d::BasicBackwardInput<T>{layer.problem, a.n, a.dy, tensor(a.parameters, layer.weight), a.dx, &plan,
                                        a.accumulate});
  }
  bool can_accumulate() const override { return memory.on_device(); }
};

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
  const int weight = add_tensor(name + ".weight", TensorKind::weight, problem.k, problem.filter_size() / problem.k,
                                options.initial, options.weight_multipliers);
  const int bias = options.bias ? add_tensor(name + ".bias", TensorKind::bias, problem.k, 1, options.initial_bias,
                                             options.bias_multipliers)
                                : -1;
  return add_node(name, ConvLayer{problem, options.relu, weight, bias}, kFactory<Conv>, input, -1,
                  {problem.p(), problem.q(), problem.k});
}

template <class T>
struct Linear : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const LinearLayer& layer = std::get<LinearLayer>(node.kind);

  void forward(const LayerCall<T>& a, const Pass&) override {
    const T *weights = tensor(a.parameters, layer.weight), *bias = tensor(a.parameters, layer.bias);
    run(linear::BasicForward<T>{layer.problem, a.n, a.x, weights, bias, a.y, layer.relu});
  }
  void backward(const LayerCall<T>& a) override {
    T *dweights = tensor(a.gradient, layer.weight), *dbias = tensor(a.gradient, layer.bias);
    if (layer.relu) run(elementwise::BasicReluBackward<T>{a.n * shape.size(), a.y, a.dy, a.dy});
    run(linear::BasicBackwardWeights<T>{layer.problem, a.n, a.x, a.dy, dweights, dbias});
    if (a.dx) run(linear::BasicBackwardInput<T>{layer.problem, a.n, a.dy, tensor(a.parameters, layer.weight), a.dx});
  }
};

int Architecture::linear(const std::string& name, int input, const LinearOptions& options) {
  const linear::Problem problem{.c = shape(input).size(), .k = options.outputs};
  const int weight = add_tensor(name + ".weight", TensorKind::weight, problem.k, problem.c, options.initial,
                                options.weight_multipliers);
  const int bias =
      add_tensor(name + ".bias", TensorKind::bias, problem.k, 1, options.initial_bias, options.bias_multipliers);
  const int output =
      add_node(name, LinearLayer{problem, options.relu, weight, bias}, kFactory<Linear>, input, -1, {1, 1, problem.k});
  nodes_.back().loss_weight = options.loss_weight;
  return output;
}

template <class T>
struct Pool : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const pooling::Problem& problem = std::get<PoolLayer>(node.kind).problem;
  Buffer<uint8_t> workspace{memory};

  void forward(const LayerCall<T>& a, const Pass&) override {
    run(pooling::BasicForward<T>{problem, a.n, a.x, a.y, workspace.at_least(problem.workspace_bytes(a.n))});
  }
  void backward(const LayerCall<T>& a) override {
    if (a.dx) run(pooling::BasicBackward<T>{problem, a.n, a.dy, workspace.data(), a.dx});
  }
};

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
          "images of {}x{} are too small for this model: {} gets {}x{} pixels but needs {}x{}; try --model mlp",
          shapes_[0].h, shapes_[0].w, name, from.h, from.w, least, least);
  problem.validate();
  return add_node(name, PoolLayer{problem}, kFactory<Pool>, input, -1, {problem.p(), problem.q(), from.c});
}

template <class T>
struct ResponseNorm : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const local_response_norm::Problem& problem = std::get<LrnLayer>(node.kind).problem;
  Buffer<T> scale{memory};

  void forward(const LayerCall<T>& a, const Pass&) override {
    run(local_response_norm::BasicForward<T>{problem, a.n, a.x, a.y, scale.at_least(a.n * shape.size())});
  }
  void backward(const LayerCall<T>& a) override {
    if (a.dx) run(local_response_norm::BasicBackward<T>{problem, a.n, a.x, a.y, scale.data(), a.dy, a.dx});
  }
};

int Architecture::response_norm(const std::string& name, int input, int64_t size, float alpha, float beta) {
  const Shape from = shape(input);
  const local_response_norm::Problem problem{
      .h = from.h, .w = from.w, .c = from.c, .size = size, .alpha = alpha, .beta = beta};
  return add_node(name, LrnLayer{problem}, kFactory<ResponseNorm>, input, -1, from);
}

template <class T>
struct Relu : Layer<T>, LayerContext {
  using LayerContext::LayerContext;

  void forward(const LayerCall<T>& a, const Pass&) override {
    if (a.residual) run(elementwise::BasicAdd<T>{a.n * shape.size(), a.x, a.residual, a.y});
    run(elementwise::BasicReluForward<T>{a.n * shape.size(), a.residual ? a.y : a.x, a.y});
  }
  void backward(const LayerCall<T>& a) override {
    run(elementwise::BasicReluBackward<T>{a.n * shape.size(), a.y, a.dy, a.dy});
    if (a.dresidual) copy(a.dresidual, a.dy, a.n * shape.size());
    if (a.dx && a.dx != a.dy) copy(a.dx, a.dy, a.n * shape.size());
  }
  bool gradient_in_place() const override { return true; }
};

int Architecture::relu(const std::string& name, int input, int residual) {
  return add_node(name, ReluLayer{}, kFactory<Relu>, input, residual, shape(input));
}

template <class T>
struct Dropout : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  const DropoutLayer& layer = std::get<DropoutLayer>(node.kind);
  Pass last_pass;

  elementwise::Mask mask() const {
    const auto worker = static_cast<uint32_t>(last_pass.worker), sample = static_cast<uint32_t>(last_pass.before);
    return {shape.size(), layer.probability,
            Draws(architecture.layer_seed, worker, sample, Purpose::dropout, layer.first)};
  }
  const uint32_t* uploaded_step() const { return last_pass.uploaded ? &last_pass.uploaded->dropout_step : nullptr; }
  void forward(const LayerCall<T>& a, const Pass& pass) override {
    last_pass = pass;
    if (pass.is_evaluation)
      copy(a.y, a.x, a.n * shape.size());
    else
      run(elementwise::BasicDropout<T>{mask(), a.n, a.x, a.y, uploaded_step()});
  }
  void backward(const LayerCall<T>& a) override {
    if (a.dx) run(elementwise::BasicDropout<T>{mask(), a.n, a.dy, a.dx, uploaded_step()});
  }
  bool gradient_in_place() const override { return true; }
};

int Architecture::dropout(const std::string& name, int input, double probability) {
  const int64_t first = dropped_;
  dropped_ += round_up(shape(input).size(), 4);  // each layer starts at a Philox block
  return add_node(name, DropoutLayer{probability, first}, kFactory<Dropout>, input, -1, shape(input));
}

template <class T>
struct Concatenation : Layer<T>, LayerContext {
  using LayerContext::LayerContext;
  using CopyChannels = elementwise::BasicCopyChannels<T>;
  const int64_t first = architecture.shape(node.input).c, second = shape.c - first;  // channels of the two inputs

  void forward(const LayerCall<T>& a, const Pass&) override {
    run(CopyChannels{a.n * shape.pixels(), first, a.x, first, a.y, shape.c});
    run(CopyChannels{a.n * shape.pixels(), second, a.residual, second, a.y + first, shape.c});
  }
  void backward(const LayerCall<T>& a) override {
    if (a.dx) run(CopyChannels{a.n * shape.pixels(), first, a.dy, shape.c, a.dx, first});
    if (a.dresidual) run(CopyChannels{a.n * shape.pixels(), second, a.dy + first, shape.c, a.dresidual, second});
  }
};

int Architecture::concatenate(const std::string& name, int input, int other) {
  const Shape one = shape(input), two = shape(other);
  REQUIRE(one.h == two.h && one.w == two.w, "{}: cannot concatenate {}x{} and {}x{} pixels", name, one.h, one.w, two.h,
          two.w);
  return add_node(name, ConcatenationLayer{}, kFactory<Concatenation>, input, other, {one.h, one.w, one.c + two.c});
}

}  // namespace skewbench::train
