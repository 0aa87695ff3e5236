// What a network is, without any arithmetic: its layers, the shapes between them, the layout of its parameters, their
// initial values and the operations it costs. network.h executes it.
//
// A model (lenet.cc, resnet.cc, ...) calls the methods below in forward order. Each appends a layer and returns the
// index of its output: activations are numbered, 0 is the input, and a layer reads earlier ones.
#pragma once

#include <cstdint>
#include <string>
#include <variant>
#include <vector>

#include "kernels/base/layout.h"
#include "kernels/batch_norm/batch_norm.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/evo_norm/evo_norm.h"
#include "kernels/group_norm/group_norm.h"
#include "kernels/linear/linear.h"
#include "kernels/local_response_norm/local_response_norm.h"
#include "kernels/pooling/pooling.h"

namespace skewbench::train {

struct Shape {
  int64_t h = 0, w = 0, c = 0;  ///< one sample
  int64_t size() const { return h * w * c; }
};

/// How a tensor starts: normal with this standard deviation, uniform in +-value, or this value.
struct Initial {
  enum Kind { normal, uniform, constant } kind = constant;
  double value = 0;
};

/// The optimiser's multipliers of one tensor.
struct Multipliers {
  double lr = 1, decay = 1;
};

/// evo_norm: EvoNorm-S0 is every norm, and the activation behind it. evo_norm_first: as published, where a ReLU would follow at once
/// (the stem and a block's first norms); before a residual is added batch norm, which keeps no running statistics and evaluates with
/// those of the test batch.
enum class Norm { none, batch, group, evo_norm, evo_norm_first, batch_renorm };

/// The names above; anything else is refused with the nearest.
Norm parse_norm(const std::string& name);

// What a layer computes. Tensors are indices into the layout; -1: there is none.
struct ConvLayer {
  conv2d::Problem problem;
  bool relu;
  int weight, bias;
};
struct LinearLayer {
  linear::Problem problem;
  bool relu;
  int weight, bias;
};
struct GroupNormLayer {
  group_norm::Problem problem;
  int scale, shift;
};
struct EvoNormLayer {
  evo_norm::Problem problem;
  int scale, shift;
};
struct BatchNormLayer {
  batch_norm::Problem problem;  // its ReLU comes behind the residual, where one is added
  int64_t pixels;               // of one sample
  int scale, shift;
  int mean, variance;  // running statistics; -1: none are kept
  bool is_renormalised;
};
struct PoolLayer {
  pooling::Problem problem;
};
struct LrnLayer {
  local_response_norm::Problem problem;
};
struct ReluLayer {};
struct JoinLayer {};  // relu(input + residual)
struct DropoutLayer {
  double probability;
  int64_t first;  // of its elements among all that are drawn for a sample
};
struct ConcatenationLayer {  // the channels of input, then those of residual
  int64_t pixels, c, of_residual;
};

using LayerKind = std::variant<ConvLayer, LinearLayer, GroupNormLayer, EvoNormLayer, BatchNormLayer, PoolLayer, LrnLayer, ReluLayer,
                               JoinLayer, DropoutLayer, ConcatenationLayer>;

struct LayerNode {
  std::string name;
  LayerKind kind;
  int input, residual, output;  // activations; residual -1: none
  double loss_weight = 0;       // not 0: an auxiliary classifier's logits, whose loss counts so much in training
};

class Architecture {
 public:
  /// `groups`: of every group norm. With frozen_statistics batch norm trains with its running statistics too; norms that have none, or
  /// need them to move, are refused.
  Architecture(Shape input, Norm norm, int64_t groups, bool frozen_statistics);

