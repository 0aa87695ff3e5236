// cuDNN convolution for conv2d and, with 1x1 images, for linear. Uses NHWC, float32 products (no tf32) and deterministic algorithms. Plans
// are cached per thread and shape. This code never runs without a GPU.
#pragma once

#include <compare>

#include "kernels/device/choice.h"
#include "kernels/device/device.h"

namespace skewbench::device {

struct ConvolutionShape {
  int64_t n, h, w, c, k, r, s, stride, pad;
  auto operator<=>(const ConvolutionShape&) const = default;
};

/// One direction and its arrays. The functions are weak symbols that exist only if has_cudnn().
struct CudnnConvolution {
  enum class Direction { forward, input_gradient, filter_gradient };
  Direction direction;
  ConvolutionShape shape;
  const float* left;   ///< x, or dy for the input gradient
  const float* right;  ///< the filter, or dy for the filter gradient
  float* out;
  const float* bias = nullptr;  ///< forward only
  float* dbias = nullptr;       ///< filter gradient only
  bool relu = false;            ///< forward only

  /// Returns why cuDNN cannot run this problem (an array is not 16-byte aligned, a size exceeds int, no suitable algorithm), or "". See
  /// also why_no_cudnn().
  [[gnu::weak]] std::string why_not() const;
  [[gnu::weak]] int64_t workspace_bytes() const;
  [[gnu::weak]] void launch(void* workspace, Stream stream) const;
};

/// Returns an operation's vendor version (number 0), or null without cuDNN. `general` checks the limits common to all versions.
template <class Arguments, std::string (*general)(const Arguments&), CudnnConvolution (*by_cudnn)(const Arguments&)>
const Version<Arguments>* cudnn_version() {
  static const Version<Arguments> version{
      0, "cudnn", [](const Arguments& a) { return first_of(why_no_cudnn(), general(a), [&] { return by_cudnn(a).why_not(); }); },
      [](const Arguments& a) { return by_cudnn(a).workspace_bytes(); },
      [](const Arguments& a, void* workspace, Stream stream) { by_cudnn(a).launch(workspace, stream); }};
  return has_cudnn() ? &version : nullptr;
}

}  // namespace skewbench::device
