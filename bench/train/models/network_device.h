// Runs a network's passes on a device's streams, as routines and CUDA graphs. Part of network.cc, which instantiates these templates.
#pragma once

#include "bench/train/models/device_transfers.h"
#include "bench/train/models/network_passes.h"

namespace skewbench::train {

template <class T>
LabelledImages<T> BasicNetwork<T>::stage(const LabelledImages<T>& samples, int64_t first, int64_t count) {
  const Shape& image = architecture_.shape(0);
  LabelledImages<T> part = samples;
  part.count = count;
  part.before += first;
  part.images += first * samples.image_bytes(image);
  part.labels += first;
  if (part.weights) part.weights += first;
  if (part.changes) part.changes += first;
  if (transfers_) {
    softmax_cross_entropy::check(count, classes(), part.labels);
    transfers_->upload(part, image);
  }
  return part;
}

template <class T>
void BasicNetwork<T>::settle() {
  if (transfers_) transfers_->settle();
  for (const auto& other : on_other_streams_) other.second->settle();
}

template <class T>
void BasicNetwork<T>::download_losses(Layers layers, double& loss) {
  for (std::size_t i = layers.end; transfers_ && i-- > layers.begin;)
    if (i + 1 == nodes_.size() || nodes_[i].node.loss_weight > 0) transfers_->add_later(results_.data() + i, loss, nullptr);
}

/// Runs work() as a routine on a device. It may depend only on the other arguments and the layers' parameters.
template <class T>
template <class Action>
void BasicNetwork<T>::repeat(Work kind, Layers layers, const LabelledImages<T>& staged, const T* gradient,
                             std::initializer_list<int64_t> sizes, Action work) {
  if (!transfers_) return work();
  device::RoutineKey key{sizes, {nodes_[layers.begin].parameters, gradient, staged.weights, staged.changes}};
  key.sizes.insert(key.sizes.end(), {static_cast<int64_t>(kind), static_cast<int64_t>(layers.end - layers.begin), staged.count,
                                     architecture_.micro_batch, staged.change.from_h, staged.change.from_w});
  if (kind != Work::gradient) return routines_.run(memory().queue(), key, work);
  if (std::ranges::any_of(nodes_, [](const Node& node) { return node.layer->depends_on_position(); }))
    key.values = {staged.worker, staged.before};
  if (routines_.replay(memory().queue(), key, work)) this->between_layers();
}

/// Returns the copy of the network that belongs to the queue's current stream.
template <class T>
BasicNetwork<T>& BasicNetwork<T>::on_stream() {
  const std::size_t turn = transfers_ ? memory().queue().turn() : 0;
  if (turn == stream_) return *this;
  if (!on_other_streams_.contains(turn)) {
    auto copy = std::make_unique<BasicNetwork>(architecture_, transform_, backend_);
    copy->set_micro_batch(architecture_.micro_batch);
    copy->between_layers = [this] { this->between_layers(); };
    on_other_streams_[turn] = std::move(copy);
  }
  return *on_other_streams_[turn];
}

// Counts the activations and the gradient twice, to allow for activation gradients, workspaces and the gradient of a micro-batch.
template <class T>
int64_t BasicNetwork<T>::bytes_per_stream(int64_t batch) const {
  const int64_t samples = architecture_.couples_samples() ? batch : std::min(batch, architecture_.micro_batch);
  return 2 * (samples * architecture_.activation_size() + layout().size()) * int64_t{sizeof(T)};
}

}  // namespace skewbench::train
