// A model as data: layers, shapes, parameter layout, initial values and FLOPs. network.h executes it.
//
// A model (lenet.cc, resnet.cc, ...) calls the methods below in forward order. Each appends a layer and returns the
// index of its output: activations are numbered, 0 is the input, and a layer reads earlier ones.
#pragma once

#include <cmath>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <tuple>
#include <variant>
#include <vector>

#include "kernels/base/layout.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/linear/linear.h"
#include "kernels/local_response_norm/local_response_norm.h"
#include "kernels/pooling/pooling.h"

namespace skewbench::train {

struct Shape {
  int64_t h = 0, w = 0, c = 0;  ///< one sample
  int64_t pixels() const { return h * w; }
  int64_t size() const { return h * w * c; }
};

/// The initialisation of a tensor: normal with standard deviation `value`, uniform in +-value, or constant.
struct Initial {
  enum Kind { normal, uniform, constant } kind = constant;
  double value = 0;

  /// Caffe's Xavier initialisation of weights with this fan-in.
  static Initial xavier(int64_t inputs) { return {uniform, std::sqrt(3.0 / static_cast<double>(inputs))}; }
};

/// The optimiser's multipliers of one tensor.
struct Multipliers {
  double lr = 1, decay = 1;
};

class Architecture;

struct NormOptions {
  bool affine = true;  ///< has a learned scale and shift
  bool relu = false;
  int residual = -1;  ///< activation added after the norm, before the ReLU
};

/// A row of the table in norms.cc.
struct Norm {
  const char* name;
  const char* description;
  int (*append)(Architecture&, const std::string& name, int input, const NormOptions&);  ///< null for `none`
  bool can_freeze = true;  ///< supports frozen running statistics
  bool has_running_statistics = false;
};

std::span<const Norm> norm_table();
const Norm& find_norm(const std::string& name);  ///< throws for an unknown name

// Layer descriptions. Tensors are indices into the layout, or -1 if absent.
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
struct NormLayer {
  /// per_batch uses batch statistics even in evaluation; `running` and `renormalised` evaluate with running statistics.
  enum Statistics { per_sample, per_batch, running, renormalised } statistics;
  int64_t c, groups;
  bool relu;
  int scale = -1, shift = -1, mean = -1, variance = -1;
  bool has_running_statistics() const { return statistics == running || statistics == renormalised; }
};
struct PoolLayer {
  pooling::Problem problem;
};
struct LrnLayer {
  local_response_norm::Problem problem;
};
struct ReluLayer {};
struct DropoutLayer {
  double probability;
  int64_t first;  // offset into a sample's random stream
};
struct ConcatenationLayer {};

using LayerKind =
    std::variant<ConvLayer, LinearLayer, NormLayer, PoolLayer, LrnLayer, ReluLayer, DropoutLayer, ConcatenationLayer>;

struct Backend;
struct LayerNode;
template <class T>
class Layer;

/// Creates the object that runs a node, in float or in double. See kFactory in layers.h.
template <class T>
using MakeLayer = std::unique_ptr<Layer<T>> (*)(const Backend&, const Architecture&, const LayerNode&);
using LayerFactory = std::tuple<MakeLayer<float>, MakeLayer<double>>;

struct LayerNode {
  std::string name;
  LayerKind kind;
  LayerFactory factory;
  int input, residual, output;  // activations; residual -1: none
  double loss_weight = 0;       // positive for an auxiliary classifier: the weight of its training loss
};

class Architecture {
 public:
  /// `groups` applies to every group norm. With frozen_statistics, batch norm also trains with its running statistics.
  Architecture(Shape input, const Norm& norm, int64_t groups, bool frozen_statistics);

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
    double loss_weight = 0;  ///< positive for an auxiliary classifier, which only adds to the training loss
  };
  struct PoolOptions {
    pooling::Kind kind;
    int64_t window = 1, stride = 1, pad = 0;
    bool ceil = false;
  };
  int conv(const std::string& name, int input, const ConvOptions& options);
  int linear(const std::string& name, int input, const LinearOptions& options);  ///< flattens its input
  /// Appends the chosen normalisation layer. Requires has_norm().
  int norm(const std::string& name, int input, const NormOptions& options) {
    return norm_->append(*this, name, input, options);
  }
  /// Appends convolution, norm, optional residual addition and optional ReLU.
  /// The convolution has a bias only if there is no norm.
  int conv_norm(const std::string& name, int input, ConvOptions options, int residual = -1);
  int pool(const std::string& name, int input, const PoolOptions& options);
  int response_norm(const std::string& name, int input, int64_t size, float alpha, float beta);  ///< across channels
  int relu(const std::string& name, int input, int residual = -1);  ///< relu(input + residual)
  int dropout(const std::string& name, int input, double probability);
  int concatenate(const std::string& name, int input, int other);  ///< along the channels

