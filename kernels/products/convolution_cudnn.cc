#include "kernels/products/convolution_cudnn.h"

#include <algorithm>
#include <initializer_list>
#include <map>
#include <vector>

#include "kernels/device/cuda_check.h"
#include "kernels/device/cudnn.h"

namespace skewbench::device {
namespace {

using FilterDescriptor = Descriptor<cudnnFilterDescriptor_t, cudnnCreateFilterDescriptor, cudnnDestroyFilterDescriptor>;
using OperationDescriptor =
    Descriptor<cudnnConvolutionDescriptor_t, cudnnCreateConvolutionDescriptor, cudnnDestroyConvolutionDescriptor>;
using ActivationDescriptor =
    Descriptor<cudnnActivationDescriptor_t, cudnnCreateActivationDescriptor, cudnnDestroyActivationDescriptor>;

constexpr float kOne = 1, kZero = 0;

/// CUDNN_DEFAULT_MATH permits TF32. Unlike CUDNN_TENSOR_OP_MATH_ALLOW_CONVERSION, it never converts to half precision.
cudnnMathType_t math_type(const ConvolutionShape& shape) {
  return shape.allows_tf32 ? CUDNN_DEFAULT_MATH : CUDNN_FMA_MATH;
}

/// Descriptors shared by the three directions of a shape.
struct Operands {
  TensorDescriptor x, y, bias;
  FilterDescriptor filter;
  OperationDescriptor operation;

