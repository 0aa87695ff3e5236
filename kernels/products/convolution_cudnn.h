// cuDNN convolution for conv2d and, with 1x1 images, for linear. Uses NHWC, and by default deterministic algorithms.
// Plans are cached per thread and shape. Without a GPU, only the order and arguments of the calls are tested.
#pragma once

#include <compare>

#include "kernels/device/capabilities.h"
#include "kernels/device/choice.h"
#include "kernels/device/device.h"

namespace skewbench::device {

struct ConvolutionShape {
  int64_t n, h, w, c, k, r, s, stride, pad;
  bool allows_tf32 = false;
  bool is_timed = false;  ///< use the fastest of all algorithms, as measured by cuDNN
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
  bool accumulate = false;      ///< input gradient only

  /// Returns why cuDNN cannot run this problem (an array is not 16-byte aligned, a size exceeds int,
  /// no suitable algorithm), or "". See also why_no_cudnn().
  [[gnu::weak]] std::string why_not() const;
  [[gnu::weak]] int64_t workspace_bytes() const;
  [[gnu::weak]] void launch(void* workspace, Stream stream) const;
};

/// Returns an operation's vendor version (number 0), or null without cuDNN.
/// `general` checks the limits common to all versions.
template <class Arguments, std::string (*general)(const Arguments&), CudnnConvolution (*to_cudnn)(const Arguments&),
          bool allows_tf32 = false, bool is_timed = false>
const Version<Arguments>* cudnn_version() {
  static constexpr auto call = [](const Arguments& a) {
    CudnnConvolution convolution = to_cudnn(a);
    convolution.shape.allows_tf32 = allows_tf32;
    convolution.shape.is_timed = is_timed;
    return convolution;
  };
  constexpr const char* kNames[2][2] = {{"cudnn", "cudnn_tf32"}, {"cudnn_fastest", "cudnn_fastest_tf32"}};
  static const Version<Arguments> version{
      0, kNames[is_timed][allows_tf32],
      [](const Arguments& a) {
        return first_error(why_no_cudnn(), allows_tf32 ? why_no_tf32() : "", general(a),
                           [&] { return call(a).why_not(); });
      },
      [](const Arguments& a) { return call(a).workspace_bytes(); },
      [](const Arguments& a, void* workspace, Stream stream) { call(a).launch(workspace, stream); }};
  return has_cudnn() ? &version : nullptr;
}

}  // namespace skewbench::device
