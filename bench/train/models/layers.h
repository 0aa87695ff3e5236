// The interface between a model and its layers. layers.cc and norms.cc implement it.
#pragma once

#include <memory>

#include "bench/train/models/architecture.h"
#include "kernels/batch_norm/batch_renorm.h"
#include "kernels/device/queue.h"

namespace skewbench::train {

enum class Kernels { host, ref };  ///< the optimised CPU kernels, or the references

/// Selects the implementation of every operation: reference, host or device.
struct Backend {
  Backend(Kernels kernels) : is_reference(kernels == Kernels::ref) {}
  Backend(device::Queue& queue) : memory(queue) {}  ///< the queue must outlive the model

  template <class Arguments>
  void run(const Arguments& arguments) const {
    if (is_reference)
      run_ref(arguments);
    else
      device::run(memory, arguments);
  }
  template <class T>
  void copy(T* to, const T* from, int64_t count) const {
    memory.copy(to, from, count * int64_t{sizeof(T)});
  }

  Memory memory;  ///< holds parameters, gradients and activations
  bool is_reference = false;
};

/// The layers' arguments that change with every batch. A CUDA graph would freeze them, so it uploads them instead.
struct PassScalars {
  uint32_t dropout_step;  ///< the low 32 bits of Pass::before
  batch_norm::RenormLimits renorm_limits;
};

/// The limits of batch renormalisation for a worker that has drawn `before` samples.
batch_norm::RenormLimits renorm_limits(const Architecture& architecture, int64_t before);

/// The position of a forward pass in the run. It keys the layers' random numbers,
/// so they do not depend on ranks or micro-batches.
struct Pass {
  bool is_evaluation = false;
  int worker = 0;
  int64_t before = 0;  ///< samples that the worker has drawn before these
  /// In device memory if the pass may become a CUDA graph, and otherwise null. Workers share no graphs.
  const PassScalars* uploaded = nullptr;
};

/// The arrays of one forward or backward call on n samples, in the backend's memory.
template <class T>
struct LayerCall {
  int64_t n;
  const T* parameters;  ///< the whole flat vector
  const T* x;
  const T* residual;  ///< the second input, or null
  T* y;               ///< overlaps neither input

  // Backward only.
  T* dy = nullptr;          ///< may be overwritten
  T* dx = nullptr;          ///< null if not needed; may alias dy if gradient_in_place()
  T* dresidual = nullptr;   ///< null without a second input
  T* gradient = nullptr;    ///< the whole flat vector; the layer overwrites its own tensors
  bool accumulate = false;  ///< add to dx instead of overwriting it; only if can_accumulate()
};

/// A layer holds only caches and what backward() needs from forward(), so all workers of a rank can share it.
template <class T>
class Layer {
 public:
  virtual ~Layer() = default;
  virtual void forward(const LayerCall<T>& call, const Pass& pass) = 0;
  virtual void backward(const LayerCall<T>& call) = 0;  ///< follows a training forward() on the same x and y
  virtual void parameters_changed() {}  ///< called once per gradient or evaluation, before the first forward()
  virtual bool gradient_in_place() const { return false; }
  virtual bool can_accumulate() const { return false; }  ///< can add to dx, which saves a pass if x has several readers
};

/// The second base class of every layer: its backend and its place in the model.
struct LayerContext : Backend {
  LayerContext(const Backend& backend, const Architecture& network, const LayerNode& own_node)
      : Backend(backend), architecture(network), node(own_node), shape(network.shape(own_node.output)) {}

  /// Returns tensor `index` of a flat vector, or null for index -1.
  template <class T>
  T* tensor(T* vector, int index) const {
    return index < 0 ? nullptr : vector + architecture.layout().tensor(index).offset;
  }

  const Architecture& architecture;
  const LayerNode& node;
  const Shape shape;  ///< output shape
};

template <template <class> class Class, class T>
std::unique_ptr<Layer<T>> construct_layer(const Backend& backend, const Architecture& architecture,
                                          const LayerNode& node) {
  return std::make_unique<Class<T>>(backend, architecture, node);
}

/// The factory that Architecture::add_node() uses to instantiate a layer class.
template <template <class> class Class>
inline constexpr LayerFactory kFactory{construct_layer<Class, float>, construct_layer<Class, double>};

}  // namespace skewbench::train
