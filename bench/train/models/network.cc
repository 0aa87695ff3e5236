// The forward pass, loss and backward pass of a network. A training step enters at enqueue_gradient().
#include "bench/train/models/network.h"

#include <omp.h>

#include <algorithm>
#include <chrono>
#include <exception>
#include <tuple>
#include <utility>

#include "bench/train/models/device_transfers.h"
#include "kernels/elementwise/elementwise.h"

namespace skewbench::train {
namespace {

// The evaluation batch size of epfml/quasi-global-momentum, for norms whose result depends on it.
constexpr int64_t kCoupledEvaluation = 32;

// A GPU needs large micro-batches: 256 samples, or as many as fit into 8 GiB of activations.
constexpr int64_t kDeviceMicroBatch = 256, kDeviceActivationBytes = int64_t{8} << 30;

double now() { return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count(); }

}  // namespace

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
BasicNetwork<T>::BasicNetwork(Architecture architecture, const InputTransform& transform, Backend backend, int threads)
    : architecture_(std::move(architecture)), transform_(transform), backend_(backend), mean_(memory(), std::ssize(transform.mean)),
      scale_(memory(), std::ssize(transform.scale)), losses_(memory()), auxiliary_losses_(memory()), part_(memory()),
      seconds_(architecture_.nodes().size()) {
  const int64_t channels = mean_.size() == architecture_.shape(0).size() ? mean_.size() : architecture_.shape(0).c;
  REQUIRE(mean_.size() == channels && scale_.size() == channels, "an input of {} channels needs as many means and scales, not {} and {}",
          channels, mean_.size(), scale_.size());
  for (const auto& [values, buffer] : {std::pair(&transform.mean, &mean_), std::pair(&transform.scale, &scale_)}) {
    const std::vector<T> converted(values->begin(), values->end());
    memory().upload(buffer->data(), converted.data(), channels * static_cast<int64_t>(sizeof(T)));
  }
  if (memory().on_device()) {
    transfers_ = std::make_unique<DeviceTransfers<T>>(memory());
    architecture_.micro_batch = std::clamp<int64_t>(kDeviceActivationBytes / (4 * architecture_.activation_size()), 1, kDeviceMicroBatch);
  }
  for (const LayerNode& node : architecture_.nodes()) {
    Node& made = nodes_.emplace_back(Node{node, std::get<MakeLayer<T>>(node.factory)(backend_, architecture_, node)});
    const auto find_gradient = [&](const auto& layer) {
      if constexpr (requires { layer.weight; }) {
        const Tensor &weight = layout().tensors()[static_cast<std::size_t>(layer.weight)],
                     &last = layout().tensors()[static_cast<std::size_t>(std::max(layer.weight, layer.bias))];
        made.begin = weight.offset, made.end = last.offset + last.length;
      }
    };
    std::visit(find_gradient, node.kind);
  }
  for (int i = 0; i < architecture_.activations(); ++i) activations_.emplace_back(memory());
  plan_gradients();
  for (std::size_t i = 0; i < slot_sizes_.size(); ++i) slots_.emplace_back(memory());
  for (int i = 1; i < threads; ++i) replicas_.push_back(std::make_unique<BasicNetwork>(architecture_, transform, backend));
}

template <class T>
BasicNetwork<T>::~BasicNetwork() = default;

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
      node.input.slot = slot_of(input) = node.output;  // the output's gradient is overwritten and not freed
    } else {
      if (node.layer->can_accumulate() && slot_of(input) >= 0) node.input = {.slot = slot_of(input), .accumulate = true};
      else node.input = target(input);
      free.push_back(node.output);
    }
    for (const auto& written : {node.input, node.residual})
      if (written.sum >= 0) free.push_back(written.slot);
  }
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
void BasicNetwork<T>::add(int64_t count, const T* term, T* sum) const {
  backend_.run(elementwise::BasicAdd<T>{count, sum, term, sum});
}