  explicit Operands(const ConvolutionShape& shape)
      : x(nhwc_descriptor(shape.n, shape.h, shape.w, shape.c)),
        y(nhwc_descriptor(shape.n, (shape.h + 2 * shape.pad - shape.r) / shape.stride + 1,
                          (shape.w + 2 * shape.pad - shape.s) / shape.stride + 1, shape.k)),
        bias(nhwc_descriptor(1, 1, 1, shape.k)) {
    const auto size = [](int64_t value) { return static_cast<int>(value); };  // range-checked by the descriptors above
    CUDNN_CALL(cudnnSetFilter4dDescriptor(filter.get(), CUDNN_DATA_FLOAT, CUDNN_TENSOR_NHWC, size(shape.k),
                                          size(shape.c), size(shape.r), size(shape.s)));
    CUDNN_CALL(cudnnSetConvolution2dDescriptor(operation.get(), size(shape.pad), size(shape.pad), size(shape.stride),
                                               size(shape.stride), 1, 1, CUDNN_CROSS_CORRELATION, CUDNN_DATA_FLOAT));
    CUDNN_CALL(cudnnSetConvolutionMathType(operation.get(), math_type(shape)));
  }
};

constexpr int kMaxAlgorithms = 16;  // more than any direction has

/// An algorithm and the bytes of workspace that it needs for these operands.
template <class Algorithm>
struct Chosen {
  Algorithm algorithm;
  std::size_t bytes;
};

/// Picks the first usable algorithm of `timed`, which is sorted by time. cuDNN also times other math types than the
/// requested one. Such an entry counts only if its algorithm has none with `math`.
template <class Algorithm, class Performance, class QueryWorkspace>
Chosen<Algorithm> choose_fastest(const char* what, cudnnMathType_t math, const std::vector<Performance>& timed,
                                 QueryWorkspace&& query_workspace) {
  for (const auto& entry : timed) {
    const auto replaces_entry = [&](const auto& other) { return other.algo == entry.algo && other.mathType == math; };
    if (entry.mathType != math && std::ranges::any_of(timed, replaces_entry)) continue;
    std::size_t bytes = 0;
    if (entry.status == CUDNN_STATUS_SUCCESS && query_workspace(entry.algo, &bytes) == CUDNN_STATUS_SUCCESS)
      return {entry.algo, bytes};
  }
  fail("cuDNN {} has no algorithm for this {}", cudnnGetVersion(), what);
}

/// Picks the first algorithm in cuDNN's ranking that is deterministic, is in `allowed` and supports the operands.
/// The ranking includes tensor core variants and their workspace sizes regardless of the math type,
/// so query_workspace(algorithm, bytes) queries the size again.
/// FFT and Winograd are excluded because they have larger rounding errors and are inexact on integers.
template <class Algorithm, class Performance, class QueryWorkspace>
Chosen<Algorithm> choose(const ConvolutionShape& shape, const char* what, std::initializer_list<Algorithm> allowed,
                         const std::vector<Performance>& candidates, QueryWorkspace&& query_workspace) {
  if (shape.is_timed) return choose_fastest<Algorithm>(what, math_type(shape), candidates, query_workspace);
  for (const auto& entry : candidates) {
    const bool is_allowed = std::ranges::contains(allowed, entry.algo);
    std::size_t bytes = 0;
    if (entry.status == CUDNN_STATUS_SUCCESS && entry.determinism == CUDNN_DETERMINISTIC && is_allowed &&
        query_workspace(entry.algo, &bytes) == CUDNN_STATUS_SUCCESS)
      return {entry.algo, bytes};
  }
  fail("cuDNN {} has no deterministic float32 algorithm for this {}", cudnnGetVersion(), what);
}

/// Returns the algorithms listed by a cudnnGetConvolution*Algorithm_v7 or cudnnFindConvolution*Algorithm call.
template <class Performance, class Call>
std::vector<Performance> listed(Call&& call) {
  std::vector<Performance> candidates(kMaxAlgorithms);
  int count = 0;
  CUDNN_CALL(call(&count, candidates.data()));
  candidates.resize(static_cast<std::size_t>(count));
  return candidates;
}

struct ForwardPlan : Operands {
  Chosen<cudnnConvolutionFwdAlgo_t> chosen;
  explicit ForwardPlan(const ConvolutionShape& shape) : Operands(shape) {
    const cudnnHandle_t handle = cudnn_on(nullptr);
    const auto list = [&](int* count, auto* candidates) {
      const auto rank = shape.is_timed ? cudnnFindConvolutionForwardAlgorithm : cudnnGetConvolutionForwardAlgorithm_v7;
      return rank(handle, x.get(), filter.get(), operation.get(), y.get(), kMaxAlgorithms, count, candidates);
    };
    const auto query_workspace = [&](auto algorithm, std::size_t* bytes) {
      return cudnnGetConvolutionForwardWorkspaceSize(handle, x.get(), filter.get(), operation.get(), y.get(), algorithm,
                                                     bytes);
    };
    chosen = choose(shape, "convolution",
                    {CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_GEMM, CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_PRECOMP_GEMM,
                     CUDNN_CONVOLUTION_FWD_ALGO_GEMM},
                    listed<cudnnConvolutionFwdAlgoPerf_t>(list), query_workspace);
  }
};

struct InputPlan : Operands {
  Chosen<cudnnConvolutionBwdDataAlgo_t> chosen;
  explicit InputPlan(const ConvolutionShape& shape) : Operands(shape) {
    const cudnnHandle_t handle = cudnn_on(nullptr);
    const auto list = [&](int* count, auto* candidates) {
      const auto rank =
          shape.is_timed ? cudnnFindConvolutionBackwardDataAlgorithm : cudnnGetConvolutionBackwardDataAlgorithm_v7;
      return rank(handle, filter.get(), y.get(), operation.get(), x.get(), kMaxAlgorithms, count, candidates);
    };
    const auto query_workspace = [&](auto algorithm, std::size_t* bytes) {
      return cudnnGetConvolutionBackwardDataWorkspaceSize(handle, filter.get(), y.get(), operation.get(), x.get(),
                                                          algorithm, bytes);
    };
    chosen = choose(shape, "convolution's input gradient", {CUDNN_CONVOLUTION_BWD_DATA_ALGO_1},
                    listed<cudnnConvolutionBwdDataAlgoPerf_t>(list), query_workspace);
  }
};

struct FilterPlan : Operands {
  Chosen<cudnnConvolutionBwdFilterAlgo_t> chosen;
  explicit FilterPlan(const ConvolutionShape& shape) : Operands(shape) {
    const cudnnHandle_t handle = cudnn_on(nullptr);
    const auto list = [&](int* count, auto* candidates) {
      const auto rank =
          shape.is_timed ? cudnnFindConvolutionBackwardFilterAlgorithm : cudnnGetConvolutionBackwardFilterAlgorithm_v7;
      return rank(handle, x.get(), y.get(), operation.get(), filter.get(), kMaxAlgorithms, count, candidates);
    };
    const auto query_workspace = [&](auto algorithm, std::size_t* bytes) {
      return cudnnGetConvolutionBackwardFilterWorkspaceSize(handle, x.get(), y.get(), operation.get(), filter.get(),
                                                            algorithm, bytes);
    };
    chosen = choose(shape, "convolution's filter gradient", {CUDNN_CONVOLUTION_BWD_FILTER_ALGO_1},
                    listed<cudnnConvolutionBwdFilterAlgoPerf_t>(list), query_workspace);
  }
};

template <class Plan>
const Plan& plan(const ConvolutionShape& shape) {
  thread_local std::map<std::pair<int, ConvolutionShape>, Plan> plans;  // by device and shape
  int device = 0;
  CUDA_CALL(cudaGetDevice(&device));
  const auto known = plans.find({device, shape});
  return known != plans.end() ? known->second : plans.emplace(std::pair(device, shape), Plan(shape)).first->second;
}

cudnnActivationDescriptor_t relu_activation() {
  thread_local const ActivationDescriptor activation = [] {
    ActivationDescriptor descriptor;
    CUDNN_CALL(cudnnSetActivationDescriptor(descriptor.get(), CUDNN_ACTIVATION_RELU, CUDNN_PROPAGATE_NAN, 0));
    return descriptor;
  }();
  return activation.get();
}

}  // namespace

int64_t CudnnConvolution::workspace_bytes() const {
  switch (direction) {
    case Direction::forward:
      return static_cast<int64_t>(plan<ForwardPlan>(shape).chosen.bytes);
    case Direction::input_gradient:
      return static_cast<int64_t>(plan<InputPlan>(shape).chosen.bytes);
    case Direction::filter_gradient:
      break;
  }
  return static_cast<int64_t>(plan<FilterPlan>(shape).chosen.bytes);
}

std::string CudnnConvolution::why_not() const {
  for (const void* array : {left, right, bias, static_cast<const float*>(out), static_cast<const float*>(dbias)})
    if (!is_aligned(array))
      return fmt::format("cuDNN may read 16 bytes at once, and the address {} is not a multiple of 16", array);
  if (shape.is_timed) return error_message_of([&] { (void)Operands(shape); });  // planning would take long
  return error_message_of([&] { (void)workspace_bytes(); });
}

void CudnnConvolution::launch(void* workspace, Stream stream) const {
  const cudnnHandle_t handle = cudnn_on(stream);
  if (direction == Direction::forward) {
    const ForwardPlan& cached = plan<ForwardPlan>(shape);
    if (bias && relu) {  // the one case that cuDNN fuses for every algorithm
      CUDNN_CALL(cudnnConvolutionBiasActivationForward(
          handle, &kOne, cached.x.get(), left, cached.filter.get(), right, cached.operation.get(),
          cached.chosen.algorithm, workspace, cached.chosen.bytes, &kZero, cached.y.get(), out, cached.bias.get(), bias,
          relu_activation(), cached.y.get(), out));
      return;
    }
    CUDNN_CALL(cudnnConvolutionForward(handle, &kOne, cached.x.get(), left, cached.filter.get(), right,
                                       cached.operation.get(), cached.chosen.algorithm, workspace, cached.chosen.bytes,
                                       &kZero, cached.y.get(), out));
    if (bias) CUDNN_CALL(cudnnAddTensor(handle, &kOne, cached.bias.get(), bias, &kOne, cached.y.get(), out));
    if (relu)
      CUDNN_CALL(
          cudnnActivationForward(handle, relu_activation(), &kOne, cached.y.get(), out, &kZero, cached.y.get(), out));
  } else if (direction == Direction::input_gradient) {
    const InputPlan& cached = plan<InputPlan>(shape);
    CUDNN_CALL(cudnnConvolutionBackwardData(handle, &kOne, cached.filter.get(), right, cached.y.get(), left,
                                            cached.operation.get(), cached.chosen.algorithm, workspace,
                                            cached.chosen.bytes, accumulate ? &kOne : &kZero, cached.x.get(), out));
  } else {
    const FilterPlan& cached = plan<FilterPlan>(shape);
    CUDNN_CALL(cudnnConvolutionBackwardFilter(handle, &kOne, cached.x.get(), left, cached.y.get(), right,
                                              cached.operation.get(), cached.chosen.algorithm, workspace,
                                              cached.chosen.bytes, &kZero, cached.filter.get(), out));
    if (dbias)
      CUDNN_CALL(cudnnConvolutionBackwardBias(handle, &kOne, cached.y.get(), right, &kZero, cached.bias.get(), dbias));
  }
}

}  // namespace skewbench::device
