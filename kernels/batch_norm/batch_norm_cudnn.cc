// cuDNN's BatchNormalization in spatial mode on [1, rows, 1, c]. The residual and ReLU use AddTensor,
// ActivationForward and ActivationBackward, because cuDNN fuses them only for half precision.
//
// Layers store the variance, so their versions rescale cuDNN's unbiased one, and let its backward pass recompute the
// statistics from x. The versions of batch_norm_cudnn.h do neither. cuDNN has no gradient for frozen statistics.
#include "kernels/batch_norm/batch_norm_cudnn.h"

#include <algorithm>
#include <vector>

#include "kernels/device/choice.h"
#include "kernels/device/cudnn.h"

namespace skewbench::batch_norm {
namespace {

using device::cudnn_on;
using ActivationDescriptor =
    device::Descriptor<cudnnActivationDescriptor_t, cudnnCreateActivationDescriptor, cudnnDestroyActivationDescriptor>;

constexpr cudnnBatchNormMode_t kMode = CUDNN_BATCHNORM_SPATIAL;
constexpr float kOne = 1, kZero = 0;

// Descriptors for [rows, c] and [c]. All rows form one image, because cuDNN has limited the number of images
// in the past.
struct Tensors {
  explicit Tensors(const Problem& problem, int64_t rows)
      : whole(device::nhwc_descriptor(1, rows, 1, problem.c)), channels(device::nhwc_descriptor(1, 1, 1, problem.c)) {}
  device::TensorDescriptor whole, channels;
};

ActivationDescriptor relu_descriptor() {
  ActivationDescriptor relu;
  CUDNN_CALL(cudnnSetActivationDescriptor(relu.get(), CUDNN_ACTIVATION_RELU, CUDNN_PROPAGATE_NAN, 0.0));
  return relu;
}

template <class Arguments>
std::string why_not_cudnn(const Arguments& a) {
  // cuDNN's extents and strides are ints, and the image stride is rows * c
  constexpr int64_t kMaxElements = 2147483647;
  if (const std::string reason = device::why_no_cudnn(); !reason.empty()) return reason;
  if (a.problem.c < 1 || a.rows < 1) return fmt::format("c={} and rows={} must be positive", a.problem.c, a.rows);
  const int64_t size = product({a.rows, a.problem.c});
  if (size < 0 || size > kMaxElements)
    return fmt::format("cuDNN does not support c={} and rows={}: their product must be below 2^31", a.problem.c,
                       a.rows);
  if (!(a.problem.eps >= CUDNN_BN_MIN_EPSILON))
    return fmt::format("eps={} is below cuDNN's {}", a.problem.eps, CUDNN_BN_MIN_EPSILON);
  return "";
}

// cuDNN does not document that y may alias x.
template <class Forward>
std::string why_not_forward(const Forward& a) {
  if (const std::string reason = why_not_cudnn(a); !reason.empty()) return reason;
  return a.x && a.x == a.y ? "y aliases x, which cuDNN does not document as supported" : "";
}

std::string why_not_training(const ForwardTraining& a) {
  if (const std::string reason = why_not_forward(a); !reason.empty()) return reason;
  if (a.rows == 1) return "cuDNN gives the unbiased variance, which is undefined for one row";
  return "";
}

template <class Forward>
void add_and_relu(const Forward& a, const Tensors& tensors, device::Stream stream) {
  const auto whole = tensors.whole.get();
  if (a.residual) CUDNN_CALL(cudnnAddTensor(cudnn_on(stream), &kOne, whole, a.residual, &kOne, whole, a.y));
  if (!a.problem.relu) return;
  const ActivationDescriptor relu = relu_descriptor();
  CUDNN_CALL(cudnnActivationForward(cudnn_on(stream), relu.get(), &kOne, whole, a.y, &kZero, whole, a.y));
}

void forward_training(const ForwardTraining& a, void*, device::Stream stream) {
  const Tensors tensors(a.problem, a.rows);
  const auto whole = tensors.whole.get(), channels = tensors.channels.get();
  // Factor 1 multiplies the old running statistics by 0. Clear them anyway, because 0 * NaN is NaN.
  device::fill_bytes(a.mean, 0, 4 * a.problem.c, stream);
  device::fill_bytes(a.variance, 0, 4 * a.problem.c, stream);
  CUDNN_CALL(cudnnBatchNormalizationForwardTraining(cudnn_on(stream), kMode, &kOne, &kZero, whole, a.x, whole, a.y,
                                                    channels, a.gamma, a.beta, 1.0, a.mean, a.variance, a.problem.eps,
                                                    nullptr, nullptr));
  const auto biased = static_cast<float>(1 / Problem::unbiased_factor(a.rows));
  CUDNN_CALL(cudnnScaleTensor(cudnn_on(stream), channels, a.variance, &biased));
  add_and_relu(a, tensors, stream);
}

void forward_inference(const ForwardInference& a, void*, device::Stream stream) {
  const Tensors tensors(a.problem, a.rows);
  const auto whole = tensors.whole.get();
  CUDNN_CALL(cudnnBatchNormalizationForwardInference(cudnn_on(stream), kMode, &kOne, &kZero, whole, a.x, whole, a.y,
                                                     tensors.channels.get(), a.gamma, a.beta, a.mean, a.variance,
                                                     a.problem.eps));
  add_and_relu(a, tensors, stream);
}

// cuDNN does not document that dx may alias dy. The masked gradient, or an aliased dy,
// therefore needs a separate buffer.
bool needs_copy(const Backward& a) { return a.problem.relu || a.dx == a.dy; }
int64_t backward_bytes(const Backward& a) { return needs_copy(a) ? 4 * a.rows * a.problem.c : 0; }

// Returns the gradient before the ReLU, and writes dresidual.
const float* masked_gradient(const Backward& a, const Tensors& tensors, void* workspace, device::Stream stream) {
  const auto whole = tensors.whole.get();
  const int64_t bytes = 4 * a.rows * a.problem.c;
  const float* g = a.dy;
  if (a.problem.relu) {
    const ActivationDescriptor relu = relu_descriptor();
    CUDNN_CALL(cudnnActivationBackward(cudnn_on(stream), relu.get(), &kOne, whole, a.y, whole, a.dy, whole, a.y, &kZero,
                                       whole, workspace));
  } else if (needs_copy(a)) {
    device::copy_on_device(workspace, a.dy, bytes, stream);
  }
  if (needs_copy(a)) g = static_cast<const float*>(workspace);
  if (a.dresidual && a.dresidual != g) device::copy_on_device(a.dresidual, g, bytes, stream);
  return g;
}

void backward_training(const Backward& a, void* workspace, device::Stream stream) {
  const Tensors tensors(a.problem, a.rows);
  const auto whole = tensors.whole.get();
  const float* const g = masked_gradient(a, tensors, workspace, stream);
  CUDNN_CALL(cudnnBatchNormalizationBackward(cudnn_on(stream), kMode, &kOne, &kZero, &kOne, &kZero, whole, a.x, whole,
                                             g, whole, a.dx, tensors.channels.get(), a.gamma, a.dgamma, a.dbeta,
                                             a.problem.eps, nullptr, nullptr));
  if (!a.mean_out) return;
  const auto channels = tensors.channels.get();
  device::copy_on_device(a.mean_out, a.mean, 4 * a.problem.c, stream);
  CUDNN_CALL(
      cudnnAddTensor(cudnn_on(stream), &a.variance_factor, channels, a.variance, &kZero, channels, a.variance_out));
}

}  // namespace

namespace saved {
namespace {

constexpr cudnnBatchNormMode_t kPersistent = CUDNN_BATCHNORM_SPATIAL_PERSISTENT;
constexpr cudnnBatchNormOps_t kOnlyNorm = CUDNN_BATCHNORM_OPS_BN;

// The parts of the workspace, which are the same in both passes.
struct Parts {
  Parts(const Problem& problem, const Tensors& tensors, device::Stream stream) {
    const auto whole = tensors.whole.get(), channels = tensors.channels.get();
    const cudnnHandle_t handle = cudnn_on(stream);
    std::size_t forward = 0, backward = 0;
    CUDNN_CALL(cudnnGetBatchNormalizationTrainingExReserveSpaceSize(handle, kPersistent, kOnlyNorm, nullptr, whole,
                                                                    &reserve_bytes));
    CUDNN_CALL(cudnnGetBatchNormalizationForwardTrainingExWorkspaceSize(handle, kPersistent, kOnlyNorm, whole, whole,
                                                                        whole, channels, nullptr, &forward));
    CUDNN_CALL(cudnnGetBatchNormalizationBackwardExWorkspaceSize(handle, kPersistent, kOnlyNorm, whole, whole, whole,
                                                                 nullptr, whole, channels, nullptr, &backward));
    scratch_bytes = std::max(forward, backward);
    constexpr int64_t kAligned = 256;
    rstd = round_up(4 * problem.c, kAligned);
    reserve = 2 * rstd;
    scratch = reserve + round_up(static_cast<int64_t>(reserve_bytes), kAligned);
    masked = scratch + round_up(static_cast<int64_t>(scratch_bytes), kAligned);
  }
  std::size_t reserve_bytes = 0, scratch_bytes = 0;
  int64_t mean = 0, rstd = 0, reserve = 0, scratch = 0, masked = 0;  // offsets
};

void* at(void* workspace, int64_t offset) { return static_cast<char*>(workspace) + offset; }

template <class Arguments>
Parts parts_of(const Arguments& a) {
  return Parts(a.problem, Tensors(a.problem, a.rows), nullptr);
}

int64_t forward_workspace(const ForwardTraining& a) { return parts_of(a).masked; }
int64_t backward_workspace(const Backward& a) { return parts_of(a).masked + backward_bytes(a); }

void forward(const ForwardTraining& a, void* workspace, device::Stream stream) {
  const Tensors tensors(a.problem, a.rows);
  const Parts parts(a.problem, tensors, stream);
  const auto whole = tensors.whole.get();
  CUDNN_CALL(cudnnBatchNormalizationForwardTrainingEx(
      cudnn_on(stream), kPersistent, kOnlyNorm, &kOne, &kZero, whole, a.x, nullptr, nullptr, whole, a.y,
      tensors.channels.get(), a.gamma, a.beta, 1.0, /*resultRunningMean=*/nullptr, /*resultRunningVariance=*/nullptr,
      a.problem.eps, at(workspace, parts.mean), at(workspace, parts.rstd), nullptr, at(workspace, parts.scratch),
      parts.scratch_bytes, at(workspace, parts.reserve), parts.reserve_bytes));
  add_and_relu(a, tensors, stream);
}

void backward(const Backward& a, void* workspace, device::Stream stream) {
  const Tensors tensors(a.problem, a.rows);
  const Parts parts(a.problem, tensors, stream);
  const auto whole = tensors.whole.get();
  const float* const g = masked_gradient(a, tensors, at(workspace, parts.masked), stream);
  CUDNN_CALL(cudnnBatchNormalizationBackwardEx(
      cudnn_on(stream), kPersistent, kOnlyNorm, &kOne, &kZero, &kOne, &kZero, whole, a.x, nullptr, nullptr, whole, g,
      nullptr, nullptr, whole, a.dx, tensors.channels.get(), a.gamma, nullptr, a.dgamma, a.dbeta, a.problem.eps,
      at(workspace, parts.mean), at(workspace, parts.rstd), nullptr, at(workspace, parts.scratch), parts.scratch_bytes,
      at(workspace, parts.reserve), parts.reserve_bytes));
}

void export_statistics(const ForwardTraining& a, void* workspace) {
  const Parts parts = parts_of(a);
  const int64_t bytes = 4 * a.problem.c;
  std::vector<float> values(static_cast<std::size_t>(a.problem.c));
  device::copy_on_device(a.mean, at(workspace, parts.mean), bytes, nullptr);
  device::copy_to_host(values.data(), at(workspace, parts.rstd), bytes, nullptr);
  device::wait(nullptr);
  for (float& value : values) value = static_cast<float>(1 / (double{value} * value) - a.problem.eps);
  device::copy_to_device(a.variance, values.data(), bytes, nullptr);
  device::wait(nullptr);
}

void save_statistics(const Backward& a, void* workspace) {
  const Problem only_norm{a.problem.c, a.problem.eps};
  forward({only_norm, a.rows, a.x, a.gamma, /*beta=*/a.gamma, nullptr, /*y=*/a.dx, nullptr, nullptr}, workspace,
          nullptr);
  device::wait(nullptr);
}

}  // namespace
}  // namespace saved

const SavedPass<ForwardTraining> kCudnnSavedForward{
    {0, "cudnn_saved", why_not_training, saved::forward_workspace, saved::forward}, saved::export_statistics};
const SavedPass<Backward> kCudnnSavedBackward{
    {0, "cudnn_saved", why_not_cudnn, saved::backward_workspace, saved::backward}, saved::save_statistics};

const device::Version<ForwardTraining> kCudnnTraining{0, "cudnn", why_not_training, device::no_workspace,
                                                      forward_training};
const device::Version<ForwardInference> kCudnnInference{0, "cudnn", why_not_forward, device::no_workspace,
                                                        forward_inference};
const device::Version<Backward> kCudnnBackward{0, "cudnn", why_not_cudnn, backward_bytes, backward_training};

}  // namespace skewbench::batch_norm