/// The training loss. Adds it to `loss` (on a device, download_losses() does) and writes the gradient of the classifier's logits.
template <class T>
void BasicNetwork<T>::add_loss(const LabelledImages<T>& staged, const Node& classifier, double normaliser, T* losses, double& loss) {
  double* const sum = &results_.data()[&classifier - nodes_.data()].loss_sum;
  backend_.run(softmax_cross_entropy::BasicLossAndGradient<T>{staged.count, classes(), activation(classifier.node.output), staged.labels,
                                                              staged.weights, normaliser, losses, slot(classifier.output), sum});
  if (!transfers_) loss += *sum;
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

template <class T>
LayerCall<T> BasicNetwork<T>::layer_call(std::size_t layer, int64_t first, int64_t count) {
  const LayerNode& node = nodes_[layer].node;
  return {count, nodes_[layer].parameters, activation(node.input, first), activation(node.residual, first), activation(node.output, first)};
}

template <class T>
const T* BasicNetwork<T>::forward(const LabelledImages<T>& staged, Layers layers, bool is_evaluation) {
  const double length = architecture_.run_samples;
  const Pass pass{is_evaluation, staged.worker, staged.before, length > 0 ? std::min(1.0, static_cast<double>(staged.before) / length) : 0};
  const Shape& shape = architecture_.shape(0);
  const int64_t n = staged.count;
  if (layers.begin == 0)
    backend_.run(elementwise::BasicImageToReal<T>{n * shape.size() / mean_.size(), mean_.size(),
                                                  staged.changes ? transfers_->augmented(staged) : staged.images, mean_.data(),
                                                  scale_.data(), activation(0)});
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
void BasicNetwork<T>::backward(const LabelledImages<T>& staged, double normaliser, Layers layers, T* gradient, double& loss) {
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
    for (const auto& [target, of] : {std::pair(node.input, node.node.input), std::pair(node.residual, node.node.residual)})
      if (target.sum >= 0) add(n * architecture_.shape(of).size(), slot(target.slot), slot(target.sum));
    seconds_[i].backward += now() - start;
    after_layer();
  }
}

/// Runs forward pass, loss and backward pass over a range that ends with the last layer.
template <class T>
void BasicNetwork<T>::forward_and_backward(const LabelledImages<T>& staged, double normaliser, Layers layers, T* gradient, T* losses,
                                           double& loss) {
  const double start = now();
  forward(staged, layers, /*is_evaluation=*/false);
  add_loss(staged, nodes_.back(), normaliser, losses, loss);
  const double middle = now();
  backward(staged, normaliser, layers, gradient, loss);
  forward_seconds_ += middle - start;
  backward_seconds_ += now() - middle;
}

/// Calls action(i) for i in [0, count), each on its own thread. The calling thread runs i = 0.
template <class T>
template <class Action>
void BasicNetwork<T>::in_parallel(int64_t count, Action action) {
  if (count == 1) return action(0);
  std::exception_ptr error;  // exceptions must not escape the parallel region
#pragma omp parallel for num_threads(count) schedule(static, 1)
  for (int64_t i = 0; i < count; ++i) {
    try {
      action(i);
    } catch (...) {
#pragma omp critical
      error = std::current_exception();
    }
  }
  if (error) std::rethrow_exception(error);
}

template <class T>
void BasicNetwork<T>::gradient_of(const LabelledImages<T>& samples, int64_t first, int64_t count, T* gradient, T* losses, double& loss) {
  allocate(count);
  const LabelledImages<T> staged = stage(samples, first, count);
  repeat(Work::gradient, all(), staged, gradient, {first, samples.count}, [&] {
    forward_and_backward(staged, static_cast<double>(samples.count), all(), gradient, losses + first, loss);
    if (first == 0) zero_gaps(gradient);  // those of part_ are never written
  });
  download_losses(all(), loss);
}

/// Splits the samples into parts of `step` and calls part(thread, first sample, count) in rounds of one part per thread. After each
/// round, after(begin, end) receives the range of threads whose results must be added to those of the first part.
template <class T>
template <class Part, class After>
void BasicNetwork<T>::in_parts(int64_t samples, int64_t step, Part part, After after) {
  const int64_t parts = (samples + step - 1) / step;
  const int64_t threads = omp_in_parallel() ? 1 : std::min(parts, std::ssize(replicas_) + 1);  // in a nested call the replicas are busy
  for (int64_t done = 0; done < parts; done += threads) {
    const int64_t count = std::min(threads, parts - done);
    in_parallel(count, [&](int64_t thread) {
      const int64_t first = (done + thread) * step;
      part(thread, first, std::min(step, samples - first));
    });
    after(done == 0 ? 1 : 0, count);
  }
}

/// Adds [begin, end) of the part_ of threads first .. count-1 to `gradient`, in that order. Running statistics come from the first part.
template <class T>
void BasicNetwork<T>::add_parts(int64_t first, int64_t count, int64_t begin, int64_t end, T* gradient) {
  if (first == count) return;
  in_parallel(count, [&](int64_t range) {
    const int64_t from = begin + (end - begin) * range / count, to = begin + (end - begin) * (range + 1) / count;
    for (int64_t i = first; i < count; ++i) add(to - from, on_thread(i).part_.data() + from, gradient + from);
  });
}

template <class T>
void BasicNetwork<T>::enqueue_gradient(const T* parameters, const LabelledImages<T>& samples, T* gradient, double& loss) {
  if (&on_stream() != this) return on_stream().enqueue_gradient(parameters, samples, gradient, loss);
  const int64_t n = samples.count;
  REQUIRE(n >= 1, "the batch size must be positive, got {}", n);
  losses_.at_least(n);
  loss = 0;
  set_parameters(parameters, all());
  std::vector<double> loss_of(replicas_.size() + 1);
  in_parts(
      n, architecture_.couples_samples() ? n : architecture_.micro_batch,
      [&](int64_t thread, int64_t first, int64_t count) {
        BasicNetwork& network = on_thread(thread);
        network.gradient_of(samples, first, count, first == 0 ? gradient : network.part_.at_least(layout().size()), losses_.data(),
                            replicas_.empty() ? loss : loss_of[static_cast<std::size_t>(thread)]);  // a device adds to it later
      },
      [&](int64_t first, int64_t count) {
        add_parts(first, count, 0, layout().statistics_begin(), gradient);
        for (double& part : loss_of) loss += std::exchange(part, 0);
      });
}

template <class T>
const T* BasicNetwork<T>::forward_to(int cut, const T* parameters, const LabelledImages<T>& samples) {
  const Layers first{0, static_cast<std::size_t>(cut)};
  allocate(samples.count);
  set_parameters(parameters, first);
  const LabelledImages<T> staged = stage(samples, 0, samples.count);
  repeat(Work::forward_to, first, staged, nullptr, {}, [&] { forward(staged, first, /*is_evaluation=*/false); });
  return activation(cut);
}

template <class T>
const T* BasicNetwork<T>::learn_from(int cut, const T* parameters, const T* crossing, const LabelledImages<T>& labels, T* gradient,
                                     double& loss) {
  const Layers last{static_cast<std::size_t>(cut), nodes_.size()};
  const int64_t n = labels.count;
  allocate(n);
  losses_.at_least(n);
  set_parameters(parameters, last);
  if (crossing != activation(cut)) backend_.copy(activation(cut), crossing, n * architecture_.shape(cut).size());
  const LabelledImages<T> staged = stage(labels, 0, n);
  repeat(Work::learn_from, last, staged, gradient, {},
         [&] { forward_and_backward(staged, static_cast<double>(n), last, gradient, losses_.data(), loss); });
  download_losses(last, loss);
  return slot(nodes_[last.begin - 1].output);
}

template <class T>
void BasicNetwork<T>::backward_from(int cut, const T* cut_gradient, int64_t n, T* gradient) {
  const Layers first{0, static_cast<std::size_t>(cut)};
  T* const place = slot(nodes_[first.end - 1].output);
  if (cut_gradient != place) backend_.copy(place, cut_gradient, n * architecture_.shape(cut).size());
  double none = 0;
  const LabelledImages<T> staged{n, nullptr, nullptr, nullptr};
  repeat(Work::backward_from, first, staged, gradient, {}, [&] { backward(staged, 1, first, gradient, none); });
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

template <class T>
double BasicNetwork<T>::loss_and_gradient(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels, const T* weights,
                                          T* gradient, T* losses) {
  double loss = 0;
  enqueue_gradient(parameters, {n, images, labels, weights}, gradient, loss);
  settle();
  if (losses) memory().download(losses, on_stream().losses_.data(), n * static_cast<int64_t>(sizeof(T)));
  return loss;
}

template <class T>
auto BasicNetwork<T>::evaluate(const T* parameters, int64_t n, const uint8_t* images, const int32_t* labels) -> Evaluation {
  if (&on_stream() != this) return on_stream().evaluate(parameters, n, images, labels);
  using Sums = softmax_cross_entropy::Evaluation;
  Sums total;
  std::vector<Sums> sums(replicas_.size() + 1);
  set_parameters(parameters, all());
  in_parts(
      n, architecture_.couples_evaluated_samples() ? kCoupledEvaluation : architecture_.micro_batch,
      [&](int64_t thread, int64_t first, int64_t count) {
        BasicNetwork& network = on_thread(thread);
        network.allocate(count);
        const LabelledImages<T> part = network.stage({n, images, labels, nullptr}, first, count);
        Sums* const result = transfers_ ? results_.data() : &sums[static_cast<std::size_t>(thread)];
        repeat(Work::evaluation, all(), part, nullptr, {}, [&] {
          const T* const logits = network.forward(part, all(), /*is_evaluation=*/true);
          backend_.run(softmax_cross_entropy::BasicEvaluate<T>{count, classes(), logits, part.labels, result});
        });
        if (transfers_) transfers_->add_later(result, total.loss_sum, &total);
      },
      [&](int64_t, int64_t) {
        for (Sums& part : sums) total += std::exchange(part, {});
      });
  settle();
  return {total.loss_sum, static_cast<double>(total.correct), static_cast<double>(total.correct_top5)};
}

template <class T>
void BasicNetwork<T>::enqueue_gradient(const T* parameters, const Batch& batch, T* gradient, double& loss) {
  REQUIRE(batch.samples && batch.labels, "a network needs images and labels; this batch of {} has none", batch.count);
  REQUIRE(!batch.changes || changes_images(), "a network on the host cannot augment its {} images", batch.count);
  const std::vector<T> weights(batch.weights, batch.weights + (batch.weights ? batch.count : 0));
  const LabelledImages<T> samples{batch.count,   reinterpret_cast<const uint8_t*>(batch.samples),
                                  batch.labels,  batch.weights ? weights.data() : nullptr,
                                  batch.changes, batch.change,
                                  batch.worker,  batch.before};
  enqueue_gradient(parameters, samples, gradient, loss);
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
  return evaluate(parameters, samples.count, reinterpret_cast<const uint8_t*>(samples.samples), samples.labels);
}

template class BasicNetwork<float>;
template class BasicNetwork<double>;

}  // namespace skewbench::train
