// A model's construction and entry points. A training step enters at enqueue_gradient(),
// or on a device at enqueue_step().
#include "bench/train/models/network.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "bench/train/models/network_device.h"
#include "bench/train/models/network_passes.h"
#include "bench/train/models/network_threads.h"
#include "bench/train/step/chance_level.h"

namespace skewbench::train {
namespace {

// The evaluation batch size of epfml/quasi-global-momentum, for norms whose result depends on it.
constexpr int64_t kCoupledEvaluation = 32;

// A GPU needs large micro-batches: 256 samples, or as many as fit into 8 GiB of activations.
constexpr int64_t kDeviceMicroBatch = 256, kDeviceActivationBytes = int64_t{8} << 30;

}  // namespace

template <class T>
BasicNetwork<T>::BasicNetwork(Architecture architecture, const InputTransform& transform, Backend backend, int threads)
    : architecture_(std::move(architecture)), transform_(transform), backend_(backend),
      mean_(memory(), std::ssize(transform.mean)), scale_(memory(), std::ssize(transform.scale)), losses_(memory()),
      auxiliary_losses_(memory()), part_(memory()), seconds_(architecture_.nodes().size()) {
  const int64_t channels = mean_.size() == architecture_.shape(0).size() ? mean_.size() : architecture_.shape(0).c;
  REQUIRE(mean_.size() == channels && scale_.size() == channels,
          "an input of {} channels needs as many means and scales, not {} and {}", channels, mean_.size(),
          scale_.size());
  for (const auto& [values, buffer] : {std::pair(&transform.mean, &mean_), std::pair(&transform.scale, &scale_)}) {
    const std::vector<T> converted(values->begin(), values->end());
    memory().upload(buffer->data(), converted.data(), channels * static_cast<int64_t>(sizeof(T)));
  }
  if (memory().on_device()) {
    transfers_ = std::make_unique<DeviceTransfers<T>>(memory());
    architecture_.micro_batch =
        std::clamp<int64_t>(kDeviceActivationBytes / (4 * architecture_.activation_size()), 1, kDeviceMicroBatch);
  }
  for (const LayerNode& node : architecture_.nodes()) {
    Node& made = nodes_.emplace_back(Node{node, std::get<MakeLayer<T>>(node.factory)(backend_, architecture_, node)});
    const auto find_gradient = [&](const auto& layer) {
      if constexpr (requires { layer.weight; }) {
        const Tensor &weight = layout().tensors()[static_cast<std::size_t>(layer.weight)],
                     &last = layout().tensors()[static_cast<std::size_t>(std::max(layer.weight, layer.bias))];
        made.begin = weight.offset;
        made.end = last.offset + last.length;
      }
    };
    std::visit(find_gradient, node.kind);
  }
  for (int i = 0; i < architecture_.activations(); ++i) activations_.emplace_back(memory());
  plan_gradients();
  for (std::size_t i = 0; i < slot_sizes_.size(); ++i) slots_.emplace_back(memory());
  for (int i = 1; i < threads; ++i)
    replicas_.push_back(std::make_unique<BasicNetwork>(architecture_, transform, backend));
}

template <class T>
BasicNetwork<T>::~BasicNetwork() = default;

template <class T>
std::string BasicNetwork<T>::why_no_batch_of_one() const {
  const LayerNode* const norm = architecture_.batch_norm_of_one_pixel(/*is_evaluation=*/false);
  return norm ? fmt::format("the batch statistics of {} would cover one value per channel", norm->name) : "";
}

template <class T>
std::string BasicNetwork<T>::why_no_evaluation_of(int64_t samples) const {
  const LayerNode* const norm = architecture_.batch_norm_of_one_pixel(/*is_evaluation=*/true);
  if (!norm || samples % kCoupledEvaluation != 1) return "";
  return fmt::format(
      "batches of {} leave one sample over, for which the batch statistics of {} would cover one value per channel",
      kCoupledEvaluation, norm->name);
}

template <class T>
void BasicNetwork<T>::allocate(int64_t samples) {
  if (samples <= capacity_) return;
  for (int i = 0; i < architecture_.activations(); ++i)
    activations_[static_cast<std::size_t>(i)].at_least(samples * architecture_.shape(i).size());
  for (std::size_t i = 0; i < slots_.size(); ++i) slots_[i].at_least(samples * slot_sizes_[i]);
  capacity_ = samples;
}

template <class T>
int64_t BasicNetwork<T>::reserved_bytes(int64_t batch) const {
  int64_t per_sample = 0;
  for (int i = 0; i < architecture_.activations(); ++i) per_sample += architecture_.shape(i).size();
  for (const int64_t size : slot_sizes_) per_sample += size;
  return std::max<int64_t>(0, reserved_samples(batch) - capacity_) * per_sample * int64_t{sizeof(T)};
}

template <class T>
void BasicNetwork<T>::set_micro_batch(int64_t samples) {
  REQUIRE(samples >= 1, "the micro-batch size must be positive, got {}", samples);
  architecture_.micro_batch = samples;
  for (const auto& other : replicas_) other->set_micro_batch(samples);
  for (const auto& other : on_other_streams_) other.second->set_micro_batch(samples);
}

template <class T>
void BasicNetwork<T>::set_parameters(const T* parameters, Layers layers) {
  for (std::size_t i = layers.begin; i < layers.end; ++i) {
    nodes_[i].parameters = parameters;
    nodes_[i].layer->parameters_changed();
  }
  for (const auto& other : replicas_) other->set_parameters(parameters, layers);
}

template <class T>
void BasicNetwork<T>::begin_gradient(const T* parameters, int64_t samples, double& loss) {
  REQUIRE(samples >= 1, "the batch size must be positive, got {}", samples);
  losses_.at_least(samples);
  loss = 0;
  set_parameters(parameters, all());
}

template <class T>
void BasicNetwork<T>::micro_batch_gradient(const LabelledImages<T>& samples, int64_t first, int64_t count, T* gradient,
                                           T* losses, double& loss, sgd::BasicStep<T>* update) {
  allocate(count);
  const Job job{Work::gradient, all(), gradient, &loss, nullptr, update, first, samples.count};
  run(job, samples.part(first, count, architecture_.shape(0)), [&](const LabelledImages<T>& staged) {
    forward_and_backward(staged, static_cast<double>(samples.count), all(), gradient, losses + first, loss);
    if (first == 0) zero_gaps(gradient);  // those of part_ are never written
  });
}

template <class T>
bool BasicNetwork<T>::enqueue_step(const LabelledImages<T>& samples, T* gradient, sgd::BasicStep<T> update,
                                   double& loss) {
  if (!transfers_ || (samples.count > architecture_.micro_batch && !architecture_.couples_samples())) return false;
  BasicNetwork& network = on_stream();
  network.begin_gradient(update.x, samples.count, loss);
  network.micro_batch_gradient(samples, 0, samples.count, gradient, network.losses_.data(), loss, &update);
  return true;
}

template <class T>
void BasicNetwork<T>::enqueue_gradient(const T* parameters, const LabelledImages<T>& samples, T* gradient,
                                       double& loss) {
  if (&on_stream() != this) return on_stream().enqueue_gradient(parameters, samples, gradient, loss);
  const int64_t n = samples.count;
  begin_gradient(parameters, n, loss);
  std::vector<double> thread_losses(replicas_.size() + 1);
  in_parts(
      n, architecture_.couples_samples() ? n : architecture_.micro_batch,
      [&](int64_t thread, int64_t first, int64_t count) {
        BasicNetwork& network = on_thread(thread);
        // A device adds to the loss later.
        network.micro_batch_gradient(samples, first, count,
                                     first == 0 ? gradient : network.part_.at_least(layout().size()), losses_.data(),
                                     replicas_.empty() ? loss : thread_losses[static_cast<std::size_t>(thread)]);
      },
      [&](int64_t first, int64_t count) {
        add_parts(first, count, 0, layout().statistics_begin(), gradient);
        for (double& part : thread_losses) loss += std::exchange(part, 0);
      });
}

template <class T>
const T* BasicNetwork<T>::forward_to(int cut, const T* parameters, const LabelledImages<T>& samples) {
  const Layers first{0, static_cast<std::size_t>(cut)};
  allocate(samples.count);
  set_parameters(parameters, first);
  run({Work::forward_to, first}, samples,
      [&](const LabelledImages<T>& staged) { forward(staged, first, /*is_evaluation=*/false); });
  return activation(cut);
}

template <class T>
const T* BasicNetwork<T>::learn_from(int cut, const T* parameters, const T* crossing, const LabelledImages<T>& labels,
                                     T* gradient, double& loss) {
  const Layers last{static_cast<std::size_t>(cut), nodes_.size()};
  const int64_t n = labels.count;
  allocate(n);
  losses_.at_least(n);
  set_parameters(parameters, last);
  if (crossing != activation(cut)) backend_.copy(activation(cut), crossing, n * architecture_.shape(cut).size());
  run({Work::learn_from, last, gradient, &loss}, labels, [&](const LabelledImages<T>& staged) {
    forward_and_backward(staged, static_cast<double>(n), last, gradient, losses_.data(), loss);
  });
  return slot(nodes_[last.begin - 1].output);
}

template <class T>
void BasicNetwork<T>::backward_from(int cut, const T* cut_gradient, int64_t n, T* gradient) {
  const Layers first{0, static_cast<std::size_t>(cut)};
  T* const place = slot(nodes_[first.end - 1].output);
  if (cut_gradient != place) backend_.copy(place, cut_gradient, n * architecture_.shape(cut).size());
  double none = 0;
  run({Work::backward_from, first, gradient}, {n, nullptr, nullptr, nullptr},
      [&](const LabelledImages<T>& staged) { backward(staged, 1, first, gradient, none); });
}

template <class T>
double BasicNetwork<T>::loss_and_gradient(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels,
                                          const T* weights, T* gradient, T* losses) {
  double loss = 0;
  enqueue_gradient(parameters, {n, images, labels, weights}, gradient, loss);
  settle();
  if (losses) memory().download(losses, on_stream().losses_.data(), n * static_cast<int64_t>(sizeof(T)));
  return loss;
}

/// Scores the logits of the latest forward pass one by one, on the host.
template <class T>
void BasicNetwork<T>::read_hits(int64_t count, const int32_t* labels, uint8_t* hits) {
  std::vector<T> logits(static_cast<std::size_t>(count * classes()));
  memory().download(logits.data(), activation(static_cast<int>(nodes_.size())),
                    std::ssize(logits) * int64_t{sizeof(T)});
  for (int64_t k = 0; k < count; ++k) {
    softmax_cross_entropy::Evaluation one;
    run_ref(softmax_cross_entropy::BasicEvaluate<T>{1, classes(), logits.data() + k * classes(), labels + k, &one});
    hits[k] = one.correct == 1;
  }
}

template <class T>
auto BasicNetwork<T>::evaluate(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels,
                               uint8_t* hits) -> Evaluation {
  if (&on_stream() != this) return on_stream().evaluate(parameters, n, images, labels, hits);
  using Sums = softmax_cross_entropy::Evaluation;
  Sums total;
  const LabelledImages<T> samples{n, images, labels, nullptr};
  const Job job{Work::evaluation, all(), nullptr, &total.loss_sum, &total};
  std::vector<Sums> sums(replicas_.size() + 1);
  set_parameters(parameters, all());
  in_parts(
      n, architecture_.couples_evaluated_samples() ? kCoupledEvaluation : architecture_.micro_batch,
      [&](int64_t thread, int64_t first, int64_t count) {
        BasicNetwork& network = on_thread(thread);
        network.allocate(count);
        Sums* const result = transfers_ ? results_.data() + nodes_.size() - 1 : &sums[static_cast<std::size_t>(thread)];
        run(job, samples.part(first, count, architecture_.shape(0)), [&](const LabelledImages<T>& part) {
          const T* const logits = network.forward(part, all(), /*is_evaluation=*/true);
          backend_.run(softmax_cross_entropy::BasicEvaluate<T>{count, classes(), logits, part.labels, result});
        });
        if (hits) network.read_hits(count, labels + first, hits + first);
      },
      [&](int64_t, int64_t) {
        for (Sums& part : sums) total += std::exchange(part, {});
      });
  settle();
  return Evaluation::from_sums(n, total.loss_sum, static_cast<double>(total.correct),
                               static_cast<double>(total.correct_top5));
}

template <class T>
LabelledImages<T> BasicNetwork<T>::as_images(const Batch& batch) {
  REQUIRE(batch.samples && batch.labels, "a model needs images and labels; this batch of {} has none", batch.count);
  REQUIRE(!batch.changes || changes_images(), "a model on the host cannot augment its {} images", batch.count);
  weights_.assign(batch.weights, batch.weights + (batch.weights ? batch.count : 0));
  return {batch.count,   reinterpret_cast<const uint8_t*>(batch.samples),
          batch.labels,  batch.weights ? weights_.data() : nullptr,
          batch.changes, batch.change,
          batch.worker,  batch.before};
}

template <class T>
void BasicNetwork<T>::enqueue_gradient(const T* parameters, const Batch& batch, T* gradient, double& loss) {
  enqueue_gradient(parameters, as_images(batch), gradient, loss);
}

template <class T>
bool BasicNetwork<T>::enqueue_step(const Batch& batch, T* gradient, const sgd::BasicStep<T>& update, double& loss) {
  return enqueue_step(as_images(batch), gradient, update, loss);
}

template <class T>
double BasicNetwork<T>::loss_and_gradient(const T* parameters, const Batch& batch, T* gradient) {
  double loss = 0;
  enqueue_gradient(parameters, batch, gradient, loss);
  settle();
  return loss;
}

template <class T>
Evaluation BasicNetwork<T>::evaluate(const T* parameters, const Batch& samples) {
  std::vector<uint8_t> hits(samples.correct_by_class.empty() ? 0 : static_cast<std::size_t>(samples.count));
  const auto* const images = reinterpret_cast<const uint8_t*>(samples.samples);
  Evaluation sums = evaluate(parameters, samples.count, images, samples.labels, hits.empty() ? nullptr : hits.data());
  for (std::size_t k = 0; k < hits.size(); ++k)
    samples.correct_by_class[static_cast<std::size_t>(samples.labels[k])] += hits[k];
  sums.is_at_chance =
      is_at_chance_level(sums.accuracy(), class_shares({samples.labels, static_cast<std::size_t>(samples.count)}));
  return sums;
}

template class BasicNetwork<float>;
template class BasicNetwork<double>;

}  // namespace skewbench::train
