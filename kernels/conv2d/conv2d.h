// 2-D convolution: forward, input gradient, filter gradient.
//
//   y[n,p,q,k] = bias[k] + sum over r,s,c of filter[k,r,s,c] * x[n, p*stride - pad + r, q*stride - pad + s, c]
//
// Activations are NHWC, filters KRSC, both float32 and dense; x outside the image counts as zero.
#pragma once

#include <cstdint>
#include <memory>

#include "kernels/base/aligned.h"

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
  /// The same without those taps, and for 3x3 at stride 1 without what Winograd's algorithm saves: no version needs less.
  double least_flops_forward(int64_t n) const;
  /// Throws Error unless all extents are positive, 0 <= pad < min(r, s), the filter fits into the padded image and
  /// no tensor of one image exceeds 2^31 elements.
  void validate() const;
};

/// Plain loops with double accumulators, T = float or double. x [n,h,w,c], filter [k,r,s,c], bias [k] or null, y [n,p,q,k].
template <class T>
void forward_ref(const Problem& problem, int64_t n, const T* x, const T* filter, const T* bias, T* y);

/// dx [n,h,w,c] = gradient of <dy, y> with respect to x; overwrites dx.
template <class T>
void backward_input_ref(const Problem& problem, int64_t n, const T* dy, const T* filter, T* dx);

/// dfilter [k,r,s,c] and dbias [k] (may be null), overwritten.
template <class T>
void backward_filter_ref(const Problem& problem, int64_t n, const T* x, const T* dy, T* dfilter, T* dbias);

/// The CPU production version of one layer, for any batch size, on the calling thread.
///
/// Plans are made at the first call with a batch size and kept. The same call on the same data gives the same bits;
/// different batch sizes may sum in different orders. Scratch memory is shared by all layers of a thread. An object
/// may be used by one thread at a time. No output may overlap an input.
class Host {
 public:
  /// `relu`: forward() returns max(y, 0); a backward call then wants dy with the zeros of y already applied.
  /// `needs_input_gradient` false: backward_input() is refused (first layer of a network).
  Host(const Problem& problem, bool has_bias, bool relu, bool needs_input_gradient);
  ~Host();
  Host(Host&&) noexcept;
  Host& operator=(Host&&) noexcept;

  /// Announces the parameters of the calls that follow; call it after every change of them. The filter is brought into
  /// the layout of forward() or backward_input() when the first such call comes, so both arrays must stay valid
  /// and unchanged until the next set_filter(). `bias` is ignored without has_bias.
  void set_filter(const float* filter, const float* bias);

  void forward(int64_t n, const float* x, float* y);           ///< x [n,h,w,c] -> y [n,p,q,k]
  void backward_input(int64_t n, const float* dy, float* dx);  ///< dy [n,p,q,k] -> dx [n,h,w,c], overwritten
  /// x, dy -> dfilter [k,r,s,c] and dbias [k] (ignored without has_bias), overwritten. Needs no set_filter().
  void backward_filter(int64_t n, const float* x, const float* dy, float* dfilter, float* dbias);

  const Problem& problem() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

/// A forward pass and filter gradient of our own, for shapes and processors on which it was measured to beat oneDNN. Host takes it there.
struct OwnVersion {
  const char* name;
  bool (*takes)(const Problem& problem);
  /// KRSC -> the layout that forward() reads.
  void (*lay_out_filter)(const Problem& problem, const float* filter, AlignedVector<float>& laid_out);
  /// x [n,h,w,c] -> y [n,p,q,k]; bias [k] may be null; relu: max(y, 0).
  void (*forward)(const Problem& problem, int64_t n, const float* x, const float* laid_out, const float* bias, bool relu, float* y);
  /// x, dy -> dfilter [k,r,s,c] and dbias [k] (may be null), overwritten.
  void (*backward_filter)(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias);
  bool turns_filter = false;  ///< at stride 1: forward() of dy with the turned filter wins, too
  double error = 4;           ///< at most, in epsilons of the sum of the terms' magnitudes; above 4 small integers are not exact
  /// dy and the KRSC filter -> dx [n,h,w,c], overwritten. Null: forward() with the turned filter, or oneDNN.
  void (*backward_input)(const Problem& problem, int64_t n, const float* dy, const float* filter, float* dx) = nullptr;
};

extern const OwnVersion few_channels;  ///< conv2d_few_channels.cc
extern const OwnVersion winograd_2x2;  ///< conv2d_winograd.cc
extern const OwnVersion winograd_4x4;
extern const OwnVersion register_blocks;  ///< conv2d_register_blocks.cc
extern const OwnVersion sample_lanes;     ///< conv2d_sample_lanes.cc

/// Which of them Host takes for a shape; null: oneDNN.
const OwnVersion* own_version(const Problem& problem);

}  // namespace skewbench::conv2d
