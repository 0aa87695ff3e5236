// Runs a model's passes on a device's streams, as routines and CUDA graphs.
// Part of network.cc, which instantiates these templates.
#pragma once

#include "bench/train/models/device_transfers.h"
#include "bench/train/models/network_passes.h"

namespace skewbench::train {

template <class T>
void BasicNetwork<T>::settle() {
  if (transfers_) transfers_->settle();
  for (const auto& other : on_other_streams_) other.second->settle();
}

/// Calls work(samples) with the samples in the backend's memory. On a device, the upload, work(), the update and the
/// download form one routine, so work() may depend only on the job, the samples and the layers' parameters.
template <class T>
template <class Action>
void BasicNetwork<T>::run(Job job, LabelledImages<T> samples, Action work) {
  if (!transfers_) return work(samples);
  if (samples.labels) softmax_cross_entropy::check(samples.count, classes(), samples.labels);
  const std::size_t layers = job.layers.end - job.layers.begin;
  std::size_t results = 0;
  if (job.loss) results = job.kind == Work::evaluation ? 1 : layers;
  const PassScalars scalars{static_cast<uint32_t>(samples.before), renorm_limits(architecture_, samples.before)};
  if (job.kind == Work::gradient) samples.uploaded = &scalars;  // stage() moves them to the device
  transfers_->stage(samples, architecture_.shape(0), job.update, {results_.data() + job.layers.end - results, results});
  const auto routine = [&] {
    transfers_->upload();
    work(samples);
    if (job.update) backend_.run(*job.update);
    transfers_->download();
  };

  device::RoutineKey key{{static_cast<int64_t>(job.kind), static_cast<int64_t>(layers), job.first, job.batch,
                          architecture_.micro_batch, samples.count, samples.weights != nullptr,
                          samples.changes != nullptr, samples.change.from_h, samples.change.from_w},
                         {nodes_[job.layers.begin].parameters, job.gradient}};
  if (const sgd::BasicStep<T>* update = job.update) {
    key.sizes.insert(key.sizes.end(), {update->update_momentum, update->update_second_moment});
    key.arrays.insert(key.arrays.end(), {update->table.ranges, update->x_out, update->momentum, update->second_moment});
  }
  transfers_->add_to(key);

  bool was_graph = false;
  if (job.kind == Work::gradient)
    was_graph = routines_.replay(memory().queue(), key, routine);
  else
    routines_.run(memory().queue(), key, routine);
  transfers_->add_later(job.loss, job.counts);
  if (was_graph) this->between_layers();
}

/// Returns the copy of the model that belongs to the queue's current stream.
template <class T>
BasicNetwork<T>& BasicNetwork<T>::on_stream() {
  const std::size_t turn = transfers_ ? memory().queue().stream_index() : 0;
  if (turn == stream_) return *this;
  if (!on_other_streams_.contains(turn)) {
    auto copy = std::make_unique<BasicNetwork>(architecture_, transform_, backend_);
    copy->set_micro_batch(architecture_.micro_batch);
    copy->between_layers = [this] { this->between_layers(); };
    on_other_streams_[turn] = std::move(copy);
  }
  return *on_other_streams_[turn];
}

// Counts the activations and the gradient twice, to allow for activation gradients,
// workspaces and the gradient of a micro-batch.
template <class T>
int64_t BasicNetwork<T>::bytes_per_stream(int64_t batch) const {
  const int64_t samples = architecture_.couples_samples() ? batch : std::min(batch, architecture_.micro_batch);
  return 2 * (samples * architecture_.activation_size() + layout().size()) * int64_t{sizeof(T)};
}

}  // namespace skewbench::train
