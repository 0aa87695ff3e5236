// A network on a batch: loss and gradient at a flat vector of parameters, and evaluation.
//
// A batch whose samples do not depend on each other (no batch norm, or a frozen one) is cut into micro-batches, each taken
// forward and backward before the next starts, so that activations stay in the cache; their gradients are added in order.
// Threads take a micro-batch each, with activations of their own. Where batch norm needs the whole batch, they take a micro-batch each of
// every convolution and linear layer, which is most of the work. What is added, and in which order, does not depend on threads.
// The arrays that hold the gradients of activations are reused as soon as their content is consumed. On a device a batch
// is cut up only where its activations would take too much memory.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "bench/train/models/architecture.h"
#include "bench/train/models/layers.h"
#include "kernels/device/memory.h"

namespace skewbench::train {

/// (byte - mean[c]) * scale[c] is what the network sees.
struct InputTransform {
  std::vector<float> mean, scale;  ///< per channel, or per byte of an image
};

/// Where the time of a layer went since the network was made.
struct LayerSeconds {
  double forward = 0, backward = 0;
};

/// One network serves all workers of a rank in turn. The same parameters, samples and place in the run give the same bits, whatever was
/// computed before. T = float; T = double has Kernels::ref only and is there for the gradient tests.
template <class T>
class BasicNetwork {
 public:
  /// Refuses a transform whose channels are not the input's.
  BasicNetwork(Architecture architecture, const InputTransform& transform, std::unique_ptr<NetworkKernels<T>> kernels);
  /// On the host, with micro-batches on so many threads.
  BasicNetwork(Architecture architecture, const InputTransform& transform, Kernels kernels, int threads = 1);
  ~BasicNetwork();
  BasicNetwork(const BasicNetwork&) = delete;  // layers hold a reference to the layout in here
  BasicNetwork& operator=(const BasicNetwork&) = delete;

  const Architecture& architecture() const { return architecture_; }
  const Layout& layout() const { return architecture_.layout(); }
  Memory memory() const { return kernels_->memory(); }  ///< of parameters and gradients; samples and losses are the host's
  /// On the host, wherever memory() is.
  void initial_parameters(uint64_t seed, T* parameters) const { architecture_.initial_parameters(seed, parameters); }

  /// Allocates the activations of training batches of so many samples and of evaluations.
  void prepare(int64_t batch) {
    reserve(architecture_.couples_samples() ? std::max(batch, architecture_.micro_batch) : architecture_.micro_batch);
  }

  /// images [n,h,w,c], labels [n], weights [n] or null for all 1, losses [n] or null when they are not wanted. Returns
  /// sum_i w_i loss_i / n and writes its gradient [layout().size()], gaps zero; the range of a running statistic gets that
  /// of this batch (mean, unbiased variance), or what it is when statistics are frozen. Refuses n < 1 and labels out of range.
  double loss_and_gradient(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels, const T* weights, T* gradient,
                           T* losses);
  /// The same for a caller that goes on at once: a device may still be at it. `loss` is there after settle() and must live
  /// until then; samples may be changed at once.
  void enqueue_gradient(const T* parameters, const LabelledImages<T>& samples, T* gradient, double& loss);
  void settle() { kernels_->settle(); }

  // The same for a network that is cut (Architecture::cut), its first layers in one place and the others in another: three calls for a
  // batch, which is taken as a whole. Nothing else may be computed here in between but the other place's call. A gradient has the
  // tensors of the called layers alone written.

  /// -> the activation that crosses, [count, its size].
  const T* forward_to(int cut, const T* parameters, const LabelledImages<T>& samples);
  /// Goes on from there, with labels alone -> the loss's gradient to that activation. `loss` as above.
  const T* learn_from(int cut, const T* parameters, const T* activation, const LabelledImages<T>& labels, T* gradient, double& loss);
  /// Goes back to the images with it.
  void backward_from(int cut, const T* of_activation, int64_t count, T* gradient);

  using Evaluation = softmax_cross_entropy::Evaluation;
  /// Over n samples, in inner batches; batch norm uses the running statistics where it keeps some.
  Evaluation evaluate(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels);

  std::function<void()> between_layers = [] {};  ///< called after each, forward and backward, by the calling thread

  /// Samples at a time, for batches that may be cut up; >= 1.
  void set_micro_batch(int64_t samples);

  /// Per node of the architecture; neither the loss nor the conversion of images is in it.
  const std::vector<LayerSeconds>& layer_seconds() const { return seconds_; }
  double forward_seconds() const { return forward_seconds_; }  ///< conversion and loss included, on the calling thread
  double backward_seconds() const { return backward_seconds_; }

 private:
  struct Node;
  void plan_gradients();
  void reserve(int64_t samples);
  struct Layers {  // a range of them
    std::size_t begin, end;
  };
  Layers all() const { return {0, nodes_.size()}; }
  void set_parameters(const T* parameters, Layers of);
  const T* forward(const LabelledImages<T>& staged, Layers through, bool is_evaluation);
  LabelledImages<T> stage(const LabelledImages<T>& samples, int64_t first, int64_t count);
  void zero_gaps(T* gradient);
  int64_t classes() const { return architecture_.shape(architecture_.activations() - 1).size(); }
  void learn(const LabelledImages<T>& staged, double normaliser, Layers through, T* gradient, T* losses, double& loss);
  void backward(const LabelledImages<T>& staged, double normaliser, Layers through, T* gradient, double& loss);
  void gradient_of(const LabelledImages<T>& samples, int64_t first, int64_t count, T* gradient, T* losses, double& loss);
  void add_parts(int64_t first, int64_t count, int64_t begin, int64_t end, T* gradient);
  BasicNetwork& on_thread(int64_t thread) { return thread == 0 ? *this : *others_[static_cast<std::size_t>(thread - 1)]; }
  template <class Action>
  void at_once(int64_t count, Action action);
  template <class Part, class After>
  void in_parts(int64_t samples, int64_t step, Part part, After after);
  T* activation(int index, int64_t sample = 0) {
    return index < 0 ? nullptr : activations_[static_cast<std::size_t>(index)].data() + sample * architecture_.shape(index).size();
  }
  T* slot(int index) { return slots_[static_cast<std::size_t>(index)].data(); }

  Architecture architecture_;
  std::unique_ptr<NetworkKernels<T>> kernels_;
  Buffer<T> mean_, scale_;
  std::vector<Node> nodes_;
  std::vector<Buffer<T>> activations_;
  std::vector<Buffer<T>> slots_;                       // gradients of activations; slot 0 starts with that of the logits
  std::vector<int64_t> slot_sizes_;                    // of one sample
  int64_t capacity_ = 0;                               // samples that fit
  Buffer<T> losses_, auxiliary_losses_;                // [samples]; nobody reads the latter
  Buffer<T> part_;                                     // the gradient of a micro-batch, until it is added
  std::vector<std::unique_ptr<BasicNetwork>> others_;  // of the threads beside the calling one
  std::vector<LayerSeconds> seconds_;
  double forward_seconds_ = 0, backward_seconds_ = 0;
};

using Network = BasicNetwork<float>;

}  // namespace skewbench::train