  /// For Norm::append: adds a norm layer with its scale and shift.
  int add_norm(const std::string& name, int input, const NormOptions& options, LayerFactory factory,
               NormLayer::Statistics statistics);

  /// Replaces the published initialisation of weights by uniform +-1/sqrt(fan-in), which needs no long warm-up.
  /// Biases change only if `with_biases`; norms never do.
  void start_from_fan_in(bool with_biases = false);

  /// Appends the running statistics as the last range of the layout. The last activation holds the logits.
  void finish();

  bool has_norm() const { return norm_->append != nullptr; }
  const char* norm_name() const { return norm_->name; }
  int64_t groups() const { return groups_; }
  bool frozen_statistics() const { return frozen_statistics_; }
  /// True if a sample's activations depend on the rest of its batch, which rules out micro-batches.
  bool couples_samples() const { return couples_samples_; }
  /// True if that also holds in evaluation.
  bool couples_evaluated_samples() const { return couples_evaluated_samples_; }

  /// Returns the first norm whose batch statistics have one value for each sample, in training or in evaluation.
  /// Null if there is none.
  const LayerNode* batch_norm_of_one_pixel(bool is_evaluation) const;

  const Layout& layout() const { return layout_; }
  const std::vector<LayerNode>& nodes() const { return nodes_; }
  const Shape& shape(int activation) const { return shapes_[static_cast<std::size_t>(activation)]; }
  int activations() const { return static_cast<int>(shapes_.size()); }
  int64_t activation_size() const;  ///< elements per sample, over the input and all layers

  /// A point where the model can be split. Only one activation crosses it, and the layers before it need no labels.
  struct Cut {
    int layers;  ///< layers before the cut
    /// Their tensors are in [0, parameters) and [layout().statistics_begin(), statistics).
    int64_t parameters, statistics;
    double work;  ///< their fraction of flops_per_sample()
  };
  /// Returns the last cut within the first max_layers layers. A cut after the first layer is always possible.
  Cut cut(int64_t max_layers) const;

  /// Samples per micro-batch. Models whose activations outgrow the cache lower it.
  int64_t micro_batch = 32;

  uint64_t layer_seed = 0;  ///< seed of dropout
  double run_samples = 0;   ///< samples per worker in the whole run, for scheduled layers; 0: no schedule

  /// Training FLOPs: three times the forward FLOPs of convolutions and linear layers,
  /// less the input gradient of layers that read the images. Taps on the padding count.
  double flops_per_sample() const { return flops_per_sample(&conv2d::Problem::flops_forward, nodes_.size()); }
  /// Lower bounds without the work that a kernel can skip, on a device and on the host.
  double min_host_flops_per_sample() const {
    return flops_per_sample(&conv2d::Problem::min_host_flops_forward, nodes_.size());
  }
  double min_flops_per_sample() const { return flops_per_sample(&conv2d::Problem::min_flops_forward, nodes_.size()); }

  /// Writes [layout().size()] values, gaps zero: tensor t is drawn from the stream (seed, worker 0, step t,
  /// initial_parameters). Running means start at 0, running variances at 1.
  template <class T>
  void initial_parameters(uint64_t seed, T* parameters) const;

 private:
  double flops_per_sample(double (conv2d::Problem::*conv_flops)(int64_t n) const, std::size_t layers) const;
  int add_node(const std::string& name, LayerKind kind, LayerFactory factory, int input, int residual,
               const Shape& output);
  int add_tensor(const std::string& name, TensorKind kind, int64_t rows, int64_t columns, Initial initial,
                 Multipliers multipliers);

  const Norm* norm_;
  int64_t groups_;
  bool frozen_statistics_, couples_samples_ = false, couples_evaluated_samples_ = false;
  Layout layout_;
  std::vector<Initial> initial_;  // per tensor
  std::vector<Shape> shapes_;     // per activation
  std::vector<LayerNode> nodes_;
  int64_t dropped_ = 0;  // elements that dropout draws for a sample
};

}  // namespace skewbench::train
