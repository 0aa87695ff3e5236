// Stochastic gradient descent with heavy-ball or Nesterov momentum, and Adam; weight decay and multipliers per tensor,
// on the flat vector.
//
// Each element of a trainable tensor is updated in T in exactly this order, so all implementations are bit-identical:
//   g  = fma(decay, x, gradient)          decay = T(weight_decay * decay_multiplier)
//   m' = fma(momentum, m, g)              dampening 0; m starts at zero
//   d  = nesterov ? fma(momentum, m', g) : m'
//   x_out = fma(-learning_rate, d, x)     learning_rate = T(lr * lr_multiplier)
// Without momentum (no buffer, or momentum == 0) d = g. Source: epfml/relaysgd, algorithms/base_optimizers.py (SGD).
//
// A second moment v selects Adam (Kingma and Ba, ICLR 2015).
// It follows torch.optim.Adam, with weight decay added to the gradient:
//   m' = fma(momentum, m, weight * g)
//   v' = fma(second_momentum, v, (second_weight * g) * g)
//   d  = m' / fma(sqrt(v'), scale, epsilon)      both moments' corrections are in scale and epsilon: AdamFactors below
//   x_out = fma(-learning_rate, fma(adamw_decay, x, d), x)    adamw_decay = 0
// decoupled_decay selects AdamW (Loshchilov and Hutter, ICLR 2019; torch.optim.AdamW): adamw_decay = decay, and g
// takes a decay of 0. PyTorch multiplies x by 1 - learning_rate * decay instead, which is 1 in float if the product is
// below 3e-8.
#pragma once

#include <cmath>
#include <cstdint>

#include "kernels/device/versions.h"

namespace skewbench {
class Layout;
}

namespace skewbench::sgd {

struct Options {
  double lr = 0.1;
  double momentum = 0.9;
  double weight_decay = 0;
  bool nesterov = true;
  double statistic_momentum = 0.1;  ///< weight of the batch statistic in the running statistic
  bool frozen_statistics = false;   ///< running statistics stay as they are

  // Adam only. It ignores `nesterov`.
  double second_momentum = 0.999;
  double epsilon = 1e-8;
  bool dampened = true;  ///< scales g by 1 - momentum in the first moment; false in the published quasi-global Adam
  bool decoupled_decay = false;                        ///< AdamW: weight decay bypasses the moments
  double first_correction = 1, second_correction = 1;  ///< bias corrections of the two moments

  /// Sets the bias corrections for a step, counted from 0.
  void correct_moments(int64_t step) {
    first_correction = 1 - std::pow(momentum, static_cast<double>(step + 1));
    second_correction = 1 - std::pow(second_momentum, static_cast<double>(step + 1));
  }
};

/// Adam's factors in T.
template <class T>
struct AdamFactors {
  explicit AdamFactors(const Options& o)
      : momentum(static_cast<T>(o.momentum)), weight(static_cast<T>(o.dampened ? 1 - o.momentum : 1)),
        second_momentum(static_cast<T>(o.second_momentum)), second_weight(static_cast<T>(1 - o.second_momentum)),
        scale(static_cast<T>(o.first_correction / std::sqrt(o.second_correction))),
        epsilon(static_cast<T>(o.first_correction * o.epsilon)) {}
  T momentum, weight, second_momentum, second_weight, scale, epsilon;
};

/// The options, as a kernel reads them from device memory.
struct Scalars {
  explicit Scalars(const Options& o) : options(o), adam(o) {}
  Options options;
  AdamFactors<float> adam;
};

/// A tensor of the layout, as a kernel reads it.
struct Range {
  int64_t begin, end;  ///< the tensor
  int64_t next;        ///< end of the gap after the tensor
  double lr_multiplier, decay_multiplier;
  int32_t is_statistic;
};

/// The work of one block of v2: at most kChunk elements of one range, gap included.
inline constexpr int64_t kChunk = 1024;
struct Chunk {
  int64_t begin;
  int32_t range;
  int32_t quads;  ///< groups of four elements, gap included
  int32_t whole;  ///< groups that are entirely inside the tensor
};

/// The tensors of the flat vector. The host needs only `layout`; DeviceLayout fills in the rest.
struct Table {
  const Layout* layout;
  const Range* ranges = nullptr;  ///< device memory, disjoint and in the vector's order
  int64_t range_count = 0;
  const Chunk* chunks = nullptr;
  int64_t chunk_count = 0;
  int64_t size = 0;        ///< elements of the flat vector, gaps included
  int64_t parameters = 0;  ///< trainable elements
  int64_t statistics = 0;  ///< elements of running statistics
};

/// One step on flat vectors of layout.size() elements. A device handles all tensors in one launch.
/// - Gaps between tensors are zeroed in x_out and untouched in the other vectors.
/// - m' is stored only if update_momentum: quasi-global momentum uses m' for this step but keeps m.
///   SGD does not touch the buffer if options.momentum == 0.
/// - second_moment selects Adam, which also needs `momentum`. v' is stored only if update_second_moment.
///   With lr = 0 only the moments change; quasi-global Adam uses this to fold in the step as it is after the exchange.
/// - For a running statistic, `gradient` holds the batch statistic s, and x_out = fma(statistic_momentum, s - x, x),
///   or x if frozen_statistics. Its momentum is untouched.
template <class T>
struct BasicStep {
  Table table;
  Options options;
  const T* x;
  const T* gradient;
  T* momentum;  ///< null: no momentum
  T* x_out;     ///< may alias x
  bool update_momentum;
  T* second_moment = nullptr;  ///< non-null selects Adam
  bool update_second_moment = true;
  /// Device memory that replaces `options`, so that one CUDA graph serves every learning rate.
  const Scalars* uploaded = nullptr;

  bool uses_momentum() const { return second_moment || (momentum && static_cast<float>(options.momentum) != 0); }
  int64_t bytes_read() const {
    return 4 * (table.parameters * (2 + uses_momentum() + (second_moment != nullptr)) +
                table.statistics * (options.frozen_statistics ? 1 : 2));
  }
  int64_t bytes_written() const {
    return 4 * (table.size +
                table.parameters * ((uses_momentum() && update_momentum) + (second_moment && update_second_moment)));
  }
};
using Step = BasicStep<float>;
template <class T>
void run_ref(const BasicStep<T>&);
template <class T>
void run_host(const BasicStep<T>&);
SKEWBENCH_CUDA_VERSIONS(Step, step_versions);

}  // namespace skewbench::sgd
