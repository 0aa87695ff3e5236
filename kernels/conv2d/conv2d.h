// 2-D convolution: forward, input gradient, filter gradient.
//
//   y[n,p,q,k] = bias[k] + sum over r,s,c of filter[k,r,s,c] * x[n, p*stride - pad + r, q*stride - pad + s, c]
//
// Activations are dense NHWC and filters dense KRSC. x is zero outside the image. Outputs must not overlap inputs.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "kernels/base/aligned.h"
#include "kernels/device/versions.h"

namespace skewbench::conv2d {

/// One convolution layer, without the batch size.
struct Problem {
  int64_t h, w, c;     ///< input rows, columns, channels
  int64_t k;           ///< output channels
  int64_t r, s;        ///< filter rows, columns
  int64_t stride = 1;  ///< both directions
  int64_t pad = 0;     ///< zeros on each of the four sides

  int64_t p() const { return (h + 2 * pad - r) / stride + 1; }  ///< output rows
  int64_t q() const { return (w + 2 * pad - s) / stride + 1; }  ///< output columns
  int64_t filter_size() const { return k * r * s * c; }
  int64_t x_size(int64_t n) const { return n * h * w * c; }
  int64_t y_size(int64_t n) const { return n * p() * q() * k; }
  /// 2 x multiply-adds, taps that fall on the padding included. Each of the two gradients costs the same.
  double flops_forward(int64_t n) const;
  /// Without the taps on the padding: a lower bound for the direct algorithm, and so for all versions on a device.
  double min_flops_forward(int64_t n) const;
  /// A lower bound for run_host(), which may use Winograd's algorithm.
  double min_host_flops_forward(int64_t n) const;
  /// Throws Error unless all extents are positive, 0 <= pad < min(r, s), the filter fits into the padded image and
  /// no tensor of one image exceeds 2^31 elements.
  void validate() const;
  bool operator==(const Problem&) const = default;
};

/// Caches oneDNN's primitives and the reordered filters between calls of run_host().
/// A plan belongs to one layer and one thread. It is optional: without one, every call does that work again.
/// The reference and the CUDA versions ignore it.
///
/// Primitives are created on first use of a batch size. Different batch sizes may sum in different orders,
/// but the kernels and the results of one size never depend on the sizes before it.
class HostPlan {
 public:
  HostPlan(const Problem& problem, bool has_bias, bool relu);  ///< calls that use the plan must match these
  ~HostPlan();

  /// Discards the reordered filters. Call it whenever the filter changes.
  void parameters_changed();

  struct KernelNames {
    std::string forward, backward_input, backward_filter;
  };
  /// Returns the kernels that run n > 0 samples: HostKernel::name, or oneDNN's name as DNNL_VERBOSE=1 prints it.
  KernelNames kernel_names(int64_t n);

  struct State;
  const std::unique_ptr<State> state;
};

/// y = convolution of x + bias. With `relu`, y = max(y, 0), and the caller must mask dy before the backward passes.
template <class T>
struct BasicForward {
  Problem problem;
  int64_t n;
  const T* x;       ///< [n, h, w, c]
  const T* filter;  ///< [k, r, s, c]
  const T* bias;    ///< [k] or null
  T* y;             ///< [n, p, q, k], overwritten
  bool relu = false;
  HostPlan* plan = nullptr;
  int64_t bytes_read() const { return 4 * (problem.x_size(n) + problem.filter_size() + (bias ? problem.k : 0)); }
  int64_t bytes_written() const { return 4 * problem.y_size(n); }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(Forward, forward_versions);

/// dx = gradient of <dy, y> with respect to x.
template <class T>
struct BasicBackwardInput {
  Problem problem;
  int64_t n;
  const T* dy;      ///< [n, p, q, k]
  const T* filter;  ///< [k, r, s, c]
  T* dx;            ///< [n, h, w, c], overwritten
  HostPlan* plan = nullptr;
  bool accumulate = false;  ///< adds the finished gradient to dx instead; run_host() does not support it
  int64_t bytes_read() const {
    return 4 * (problem.y_size(n) + problem.filter_size() + (accumulate ? problem.x_size(n) : 0));
  }
  int64_t bytes_written() const { return 4 * problem.x_size(n); }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(BackwardInput, backward_input_versions);

/// Gradients of the filter and of the bias.
template <class T>
struct BasicBackwardFilter {
  Problem problem;
  int64_t n;
  const T* x;   ///< [n, h, w, c]
  const T* dy;  ///< [n, p, q, k]
  T* dfilter;   ///< [k, r, s, c], overwritten
  T* dbias;     ///< [k], overwritten, or null
  HostPlan* plan = nullptr;
  int64_t bytes_read() const { return 4 * (problem.x_size(n) + problem.y_size(n)); }
  int64_t bytes_written() const { return 4 * (problem.filter_size() + (dbias ? problem.k : 0)); }
  double flops() const { return problem.flops_forward(n); }
};
SKEWBENCH_OPERATION(BackwardFilter, backward_filter_versions);

/// Returns cuDNN with TF32 allowed, or null without cuDNN. The tables' vendor() is restricted to float32.
const device::Version<Forward>* tf32_vendor_of(const Forward&);
const device::Version<BackwardInput>* tf32_vendor_of(const BackwardInput&);
const device::Version<BackwardFilter>* tf32_vendor_of(const BackwardFilter&);

/// A hand-written CPU convolution. run_host() uses it for the shapes and processors on which it was measured
/// to beat oneDNN.
struct HostKernel {
  const char* name;
  bool (*supports)(const Problem& problem);
  /// KRSC -> the layout that forward() reads. If null, it reads KRSC.
  void (*pack_filter)(const Problem& problem, const float* filter, AlignedVector<float>& packed);
  /// x [n,h,w,c] -> y [n,p,q,k]; bias [k] may be null; relu: max(y, 0).
  void (*forward)(const Problem& problem, int64_t n, const float* x, const float* packed, const float* bias, bool relu,
                  float* y);
  /// x, dy -> dfilter [k,r,s,c] and dbias [k] (may be null), overwritten.
  void (*backward_filter)(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter,
                          float* dbias);
  bool rotates_filter = false;  ///< at stride 1, also computes dx as forward() of dy with the rotated filter
  /// Error bound for distinct samples, in epsilons of the sum of magnitudes. Above 4, small integers are not exact.
  /// conv2d_winograd_wide.cc says how it applies to Winograd's filter gradient, and to repeated samples.
  double error = 4;
  double flop_reduction = 1;  ///< the direct algorithm's products divided by this version's
  /// Computes dx [n,h,w,c] from dy and the KRSC filter.
  /// If null, run_host() uses forward() with the rotated filter, or oneDNN.
  void (*backward_input)(const Problem& problem, int64_t n, const float* dy, const float* filter, float* dx) = nullptr;
};

extern const HostKernel few_channels;  ///< conv2d_few_channels.cc
extern const HostKernel winograd_2x2;  ///< conv2d_winograd.cc
extern const HostKernel winograd_4x4;
extern const HostKernel winograd_4x4_5x5;
extern const HostKernel winograd_wide_2x2;  ///< conv2d_winograd_wide.cc
extern const HostKernel winograd_wide_4x4;
extern const HostKernel register_blocks;  ///< conv2d_register_blocks.cc
extern const HostKernel sample_lanes;     ///< conv2d_sample_lanes.cc

/// Returns the version that run_host() uses for a shape, or null for oneDNN.
const HostKernel* host_kernel_for(const Problem& problem);

}  // namespace skewbench::conv2d
