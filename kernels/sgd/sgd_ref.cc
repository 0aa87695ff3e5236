#include <cmath>

#include "kernels/base/layout.h"
#include "kernels/sgd/sgd.h"

namespace skewbench::sgd {

template <class T>
void run_ref(const BasicStep<T>& a) {
  const AdamFactors<T> adam(a.options);
  int64_t next = 0;  // first element that is not written yet
  for (const Tensor& tensor : a.table.layout->tensors()) {
    const T learning_rate = static_cast<T>(a.options.lr * tensor.lr_multiplier);
    const T decay = static_cast<T>(a.options.weight_decay * tensor.decay_multiplier);
    const T adamw_decay = a.second_moment && a.options.decoupled_decay ? decay : 0;
    const T beta = static_cast<T>(a.options.momentum);
    for (; next < tensor.offset; ++next) a.x_out[next] = 0;
    for (; next < tensor.offset + tensor.length; ++next) {
      if (tensor.kind == TensorKind::running_statistic) {
        a.x_out[next] = a.options.frozen_statistics ? a.x[next]
                                                    : std::fma(static_cast<T>(a.options.statistic_momentum),
                                                               a.gradient[next] - a.x[next], a.x[next]);
        continue;
      }
      const T g = std::fma(decay - adamw_decay, a.x[next], a.gradient[next]);
      T direction = g;
      if (a.second_moment) {
        const T m = std::fma(adam.momentum, a.momentum[next], adam.weight * g);
        const T v = std::fma(adam.second_momentum, a.second_moment[next], adam.second_weight * g * g);
        direction = std::fma(adamw_decay, a.x[next], m / std::fma(std::sqrt(v), adam.scale, adam.epsilon));
        if (a.update_momentum) a.momentum[next] = m;
        if (a.update_second_moment) a.second_moment[next] = v;
      } else if (a.momentum && beta != 0) {
        const T m = std::fma(beta, a.momentum[next], g);
        direction = a.options.nesterov ? std::fma(beta, m, g) : m;
        if (a.update_momentum) a.momentum[next] = m;
      }
      a.x_out[next] = std::fma(-learning_rate, direction, a.x[next]);
    }
  }
  for (; next < a.table.layout->size(); ++next) a.x_out[next] = 0;
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicStep);

}  // namespace skewbench::sgd
