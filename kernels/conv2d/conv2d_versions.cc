#include "kernels/conv2d/conv2d_versions.h"

#include "kernels/device/capabilities.h"
#include "kernels/products/convolution_cudnn.h"

namespace skewbench::conv2d {
namespace {

std::string check(const Problem& problem, int64_t n, std::initializer_list<device::Named> arrays) {
  if (std::string reason = device::error_message_of([&] { problem.validate(); }); !reason.empty()) return reason;
  const auto [h, w, c, k, r, s, stride, pad] = problem;
  if (n < 1) return fmt::format("batch size {} must be positive", n);
  // Pixel and tap indices are ints. They need headroom for one tile and for the depth of a split,
  // which is at most 2^29.
  constexpr int64_t kMaxExtent = int64_t{1} << 28, kMaxInside = int64_t{1} << 29, kMaxStride = int64_t{1} << 15;
  if (std::max(h, w) >= kMaxExtent || std::max(h * w, problem.p() * problem.q()) >= kMaxInside || stride >= kMaxStride)
    return fmt::format(
        "h={} w={} stride={}: extents must be below 2^28, an image below 2^29 pixels, the stride below 2^15", h, w,
        stride);
  if (r * s * std::max(c, k) >= kMaxInside)
    return fmt::format("c={} k={} r={} s={}: r s c and r s k must be below 2^29", c, k, r, s);
  // The factor 4096 leaves room for the element size and for the workspace of a split product and the bias gradient.
  if (product({4096, n, h, w, c}) < 0 || product({4096, n, problem.p(), problem.q(), k}) < 0)
    return fmt::format("n={} h={} w={} c={} k={}: the bytes of an array exceed 64 bits", n, h, w, c, k);
  return device::why_not_floats(arrays);
}

std::string why_not_direct(const Forward& a) {
  return check(a.problem, a.n, {{"x", a.x}, {"filter", a.filter}, {"y", a.y}});
}
std::string why_not_direct(const BackwardInput& a) {
  return check(a.problem, a.n, {{"dy", a.dy}, {"filter", a.filter}, {"dx", a.dx}});
}
std::string why_not_direct(const BackwardFilter& a) {
  return check(a.problem, a.n, {{"x", a.x}, {"dy", a.dy}, {"dfilter", a.dfilter}});
}

template <int version, class Arguments>
std::string why_not_tiled(const Arguments& a) {
  const std::string reason = why_not_direct(a);
  if (!reason.empty()) return reason;
  const gemm::Plan tiling = plan_of<version>(a);  // below 2^60 blocks: check() bounds the arrays and the stride
  if (tiling.blocks() <= tiling.max_blocks()) return "";
  return fmt::format("n={} h={} w={} c={} k={}: {} blocks, a grid has {} at most", a.n, a.problem.h, a.problem.w,
                     a.problem.c, a.problem.k, tiling.blocks(), tiling.max_blocks());
}

template <int version, class Arguments>
std::string why_not_tensor_cores(const Arguments& a) {
  return device::first_error(device::why_no_tf32(), why_not_tiled<version>(a));
}

// Scratch memory for the bias gradient's column sums.
int64_t bias_bytes(const Forward&) { return 0; }
int64_t bias_bytes(const BackwardInput&) { return 0; }
int64_t bias_bytes(const BackwardFilter& a) {
  return a.dbias ? device::column_sums_bytes(a.n * a.problem.p() * a.problem.q(), a.problem.k) : 0;
}
template <int version, class Arguments>
int64_t tiled_workspace_bytes(const Arguments& a) {
  return plan_of<version>(a).workspace_bytes() + bias_bytes(a);
}

template <class Arguments>
const device::Version<Arguments> kVersions[] = {
    {1, "direct", why_not_direct, bias_bytes, launch<1>},
    {2, "shared_tiles", why_not_tiled<2>, tiled_workspace_bytes<2>, launch<2>},
    {3, "register_tiles", why_not_tiled<3>, tiled_workspace_bytes<3>, launch<3>},
    {4, "async_copies", why_not_tiled<4>, tiled_workspace_bytes<4>, launch<4>},
    {5, "tf32", why_not_tensor_cores<5>, tiled_workspace_bytes<5>, launch<5>},
    {6, "3xtf32", why_not_tensor_cores<6>, tiled_workspace_bytes<6>, launch<6>},
};
// The mapping to cuDNN.
template <class Arguments>
device::ConvolutionShape shape(const Arguments& a) {
  const auto [h, w, c, k, r, s, stride, pad] = a.problem;
  return {a.n, h, w, c, k, r, s, stride, pad};
}
device::CudnnConvolution to_cudnn(const Forward& a) {
  return {device::CudnnConvolution::Direction::forward, shape(a), a.x, a.filter, a.y, a.bias, nullptr, a.relu};
}
device::CudnnConvolution to_cudnn(const BackwardInput& a) {
  return {device::CudnnConvolution::Direction::input_gradient,
          shape(a),
          a.dy,
          a.filter,
          a.dx,
          nullptr,
          nullptr,
          false,
          a.accumulate};
}
device::CudnnConvolution to_cudnn(const BackwardFilter& a) {
  return {device::CudnnConvolution::Direction::filter_gradient, shape(a), a.x, a.dy, a.dfilter, nullptr, a.dbias};
}

// Expected to be the fastest: async_copies is the only float32 version that overlaps loads with arithmetic.
constexpr device::Preferred kPreferred{{"async_copies", "direct"}};

}  // namespace

device::Versions<Forward> forward_versions() {
  return {"conv2d_forward", kVersions<Forward>, kPreferred, device::cudnn_version<Forward, why_not_direct, to_cudnn>()};
}
device::Versions<BackwardInput> backward_input_versions() {
  return {"conv2d_backward_input", kVersions<BackwardInput>, kPreferred,
          device::cudnn_version<BackwardInput, why_not_direct, to_cudnn>()};
}
device::Versions<BackwardFilter> backward_filter_versions() {
  return {"conv2d_backward_filter", kVersions<BackwardFilter>, kPreferred,
          device::cudnn_version<BackwardFilter, why_not_direct, to_cudnn>()};
}

const device::Version<Forward>* tf32_vendor_of(const Forward&) {
  return device::cudnn_version<Forward, why_not_direct, to_cudnn, true>();
}
const device::Version<BackwardInput>* tf32_vendor_of(const BackwardInput&) {
  return device::cudnn_version<BackwardInput, why_not_direct, to_cudnn, true>();
}
const device::Version<BackwardFilter>* tf32_vendor_of(const BackwardFilter&) {
  return device::cudnn_version<BackwardFilter, why_not_direct, to_cudnn, true>();
}

template <class Arguments>
const device::Version<Arguments>* fastest_vendor_of(const Arguments&, bool allows_tf32) {
  if (allows_tf32) return device::cudnn_version<Arguments, why_not_direct, to_cudnn, true, /*is_timed=*/true>();
  return device::cudnn_version<Arguments, why_not_direct, to_cudnn, false, /*is_timed=*/true>();
}
template const device::Version<Forward>* fastest_vendor_of(const Forward&, bool);
template const device::Version<BackwardInput>* fastest_vendor_of(const BackwardInput&, bool);
template const device::Version<BackwardFilter>* fastest_vendor_of(const BackwardFilter&, bool);

const device::Registered kRegistered(forward_versions(), backward_input_versions(), backward_filter_versions());

}  // namespace skewbench::conv2d