  struct ConvOptions {
    int64_t channels, size, stride = 1, pad = 0;
    bool bias = true, relu = false;
    Initial initial = {}, initial_bias = {};
    Multipliers weight_multipliers = {}, bias_multipliers = {};
  };
  struct LinearOptions {
    int64_t outputs;
    bool relu = false;
    Initial initial = {}, initial_bias = {};
    Multipliers weight_multipliers = {}, bias_multipliers = {};
    double loss_weight = 0;  ///< of an auxiliary classifier, which trains the layers before it and answers nothing
  };
  struct NormOptions {
    bool affine = true;  ///< with a scale and a shift; EvoNorm always has them
    bool relu = false;
    int residual = -1;  ///< activation added after the norm, before the ReLU
  };
  struct PoolOptions {
    pooling::Kind kind;
    int64_t window = 1, stride = 1, pad = 0;
    bool ceil = false;
  };
  int conv(const std::string& name, int input, const ConvOptions& options);
  int linear(const std::string& name, int input, const LinearOptions& options);  ///< of the flattened input
  int norm(const std::string& name, int input, const NormOptions& options);      ///< of the constructor's kind, not `none`
  /// Convolution, norm, addition of `residual` where there is one, ReLU if options.relu: what most networks are made of. Only without a
  /// norm has the convolution a bias.
  int conv_norm(const std::string& name, int input, ConvOptions options, int residual = -1);
  int pool(const std::string& name, int input, const PoolOptions& options);
  int response_norm(const std::string& name, int input, int64_t size, float alpha, float beta);  ///< across channels
  int relu(const std::string& name, int input);
  int join(const std::string& name, int input, int residual);
  int dropout(const std::string& name, int input, double probability);
  int concatenate(const std::string& name, int input, int other);  ///< along the channels

  /// Replaces what the publication says by the usual rule of today's frameworks: every weight uniform within
  /// +-1/sqrt(inputs of its unit), which needs no long warm-up. Norms stay as published, and so do biases unless `with_biases`.
  void start_from_fan_in(bool with_biases = false);

  /// Ends the description: running statistics become the last range of the layout. The last activation is the logits that answer.
  void finish();

  Norm norm_kind() const { return norm_; }
  bool frozen_statistics() const { return frozen_statistics_; }
  /// True when a sample's activations depend on the other samples of its batch, so that a batch cannot be cut up.
  bool couples_samples() const;
  /// The same of an evaluation.
  bool couples_evaluated_samples() const { return norm_ == Norm::evo_norm_first && couples_samples(); }

  const Layout& layout() const { return layout_; }
  const std::vector<LayerNode>& nodes() const { return nodes_; }
  const Shape& shape(int activation) const { return shapes_[static_cast<std::size_t>(activation)]; }
  int activations() const { return static_cast<int>(shapes_.size()); }
  int64_t activation_size() const;  ///< numbers of one sample, the input and all layers together

  /// Where the network can be taken apart: a single activation crosses from the layers before, which need no labels, to those behind.
  struct Cut {
    int layers;                      ///< before it
    int64_t parameters, statistics;  ///< their tensors lie in [0, parameters) and [layout().statistics_begin(), statistics)
    double work;                     ///< their share of flops_per_sample()
  };
  /// The last such place behind at most so many layers; the first layer alone can always be cut off.
  Cut cut(int64_t most_layers) const;

  /// Samples at a time where the batch may be cut up: a model whose activations outgrow the cache sets fewer.
  int64_t micro_batch = 32;

  uint64_t layer_seed = 0;  ///< of what layers draw by chance
  double run_samples = 0;   ///< that a worker draws in the whole run, for layers that change with it; 0: they stay as they begin

  /// Forward and both gradients of one sample: 2 x multiply-adds of convolutions and linear layers, three times, less
  /// the input gradient of layers that read the input. Taps on the padding count.
  double flops_per_sample() const { return flops_per_sample(&conv2d::Problem::flops_forward, nodes_.size()); }
  /// The same without taps on the padding: what no kernel can skip.
  double least_flops_per_sample() const { return flops_per_sample(&conv2d::Problem::least_flops_forward, nodes_.size()); }

  /// Writes [layout().size()] values, gaps zero: tensor t is drawn from the stream (seed, worker 0, step t,
  /// initial_parameters). Running means start at 0, running variances at 1.
  template <class T>
  void initial_parameters(uint64_t seed, T* parameters) const;

 private:
  double flops_per_sample(double (conv2d::Problem::*of_convolution)(int64_t n) const, std::size_t layers) const;
  int add_node(const std::string& name, LayerKind kind, int input, int residual, const Shape& output);
  int add_tensor(const std::string& name, TensorKind kind, int64_t rows, int64_t columns, Initial initial, Multipliers multipliers);

  Norm norm_;
  int64_t groups_;
  bool frozen_statistics_;
  Layout layout_;
  std::vector<Initial> initial_;  // per tensor
  std::vector<Shape> shapes_;     // per activation
  std::vector<LayerNode> nodes_;
  int64_t dropped_ = 0;  // elements that dropout draws for a sample
};

}  // namespace skewbench::train
