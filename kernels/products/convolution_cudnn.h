// A convolution by cuDNN, for conv2d and, as 1x1 images, for linear. NHWC float32, products in float32 (no tf32), algorithms
// that cuDNN calls deterministic. Plans are made at the first call with a shape and kept by the thread. Never run where there is no GPU.
#pragma once

#include <compare>

#include "kernels/device/choice.h"
#include "kernels/device/device.h"

namespace skewbench::device {

struct ConvolutionShape {
  int64_t n, h, w, c, k, r, s, stride, pad;
  auto operator<=>(const ConvolutionShape&) const = default;
};

/// One direction with its arrays. The functions are weak: they exist only where has_cudnn().
struct CudnnConvolution {
  enum class Direction { forward, input_gradient, filter_gradient };
  Direction direction;
  ConvolutionShape shape;
  const float* left;   ///< x; for the input gradient dy
  const float* right;  ///< the filter; for its gradient dy
  float* out;
  const float* bias = nullptr;  ///< of the forward direction
  float* dbias = nullptr;       ///< of the filter gradient
  bool relu = false;            ///< of the forward direction

  /// Empty where cuDNN computes it: see why_no_cudnn(); or an array is not aligned to 16 bytes, sizes are beyond an int, there is no
  /// algorithm.
  [[gnu::weak]] std::string why_not() const;
  [[gnu::weak]] int64_t workspace_bytes() const;
  [[gnu::weak]] void launch(void* workspace, Stream stream) const;
};

/// The vendor's version, number 0, of an operation; null where cuDNN is not built in. `general`: what any version refuses.
template <class Arguments, std::string (*general)(const Arguments&), CudnnConvolution (*by_cudnn)(const Arguments&)>
const Version<Arguments>* cudnn_version() {
  static const Version<Arguments> version{
      0, "cudnn", [](const Arguments& a) { return first_of(why_no_cudnn(), general(a), [&] { return by_cudnn(a).why_not(); }); },
      [](const Arguments& a) { return by_cudnn(a).workspace_bytes(); },
      [](const Arguments& a, void* workspace, Stream stream) { by_cudnn(a).launch(workspace, stream); }};
  return has_cudnn() ? &version : nullptr;
}

}  // namespace skewbench::device
