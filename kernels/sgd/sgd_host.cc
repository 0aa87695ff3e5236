// Optimiser step on the CPU. Each kind of step has its own branch-free, vectorised loop that passes over
// each array once.
#include <algorithm>
#include <cmath>

#include "kernels/base/layout.h"
#include "kernels/sgd/sgd.h"

namespace skewbench::sgd {
namespace {

// x and out may be identical but never partially overlap. `omp simd` allows that, unlike __restrict.
template <class T>
void plain(int64_t count, T learning_rate, T decay, const T* x, const T* gradient, T* out) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) out[i] = std::fma(-learning_rate, std::fma(decay, x[i], gradient[i]), x[i]);
}

template <bool kNesterov, bool kStore, class T>
void with_momentum(int64_t count, T learning_rate, T decay, T beta, const T* x, const T* gradient, T* momentum,
                   T* out) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) {
    const T g = std::fma(decay, x[i], gradient[i]);
    const T m = std::fma(beta, momentum[i], g);
    const T direction = kNesterov ? std::fma(beta, m, g) : m;
    if constexpr (kStore) momentum[i] = m;
    out[i] = std::fma(-learning_rate, direction, x[i]);
  }
}

template <bool kStore, bool kStoreSecond, class T>
void adam(int64_t count, T learning_rate, T decay, T adamw_decay, const AdamFactors<T> f, const T* x, const T* gradient,
          T* momentum, T* second, T* out) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) {
    const T g = std::fma(decay, x[i], gradient[i]);
    const T m = std::fma(f.momentum, momentum[i], f.weight * g);
    const T v = std::fma(f.second_momentum, second[i], f.second_weight * g * g);
    if constexpr (kStore) momentum[i] = m;
    if constexpr (kStoreSecond) second[i] = v;
    out[i] =
        std::fma(-learning_rate, std::fma(adamw_decay, x[i], m / std::fma(std::sqrt(v), f.scale, f.epsilon)), x[i]);
  }
}

template <class T>
void update_statistic(int64_t count, T weight, const T* x, const T* statistic, T* out) {
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) out[i] = std::fma(weight, statistic[i] - x[i], x[i]);
}

}  // namespace

template <class T>
void run_host(const BasicStep<T>& a) {
  const T beta = static_cast<T>(a.options.momentum);
  auto with_momentum_version =
      a.options.nesterov ? (a.update_momentum ? &with_momentum<true, true, T> : &with_momentum<true, false, T>)
                         : (a.update_momentum ? &with_momentum<false, true, T> : &with_momentum<false, false, T>);
  auto adam_version = a.update_momentum ? (a.update_second_moment ? &adam<true, true, T> : &adam<true, false, T>)
                                        : (a.update_second_moment ? &adam<false, true, T> : &adam<false, false, T>);
  int64_t next = 0;  // first element that is not written yet
  for (const Tensor& tensor : a.table.layout->tensors()) {
    std::fill(a.x_out + next, a.x_out + tensor.offset, T(0));
    next = tensor.offset + tensor.length;
    const T* const from = a.x + tensor.offset;
    const T* const g = a.gradient + tensor.offset;
    T* const out = a.x_out + tensor.offset;
    const T learning_rate = static_cast<T>(a.options.lr * tensor.lr_multiplier);
    const T decay = static_cast<T>(a.options.weight_decay * tensor.decay_multiplier);
    if (tensor.kind == TensorKind::running_statistic) {
      if (!a.options.frozen_statistics)
        update_statistic(tensor.length, static_cast<T>(a.options.statistic_momentum), from, g, out);
      else if (out != from)
        std::copy_n(from, tensor.length, out);
    } else if (a.second_moment) {
      const T adamw_decay = a.options.decoupled_decay ? decay : 0;
      adam_version(tensor.length, learning_rate, decay - adamw_decay, adamw_decay, AdamFactors<T>(a.options), from, g,
                   a.momentum + tensor.offset, a.second_moment + tensor.offset, out);
    } else if (a.momentum && beta != 0) {
      with_momentum_version(tensor.length, learning_rate, decay, beta, from, g, a.momentum + tensor.offset, out);
    } else {
      plain(tensor.length, learning_rate, decay, from, g, out);
    }
  }
  std::fill(a.x_out + next, a.x_out + a.table.layout->size(), T(0));
}

template void run_host(const BasicStep<float>&);
template void run_host(const BasicStep<double>&);

}  // namespace skewbench::sgd
