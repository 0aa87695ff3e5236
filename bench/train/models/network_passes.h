// A model's forward pass, loss and backward pass, layer by layer.
// Part of network.cc, which instantiates these templates.
#pragma once

#include <chrono>
#include <utility>

#include "bench/train/models/device_transfers.h"
#include "bench/train/models/network_threads.h"
#include "kernels/elementwise/elementwise.h"

namespace skewbench::train {

// A layer and the slots that hold the gradients of its activations (-1: none).
template <class T>
struct BasicNetwork<T>::Node {
  LayerNode node;
  std::unique_ptr<Layer<T>> layer;
  const T* parameters = nullptr;
  struct Target {
    int slot = -1;            // the layer writes here
    int sum = -1;             // an earlier gradient of the same activation, to accumulate into
    bool accumulate = false;  // `slot` holds that earlier gradient, and the layer adds to it
  };
  int output = -1;
  Target input = {}, residual = {};
  int64_t begin = 0, end = 0;  // range of its parameters if the layer can run on parts of a batch; otherwise 0
};

template <class T>
double BasicNetwork<T>::now() {
  return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// Assigns a slot to each activation gradient. It reuses the most recently freed slot, which is still in the cache.
template <class T>
void BasicNetwork<T>::plan_gradients() {
  std::vector<int> free, slot_by_activation(static_cast<std::size_t>(architecture_.activations()), -1);
  auto size_of = [&](int activation) { return architecture_.shape(activation).size(); };
  auto take = [&](int activation) {
    if (free.empty()) {
      free.push_back(static_cast<int>(slot_sizes_.size()));
      slot_sizes_.push_back(0);
    }
    const int taken = free.back();
    free.pop_back();
    auto& size = slot_sizes_[static_cast<std::size_t>(taken)];
    size = std::max(size, size_of(activation));
    return taken;
  };
  auto slot_of = [&](int activation) -> int& { return slot_by_activation[static_cast<std::size_t>(activation)]; };
  auto target = [&](int activation) -> typename Node::Target {
    if (activation <= 0) return {};  // no residual, or the images
    const int taken = take(activation);
    if (slot_of(activation) >= 0) return {taken, slot_of(activation)};
    slot_of(activation) = taken;
    return {taken, -1};
  };

  slot_of(architecture_.activations() - 1) = take(architecture_.activations() - 1);
  for (std::size_t i = nodes_.size(); i-- > 0;) {
    Node& node = nodes_[i];
    const int input = node.node.input;
    if (node.node.loss_weight > 0) slot_of(node.node.output) = take(node.node.output);
    node.output = slot_of(node.node.output);
    node.residual = target(node.node.residual);
    if (node.layer->gradient_in_place() && input > 0 && slot_of(input) < 0) {
      slot_of(input) = node.output;
      node.input.slot = node.output;  // the output's gradient is overwritten and not freed
    } else {
      if (node.layer->can_accumulate() && slot_of(input) >= 0)
        node.input = {.slot = slot_of(input), .accumulate = true};
      else
        node.input = target(input);
      free.push_back(node.output);
    }
    for (const auto& written : {node.input, node.residual})
      if (written.sum >= 0) free.push_back(written.slot);
  }
}

template <class T>
void BasicNetwork<T>::add(int64_t count, const T* term, T* sum) const {
  backend_.run(elementwise::BasicAdd<T>{count, sum, term, sum});
}

/// The training loss.
/// Adds it to `loss` (on a device, settle() does) and writes the gradient of the classifier's logits.
template <class T>
void BasicNetwork<T>::add_loss(const LabelledImages<T>& staged, const Node& classifier, double normaliser, T* losses,
                               double& loss) {
  double* const sum = &results_.data()[&classifier - nodes_.data()].loss_sum;
  backend_.run(softmax_cross_entropy::BasicLossAndGradient<T>{
      staged.count, classes(), activation(classifier.node.output), staged.labels, staged.weights, normaliser, losses,
      slot(classifier.output), sum});
  if (!transfers_) loss += *sum;
}

template <class T>
LayerCall<T> BasicNetwork<T>::layer_call(std::size_t layer, int64_t first, int64_t count) {
  const LayerNode& node = nodes_[layer].node;
  return {count, nodes_[layer].parameters, activation(node.input, first), activation(node.residual, first),
          activation(node.output, first)};
}

template <class T>
const T* BasicNetwork<T>::forward(const LabelledImages<T>& staged, Layers layers, bool is_evaluation) {
  const Pass pass{is_evaluation, staged.worker, staged.before, staged.uploaded};
  const Shape& shape = architecture_.shape(0);
  const int64_t n = staged.count;
  if (layers.begin == 0)
    backend_.run(elementwise::BasicImageToReal<T>{n * shape.size() / mean_.size(), mean_.size(),
                                                  staged.changes ? transfers_->augmented(staged) : staged.images,
                                                  mean_.data(), scale_.data(), activation(0)});
  double start = now();
  for (std::size_t i = layers.begin; i < layers.end; ++i) {
    const auto take = [&](int64_t thread, int64_t first, int64_t count) {
      on_thread(thread).nodes_[i].layer->forward(layer_call(i, first, count), pass);
    };
    in_parts(n, nodes_[i].end > 0 ? architecture_.micro_batch : n, take, [](int64_t, int64_t) {});
    const double end = now();
    seconds_[i].forward += end - start;
    after_layer();
    start = now();
  }
  return activation(static_cast<int>(layers.end));  // layer i reads earlier ones and writes i + 1
}

template <class T>
void BasicNetwork<T>::backward(const LabelledImages<T>& staged, double normaliser, Layers layers, T* gradient,
                               double& loss) {
  const int64_t n = staged.count;
  for (std::size_t i = layers.end; i-- > layers.begin;) {
    const Node& node = nodes_[i];
    if (const double weight = node.node.loss_weight; weight > 0)
      add_loss(staged, node, normaliser / weight, auxiliary_losses_.at_least(n), loss);
    const double start = now();
    const auto at = [&](int index, int activation, int64_t sample) {
      return index < 0 ? nullptr : slot(index) + sample * architecture_.shape(activation).size();
    };
    const auto take = [&](int64_t thread, int64_t first, int64_t count) {
      BasicNetwork& network = on_thread(thread);
      LayerCall<T> call = layer_call(i, first, count);
      call.dy = at(node.output, node.node.output, first);
      call.dx = at(node.input.slot, node.node.input, first);
      call.accumulate = node.input.accumulate;
      call.dresidual = at(node.residual.slot, node.node.residual, first);
      call.gradient = first == 0 ? gradient : network.part_.at_least(layout().size());
      network.nodes_[i].layer->backward(call);
    };
    in_parts(n, node.end > 0 ? architecture_.micro_batch : n, take,
             [&](int64_t first, int64_t count) { add_parts(first, count, node.begin, node.end, gradient); });
    for (const auto& [target, of] :
         {std::pair(node.input, node.node.input), std::pair(node.residual, node.node.residual)})
      if (target.sum >= 0) add(n * architecture_.shape(of).size(), slot(target.slot), slot(target.sum));
    seconds_[i].backward += now() - start;
    after_layer();
  }
}

/// Runs forward pass, loss and backward pass over a range that ends with the last layer.
template <class T>
void BasicNetwork<T>::forward_and_backward(const LabelledImages<T>& staged, double normaliser, Layers layers,
                                           T* gradient, T* losses, double& loss) {
  const double start = now();
  forward(staged, layers, /*is_evaluation=*/false);
  add_loss(staged, nodes_.back(), normaliser, losses, loss);
  const double middle = now();
  backward(staged, normaliser, layers, gradient, loss);
  forward_seconds_ += middle - start;
  backward_seconds_ += now() - middle;
}

template <class T>
void BasicNetwork<T>::zero_gaps(T* gradient) {
  int64_t next = 0;
  const auto zero_until = [&](int64_t end) {
    if (end > next) memory().zero(gradient + next, (end - next) * static_cast<int64_t>(sizeof(T)));
  };
  for (const Tensor& tensor : layout().tensors()) {
    zero_until(tensor.offset);
    next = tensor.offset + tensor.length;
  }
  zero_until(layout().size());
}

}  // namespace skewbench::train
