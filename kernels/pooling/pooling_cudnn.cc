// Forward average pooling with cuDNN. Max pooling is omitted because cuDNN returns no argmax. The gradient is omitted
// because cuDNN requires x and y, which an average's gradient does not need and callers do not keep.
#include "kernels/device/choice.h"
#include "kernels/device/cudnn.h"
#include "kernels/pooling/pooling.h"

namespace skewbench::pooling {
namespace {

using PoolingDescriptor =
    device::Descriptor<cudnnPoolingDescriptor_t, cudnnCreatePoolingDescriptor, cudnnDestroyPoolingDescriptor>;

std::string why_not_cudnn(const Forward& a) {
  if (const std::string reason = device::why_no_cudnn(); !reason.empty()) return reason;
  if (a.problem.kind == Kind::max) return "cuDNN does not store the argmax";
  if (const std::string reason = forward_versions()[0].why_not(a); !reason.empty()) return reason;
  if (product({a.problem.h, a.problem.w, a.problem.c}) > device::kMaxBlocks)
    return fmt::format("an image of {} x {} x {} floats: cuDNN needs strides below 2^31", a.problem.h, a.problem.w,
                       a.problem.c);
  if (a.problem.kind == Kind::global_average) return "";
  Problem floor = a.problem;
  floor.ceil = false;
  if (floor.p() != a.problem.p() || floor.q() != a.problem.q())
    return "cuDNN does not support the partial last window of ceil mode";
  return "";
}

void cudnn_forward(const Forward& a, void*, device::Stream stream) {
  const auto& [kind, h, w, c, window, stride, pad, ceil] = a.problem;
  const bool is_global = kind == Kind::global_average;
  const auto rows = static_cast<int>(is_global ? h : window), columns = static_cast<int>(is_global ? w : window);
  const int step = is_global ? 1 : static_cast<int>(stride), border = is_global ? 0 : static_cast<int>(pad);
  const PoolingDescriptor pooling;
  CUDNN_CALL(cudnnSetPooling2dDescriptor(pooling.get(), CUDNN_POOLING_AVERAGE_COUNT_EXCLUDE_PADDING,
                                         CUDNN_PROPAGATE_NAN, rows, columns, border, border, step, step));
  const auto x = device::nhwc_descriptor(a.n, h, w, c),
             y = device::nhwc_descriptor(a.n, a.problem.p(), a.problem.q(), c);
  const float one = 1, zero = 0;
  CUDNN_CALL(cudnnPoolingForward(device::cudnn_on(stream), pooling.get(), &one, x.get(), a.x, &zero, y.get(), a.y));
}

}  // namespace

const device::Version<Forward> kCudnn{0, "cudnn", why_not_cudnn, device::no_workspace, cudnn_forward};

}  // namespace skewbench::pooling
