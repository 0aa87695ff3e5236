// Runs a model on a batch: computes loss and gradient for a flat parameter vector, or evaluates it.
//
// If samples are independent (no batch norm, or a frozen one), a batch is split into micro-batches.
// Each runs forward and backward before the next, so its activations stay in the cache, and each thread takes one.
// If batch norm needs the whole batch, threads split only the convolutions and linear layers,
// which are most of the work. Gradients are always added in the same order, whatever the thread count. A device splits
// a batch only to limit memory use. There, each stream has a copy of the model, and a micro-batch is one CUDA graph.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "bench/train/models/architecture.h"
#include "bench/train/models/layers.h"
#include "bench/train/step/task.h"
#include "kernels/device/routines.h"
#include "kernels/softmax_cross_entropy/softmax_cross_entropy.h"

namespace skewbench::train {

/// The model's input is (byte - mean[c]) * scale[c].
struct InputTransform {
  std::vector<float> mean, scale;  ///< per channel, or per byte of an image
};

template <class T>
struct LabelledImages {
  int64_t count;
  const uint8_t* images;  ///< [count, h, w, c]
  const int32_t* labels;
  const T* weights;                          ///< null: all 1
  const augment::Change* changes = nullptr;  ///< augmentations for a device to apply, or null
  augment::Problem change{};                 ///< image sizes for `changes`
  int worker = 0;                            ///< see Pass
  int64_t before = 0;
  const PassScalars* uploaded = nullptr;

  int64_t image_bytes(const Shape& image) const { return changes ? change.bytes_in() : image.size(); }

  /// Returns the n samples from `first` on.
  LabelledImages part(int64_t first, int64_t n, const Shape& image) const {
    const auto from = [](auto* array, int64_t offset) { return array ? array + offset : nullptr; };
    return {n,
            images + first * image_bytes(image),
            labels + first,
            from(weights, first),
            from(changes, first),
            change,
            worker,
            before + first};
  }
};

template <class T>
class DeviceTransfers;

/// Cumulative time spent in one layer.
struct LayerSeconds {
  double forward = 0, backward = 0;
};

/// One model serves all workers of a rank in turn. Results depend only on parameters, samples and position in the
/// run, not on earlier calls. T is float; T = double always runs the references and exists for the gradient tests.
template <class T>
class BasicNetwork : public Task<T> {
 public:
  /// Throws if the transform does not match the input's channels. Only the host supports several threads.
  BasicNetwork(Architecture architecture, const InputTransform& transform, Backend backend, int threads = 1);
  ~BasicNetwork() override;
  BasicNetwork(const BasicNetwork&) = delete;  // layers refer to architecture_
  BasicNetwork& operator=(const BasicNetwork&) = delete;

  const Architecture& architecture() const { return architecture_; }
  const Layout& layout() const override { return architecture_.layout(); }
  double flops_per_sample() const override { return architecture_.flops_per_sample(); }
  bool has_classes() const override { return true; }
  std::string why_no_batch_of_one() const override;
  std::string why_no_evaluation_of(int64_t samples) const override;
  bool changes_images() const override { return memory().on_device(); }
  /// The memory of parameters and gradients. Samples and losses are on the host.
  Memory memory() const override { return backend_.memory; }
  /// `parameters` is always host memory.
  void initial_parameters(uint64_t seed, T* parameters) const override {
    architecture_.initial_parameters(seed, parameters);
  }

  /// Allocates the activations for this training batch size and for evaluation.
  void reserve(int64_t batch) override { allocate(reserved_samples(batch)); }
  int64_t reserved_bytes(int64_t batch) const override;

  int64_t bytes_per_stream(int64_t batch) const override;

  /// Returns sum_i w_i loss_i / n and writes its gradient [layout().size()], with zero gaps. The range of a running
  /// statistic receives the batch's mean or unbiased variance, or its current value if frozen. images is [n,h,w,c];
  /// labels, weights and losses are [n], and the last two may be null. Throws for n < 1 or a label out of range.
  double loss_and_gradient(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels,
                           const T* weights, T* gradient, T* losses);
  /// The asynchronous form. `loss` is valid after settle() and must live until then.
  /// The samples may be reused immediately.
  void enqueue_gradient(const T* parameters, const LabelledImages<T>& samples, T* gradient, double& loss);
  /// See Task::enqueue_step(). Returns false on the host, and for more than one micro-batch.
  bool enqueue_step(const LabelledImages<T>& samples, T* gradient, sgd::BasicStep<T> update, double& loss);
  void settle() override;

  // The Task interface forwards to the overloads on images.
  double loss_and_gradient(const T* parameters, const Batch& batch, T* gradient) override;
  void enqueue_gradient(const T* parameters, const Batch& batch, T* gradient, double& loss) override;
  bool enqueue_step(const Batch& batch, T* gradient, const sgd::BasicStep<T>& update, double& loss) override;
  Evaluation evaluate(const T* parameters, const Batch& samples) override;

  // Split learning (Architecture::cut) takes three calls per batch, without micro-batches.
  // No other call may come between them. Each writes only the gradient tensors of its own layers.
  // They must not be called inside Queue::run_on_streams().

