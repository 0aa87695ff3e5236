#include "bench/train/tasks/pytorch_order.h"

#include <deque>

#include "kernels/base/aligned.h"
#include "kernels/device/queue.h"
#include "kernels/elementwise/elementwise.h"

namespace skewbench::train {
namespace {

class PytorchOrder : public Task<float> {
 public:
  explicit PytorchOrder(std::unique_ptr<Network> network) : network_(std::move(network)) {
    network_->between_layers = [this] { between_layers(); };
    for (const LayerNode& node : network_->architecture().nodes()) {
      const int64_t channels = network_->architecture().shape(node.input).c;
      if (const auto* conv = std::get_if<ConvLayer>(&node.kind)) add_weights(layout().tensor(conv->weight), channels);
      if (const auto* linear = std::get_if<LinearLayer>(&node.kind))
        add_weights(layout().tensor(linear->weight), channels);
    }
  }

  const Layout& layout() const override { return network_->layout(); }
  double flops_per_sample() const override { return network_->flops_per_sample(); }
  bool has_classes() const override { return network_->has_classes(); }
  std::string why_no_batch_of_one() const override { return network_->why_no_batch_of_one(); }
  std::string why_no_evaluation_of(int64_t samples) const override { return network_->why_no_evaluation_of(samples); }
  bool changes_images() const override { return network_->changes_images(); }
  Memory memory() const override { return network_->memory(); }
  void settle() override { network_->settle(); }

  void reserve(int64_t batch) override {
    network_->reserve(batch);
    scratch();
  }
  int64_t reserved_bytes(int64_t batch) const override { return network_->reserved_bytes(batch); }
  int64_t bytes_per_stream(int64_t batch) const override {
    return network_->bytes_per_stream(batch) + 2 * bytes_of(layout().size());
  }

  void initial_parameters(uint64_t seed, float* parameters) const override {
    AlignedVector<float> channels_last(static_cast<std::size_t>(layout().size()));
    network_->initial_parameters(seed, channels_last.data());
    reorder(Memory(), channels_last.data(), parameters, Order::pytorch);
  }
  double loss_and_gradient(const float* parameters, const Batch& batch, float* gradient) override {
    double loss = 0;
    enqueue_gradient(parameters, batch, gradient, loss);
    settle();
    return loss;
  }
  void enqueue_gradient(const float* parameters, const Batch& batch, float* gradient, double& loss) override {
    float* const channels_last = scratch().gradient.data();
    network_->enqueue_gradient(for_network(parameters), batch, channels_last, loss);
    reorder(memory(), channels_last, gradient, Order::pytorch);
  }
  Evaluation evaluate(const float* parameters, const Batch& samples) override {
    return network_->evaluate(for_network(parameters), samples);
  }

 private:
  enum class Order { network, pytorch };
  struct Weights {  // [outputs, pixels, channels] in the model, [outputs, channels, pixels] in PyTorch
    int64_t offset, outputs, pixels, channels;
  };
  struct Scratch {  // in the model's order
    Buffer<float> parameters, gradient;
  };

  static int64_t bytes_of(int64_t count) { return count * static_cast<int64_t>(sizeof(float)); }

  void add_weights(const Tensor& tensor, int64_t channels) {
    const int64_t pixels = tensor.columns / channels;
    if (pixels > 1 && channels > 1) transposed_.push_back({tensor.offset, tensor.rows, pixels, channels});
  }

  /// Workers that run concurrently on a device get different vectors.
  Scratch& scratch() {
    const std::size_t turn = memory().on_device() ? memory().queue().stream_index() : 0;
    while (scratch_.size() <= turn)
      scratch_.push_back({Buffer<float>(memory(), layout().size()), Buffer<float>(memory(), layout().size())});
    return scratch_[turn];
  }

  const float* for_network(const float* parameters) {
    float* const channels_last = scratch().parameters.data();
    reorder(memory(), parameters, channels_last, Order::network);
    return channels_last;
  }

  /// Writes the whole vector `to` in `order`, from a vector in the other one.
  void reorder(Memory place, const float* from, float* to, Order order) const {
    int64_t done = 0;
    const auto copy_until = [&](int64_t end) {
      if (end > done) place.copy(to + done, from + done, bytes_of(end - done));
    };
    for (const Weights& weights : transposed_) {
      copy_until(weights.offset);
      elementwise::Transpose transpose{weights.outputs, weights.pixels, weights.channels, from + weights.offset,
                                       to + weights.offset};
      if (order == Order::network) std::swap(transpose.rows, transpose.columns);
      device::run(place, transpose);
      done = weights.offset + weights.outputs * weights.pixels * weights.channels;
    }
    copy_until(layout().size());
  }

  std::unique_ptr<Network> network_;
  std::vector<Weights> transposed_;  // by ascending offset
  std::deque<Scratch> scratch_;      // [stream]
};

}  // namespace

std::unique_ptr<Task<float>> in_pytorch_order(std::unique_ptr<Network> network) {
  return std::make_unique<PytorchOrder>(std::move(network));
}

void require_even_gaps(const Layout& layout) {
  const std::vector<Tensor>& tensors = layout.tensors();
  for (std::size_t t = 0; t + 1 < tensors.size() && tensors[t + 1].kind != TensorKind::running_statistic; ++t)
    REQUIRE(tensors[t].length % 2 == 0,
            "--topology {} needs an even length in every tensor but the last; {} has {} elements", kTreesInPytorchOrder,
            tensors[t].name, tensors[t].length);
}

}  // namespace skewbench::train
