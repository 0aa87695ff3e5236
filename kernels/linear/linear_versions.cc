#include "kernels/linear/linear_versions.h"

#include "kernels/device/capabilities.h"
#include "kernels/products/convolution_cudnn.h"
#include "kernels/products/plan.h"

namespace skewbench::linear {
namespace {

std::string check(const Problem& problem, int64_t n, std::initializer_list<device::Named> arrays) {
  if (std::string reason = device::error_message_of([&] { problem.validate(); }); !reason.empty()) return reason;
  if (n < 1) return fmt::format("batch size {} must be positive", n);
  // The factor 4096 leaves room for the element size and for the workspace of a split product and the bias gradient.
  if (product({4096, n, problem.c}) < 0 || product({4096, n, problem.k}) < 0)
    return fmt::format("n={} c={} k={}: the bytes of an array exceed 64 bits", n, problem.c, problem.k);
  return device::why_not_floats(arrays);
}

std::string why_not_direct(const Forward& a) {
  return check(a.problem, a.n, {{"x", a.x}, {"weights", a.weights}, {"y", a.y}});
}
std::string why_not_direct(const BackwardInput& a) {
  return check(a.problem, a.n, {{"dy", a.dy}, {"weights", a.weights}, {"dx", a.dx}});
}
std::string why_not_direct(const BackwardWeights& a) {
  return check(a.problem, a.n, {{"x", a.x}, {"dy", a.dy}, {"dweights", a.dweights}});
}

template <class Arguments>
std::string why_not_tiled(const Arguments& a) {
  const std::string reason = why_not_direct(a);
  if (!reason.empty()) return reason;
  const gemm::Plan tiling = plan(a);
  return tiling.blocks() > tiling.max_blocks()
             ? fmt::format("n={} c={} k={}: {} blocks, a grid has {} at most", a.n, a.problem.c, a.problem.k,
                           tiling.blocks(), tiling.max_blocks())
             : "";
}

template <class Arguments>
std::string why_not_tensor_cores(const Arguments& a) {
  return device::first_error(device::why_no_tf32(), why_not_tiled(a));
}

// Scratch memory for the bias gradient's column sums.
int64_t bias_bytes(const Forward&) { return 0; }
int64_t bias_bytes(const BackwardInput&) { return 0; }
int64_t bias_bytes(const BackwardWeights& a) { return a.dbias ? device::column_sums_bytes(a.n, a.problem.k) : 0; }
template <class Arguments>
int64_t tiled_workspace_bytes(const Arguments& a) {
  return plan(a).workspace_bytes() + bias_bytes(a);
}

template <class Arguments>
const device::Version<Arguments> kVersions[] = {{1, "direct", why_not_direct, bias_bytes, launch<1>},
                                                {2, "register_tiles", why_not_tiled, tiled_workspace_bytes, launch<2>},
                                                {3, "async_copies", why_not_tiled, tiled_workspace_bytes, launch<3>},
                                                {4, "3xtf32", why_not_tensor_cores, tiled_workspace_bytes, launch<4>},
                                                {5, "tf32", why_not_tensor_cores, tiled_workspace_bytes, launch<5>}};
// cuDNN runs the layer as a convolution of 1x1 images with a 1x1 filter.
template <class Arguments>
device::ConvolutionShape shape(const Arguments& a) {
  return {.n = a.n, .h = 1, .w = 1, .c = a.problem.c, .k = a.problem.k, .r = 1, .s = 1, .stride = 1, .pad = 0};
}
device::CudnnConvolution to_cudnn(const Forward& a) {
  return {device::CudnnConvolution::Direction::forward, shape(a), a.x, a.weights, a.y, a.bias, nullptr, a.relu};
}
device::CudnnConvolution to_cudnn(const BackwardInput& a) {
  return {device::CudnnConvolution::Direction::input_gradient, shape(a), a.dy, a.weights, a.dx};
}
device::CudnnConvolution to_cudnn(const BackwardWeights& a) {
  return {device::CudnnConvolution::Direction::filter_gradient, shape(a), a.x, a.dy, a.dweights, nullptr, a.dbias};
}

// Expected to be the fastest: async_copies is the only float32 version that overlaps loads with arithmetic.
constexpr device::Preferred kPreferred{{"async_copies", "direct"}};

}  // namespace

device::Versions<Forward> forward_versions() {
  return {"linear_forward", kVersions<Forward>, kPreferred, device::cudnn_version<Forward, why_not_direct, to_cudnn>()};
}
device::Versions<BackwardInput> backward_input_versions() {
  return {"linear_backward_input", kVersions<BackwardInput>, kPreferred,
          device::cudnn_version<BackwardInput, why_not_direct, to_cudnn>()};
}
device::Versions<BackwardWeights> backward_weights_versions() {
  return {"linear_backward_weights", kVersions<BackwardWeights>, kPreferred,
          device::cudnn_version<BackwardWeights, why_not_direct, to_cudnn>()};
}

const device::Version<Forward>* tf32_vendor_of(const Forward&) {
  return device::cudnn_version<Forward, why_not_direct, to_cudnn, true>();
}
const device::Version<BackwardInput>* tf32_vendor_of(const BackwardInput&) {
  return device::cudnn_version<BackwardInput, why_not_direct, to_cudnn, true>();
}
const device::Version<BackwardWeights>* tf32_vendor_of(const BackwardWeights&) {
  return device::cudnn_version<BackwardWeights, why_not_direct, to_cudnn, true>();
}

const device::Registered kRegistered(forward_versions(), backward_input_versions(), backward_weights_versions());

}  // namespace skewbench::linear