  /// Returns the activation at the cut, [count, size].
  const T* forward_to(int cut, const T* parameters, const LabelledImages<T>& samples);
  /// Runs the layers after the cut, forward and backward. Returns the gradient at the cut.
  /// `loss` is valid after settle().
  const T* learn_from(int cut, const T* parameters, const T* activation, const LabelledImages<T>& labels, T* gradient,
                      double& loss);
  /// Backpropagates that gradient through the layers before the cut.
  void backward_from(int cut, const T* cut_gradient, int64_t count, T* gradient);

  /// Evaluates n samples in micro-batches. Batch norm uses its running statistics, if it has any.
  /// `hits` is null, or receives [n] whether each sample was classified correctly.
  Evaluation evaluate(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels,
                      uint8_t* hits = nullptr);

  /// Overrides the architecture's micro-batch size.
  void set_micro_batch(int64_t samples);

  /// One entry per node. Excludes the loss and the image conversion.
  const std::vector<LayerSeconds>& layer_seconds() const { return seconds_; }
  double forward_seconds() const { return forward_seconds_; }  ///< conversion and loss included, on the calling thread
  double backward_seconds() const { return backward_seconds_; }

 private:
  struct Node;
  static double now();
  void plan_gradients();
  void allocate(int64_t samples);
  int64_t reserved_samples(int64_t batch) const {
    return architecture_.couples_samples() ? std::max(batch, architecture_.micro_batch) : architecture_.micro_batch;
  }
  struct Layers {  // a range of node indices
    std::size_t begin, end;
  };
  Layers all() const { return {0, nodes_.size()}; }
  void set_parameters(const T* parameters, Layers layers);
  const T* forward(const LabelledImages<T>& staged, Layers layers, bool is_evaluation);
  void read_hits(int64_t count, const int32_t* labels, uint8_t* hits);
  LabelledImages<T> as_images(const Batch& batch);
  LayerCall<T> layer_call(std::size_t layer, int64_t first, int64_t count);
  void add_loss(const LabelledImages<T>& staged, const Node& classifier, double normaliser, T* losses, double& loss);
  enum class Work { gradient, evaluation, forward_to, learn_from, backward_from };
  struct Job {
    Work kind;
    Layers layers;
    const T* gradient = nullptr;
    double* loss = nullptr;  // a device adds its results to these two
    softmax_cross_entropy::Evaluation* counts = nullptr;
    sgd::BasicStep<T>* update = nullptr;  // only on a device
    int64_t first = 0, batch = 0;  // of a gradient: the micro-batch's first sample, and the size of the whole batch
  };
  template <class Action>
  void run(Job job, LabelledImages<T> samples, Action work);
  void after_layer() {
    if (!transfers_ || !memory().queue().is_capturing()) this->between_layers();
  }
  BasicNetwork& on_stream();
  void add(int64_t count, const T* term, T* sum) const;
  void zero_gaps(T* gradient);
  int64_t classes() const { return architecture_.shape(architecture_.activations() - 1).size(); }
  void forward_and_backward(const LabelledImages<T>& staged, double normaliser, Layers layers, T* gradient, T* losses,
                            double& loss);
  void backward(const LabelledImages<T>& staged, double normaliser, Layers layers, T* gradient, double& loss);
  void micro_batch_gradient(const LabelledImages<T>& samples, int64_t first, int64_t count, T* gradient, T* losses,
                            double& loss, sgd::BasicStep<T>* update = nullptr);
  void begin_gradient(const T* parameters, int64_t samples, double& loss);
  void add_parts(int64_t first, int64_t count, int64_t begin, int64_t end, T* gradient);
  BasicNetwork& on_thread(int64_t thread) {
    return thread == 0 ? *this : *replicas_[static_cast<std::size_t>(thread - 1)];
  }
  template <class Action>
  void in_parallel(int64_t count, Action action);
  template <class Part, class After>
  void in_parts(int64_t samples, int64_t step, Part part, After after);
  T* activation(int index, int64_t sample = 0) {
    return index < 0
               ? nullptr
               : activations_[static_cast<std::size_t>(index)].data() + sample * architecture_.shape(index).size();
  }
  T* slot(int index) { return slots_[static_cast<std::size_t>(index)].data(); }

  Architecture architecture_;
  InputTransform transform_;
  Backend backend_;
  std::unique_ptr<DeviceTransfers<T>> transfers_;  // null on the host
  // [node]; 0 except for classifiers.
  Buffer<softmax_cross_entropy::Evaluation> results_{memory(), std::ssize(architecture_.nodes())};
  Buffer<T> mean_, scale_;
  std::vector<Node> nodes_;
  std::vector<Buffer<T>> activations_;
  std::vector<Buffer<T>> slots_;         // gradients of activations; slot 0 starts with that of the logits
  std::vector<int64_t> slot_sizes_;      // elements per sample
  int64_t capacity_ = 0;                 // samples that fit
  Buffer<T> losses_, auxiliary_losses_;  // [samples]; the auxiliary ones are never read
  std::vector<T> weights_;               // of the latest Batch
  Buffer<T> part_;                       // the gradient of a micro-batch, until it is added
  std::vector<std::unique_ptr<BasicNetwork>> replicas_;  // one per additional thread
  const std::size_t stream_ = memory().on_device() ? memory().queue().stream_index() : 0;
  std::map<std::size_t, std::unique_ptr<BasicNetwork>> on_other_streams_;
  device::Routines routines_;
  std::vector<LayerSeconds> seconds_;
  double forward_seconds_ = 0, backward_seconds_ = 0;
};

using Network = BasicNetwork<float>;

}  // namespace skewbench::train
