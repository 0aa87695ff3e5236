// Checks which functions of cuDNN the baselines call, and that the backward pass gets what the forward pass saved.
// own program: it replaces cuDNN's functions, and so needs no GPU
#include "kernels/batch_norm/batch_norm_cudnn.h"

#include <cstddef>
#include <string>
#include <vector>

#include "kernels/testing/device_arrays.h"

namespace {

// The stand-ins follow the binary interface of cudnn.h.
constexpr int kPersistent = 2;
constexpr std::size_t kReserveBytes = 300, kForwardBytes = 100, kBackwardBytes = 700;
constexpr float kMeans[] = {1, 2, 3}, kRstds[] = {0.5f, 0.25f, 2};

struct Pass {
  int mode;
  const char *gradient, *mean, *rstd, *scratch, *reserve;
  std::size_t scratch_bytes, reserve_bytes;
} forward_pass, backward_pass;
std::string calls;

}  // namespace

#define IGNORE(name) \
  int cudnn##name() { return 0; }

extern "C" {
using Any = void*;
IGNORE(Create)
IGNORE(SetStream)
IGNORE(CreateTensorDescriptor)
IGNORE(SetTensor4dDescriptor)
IGNORE(DestroyTensorDescriptor)
IGNORE(CreateActivationDescriptor)
IGNORE(SetActivationDescriptor)
IGNORE(DestroyActivationDescriptor)
int cudnnActivationForward() {
  calls += " relu";
  return 0;
}
int cudnnActivationBackward() {
  calls += " mask";
  return 0;
}
int cudnnGetBatchNormalizationTrainingExReserveSpaceSize(Any, int, int, Any, Any, std::size_t* bytes) {
  *bytes = kReserveBytes;
  return 0;
}
int cudnnGetBatchNormalizationForwardTrainingExWorkspaceSize(Any, int, int, Any, Any, Any, Any, Any,
                                                             std::size_t* bytes) {
  *bytes = kForwardBytes;
  return 0;
}
int cudnnGetBatchNormalizationBackwardExWorkspaceSize(Any, int, int, Any, Any, Any, Any, Any, Any, Any,
                                                      std::size_t* bytes) {
  *bytes = kBackwardBytes;
  return 0;
}
int cudnnBatchNormalizationForwardTrainingEx(Any, int mode, int, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any, Any,
                                             double, Any, Any, double, char* mean, char* rstd, Any, char* scratch,
                                             std::size_t scratch_bytes, char* reserve, std::size_t reserve_bytes) {
  calls += " forward";
  forward_pass = {mode, nullptr, mean, rstd, scratch, reserve, scratch_bytes, reserve_bytes};
  skewbench::device::copy_to_device(mean, kMeans, sizeof kMeans, nullptr);
  skewbench::device::copy_to_device(rstd, kRstds, sizeof kRstds, nullptr);
  return 0;
}
int cudnnBatchNormalizationBackwardEx(Any, int mode, int, Any, Any, Any, Any, Any, Any, Any, Any, Any, char* dy, Any,
                                      Any, Any, Any, Any, Any, Any, Any, Any, double, char* mean, char* rstd, Any,
                                      char* scratch, std::size_t scratch_bytes, char* reserve,
                                      std::size_t reserve_bytes) {
  calls += " backward";
  backward_pass = {mode, dy, mean, rstd, scratch, reserve, scratch_bytes, reserve_bytes};
  return 0;
}
}

namespace skewbench::batch_norm {
namespace {

using test_arrays::DeviceArray;

constexpr int64_t kRows = 5, kChannels = 3;

TEST(BatchNormCudnnCalls, ForwardIsOneCall) {
  NEEDS_DEVICE();
  if (!device::has_cudnn()) GTEST_SKIP() << device::why_no_cudnn();
  DeviceArray<float> mean(kChannels), variance(kChannels);
  const ForwardTraining a{{kChannels, 0.125}, kRows, {}, {}, {}, {}, {}, mean.data(), variance.data()};
  device::Array<char> workspace(kCudnnSavedForward.version.workspace_bytes(a));
  calls.clear();
  kCudnnSavedForward.version.launch(a, workspace.data(), nullptr);
  kCudnnSavedForward.transfer_statistics(a, workspace.data());
  EXPECT_EQ(calls, " forward");
  EXPECT_EQ(forward_pass.mode, kPersistent);
  EXPECT_EQ(mean.download(), (std::vector<float>{1, 2, 3}));
  EXPECT_EQ(variance.download(), (std::vector<float>{3.875f, 15.875f, 0.125f}));
}

TEST(BatchNormCudnnCalls, BackwardGetsTheSavedStatistics) {
  NEEDS_DEVICE();
  if (!device::has_cudnn()) GTEST_SKIP() << device::why_no_cudnn();
  Backward a{};
  a.problem = {.c = kChannels, .relu = true};
  a.rows = kRows;
  device::Array<char> workspace(kCudnnSavedBackward.version.workspace_bytes(a));
  calls.clear();
  kCudnnSavedBackward.transfer_statistics(a, workspace.data());
  kCudnnSavedBackward.version.launch(a, workspace.data(), nullptr);
  EXPECT_EQ(calls, " forward mask backward");
  const Pass& pass = backward_pass;
  EXPECT_EQ(pass.mode, kPersistent);
  for (const auto part : {&Pass::mean, &Pass::rstd, &Pass::reserve}) EXPECT_TRUE(pass.*part == forward_pass.*part);
  EXPECT_EQ(pass.reserve_bytes, kReserveBytes);
  EXPECT_EQ(pass.scratch_bytes, kBackwardBytes);
  const char* end = workspace.data();  // of the previous part
  for (const auto& [begin, bytes] : {std::pair{pass.mean, sizeof kMeans},
                                     {pass.rstd, sizeof kRstds},
                                     {pass.reserve, kReserveBytes},
                                     {pass.scratch, kBackwardBytes},
                                     {pass.gradient, kRows * sizeof kMeans}}) {
    EXPECT_GE(begin - end, 0);
    end = begin + bytes;
  }
  EXPECT_EQ(end - workspace.data(), workspace.size());
}

}  // namespace
}  // namespace skewbench::batch_norm
