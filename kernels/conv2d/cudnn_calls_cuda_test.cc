// Checks the stream, math type, algorithm and blend factor that cuDNN receives.
// own program: it replaces cuDNN's functions, and so needs no GPU
#include <algorithm>
#include <deque>

#include "kernels/conv2d/conv2d_versions.h"
#include "kernels/testing/device_arrays.h"

namespace {

using skewbench::device::Stream;

// The stand-ins follow the binary interface of cudnn.h. A handle points to its stream,
// and a descriptor to its math type.
constexpr int kDefaultMath = 0, kFmaMath = 3;
struct Offer {
  int algorithm = 1, status = 0;
  float time = 0;
  std::size_t memory = 0;
  int is_deterministic = 1, math = kDefaultMath;
  int reserved[3] = {};
};
// Sorted by time. Algorithm 2 has failed, 3 is fast only with TF32, and 5 is not deterministic.
constexpr Offer kTimed[] = {{.algorithm = 2, .status = 1},
                            {.algorithm = 3},
                            {.algorithm = 5, .is_deterministic = 0},
                            {.algorithm = 3, .math = kFmaMath}};
struct Convolved {
  const Stream* handle;
  Stream stream;
  int math, algorithm;
  float beta;
} last;

template <class T>
int create(T** made) {
  static std::deque<T> all;
  *made = &all.emplace_back();
  return 0;
}

}  // namespace

#define IGNORE(name) \
  int cudnn##name() { return 0; }
#define DESCRIPTOR(kind)                                                 \
  int cudnnCreate##kind##Descriptor(int** made) { return create(made); } \
  IGNORE(Destroy##kind##Descriptor)
#define DIRECTION(name)                                                                                           \
  int cudnnGetConvolution##name##Algorithm_v7(Stream*, int*, int*, int*, int*, int, int* count, Offer* offer) {   \
    *count = 1;                                                                                                   \
    *offer = {};                                                                                                  \
    return 0;                                                                                                     \
  }                                                                                                               \
  int cudnnFindConvolution##name##Algorithm(Stream*, int*, int*, int*, int*, int, int* count, Offer* offers) {    \
    *count = std::size(kTimed);                                                                                   \
    std::ranges::copy(kTimed, offers);                                                                            \
    return 0;                                                                                                     \
  }                                                                                                               \
  int cudnnConvolution##name(Stream* handle, float*, int*, float*, int*, float*, int* math, int algorithm, void*, \
                             std::size_t, float* beta) {                                                          \
    last = {handle, *handle, *math, algorithm, *beta};                                                            \
    return 0;                                                                                                     \
  }                                                                                                               \
  IGNORE(GetConvolution##name##WorkspaceSize)

extern "C" {
int cudnnCreate(Stream** handle) { return create(handle); }
int cudnnSetStream(Stream* handle, Stream stream) {
  *handle = stream;
  return 0;
}
int cudnnSetConvolutionMathType(int* descriptor, int math) {
  *descriptor = math;
  return 0;
}
DESCRIPTOR(Tensor)
DESCRIPTOR(Filter)
DESCRIPTOR(Convolution)
IGNORE(SetTensor4dDescriptor)
IGNORE(SetFilter4dDescriptor)
IGNORE(SetConvolution2dDescriptor)
DIRECTION(Forward)
DIRECTION(BackwardData)
DIRECTION(BackwardFilter)
}

namespace skewbench::conv2d {
namespace {

template <class Arguments>
void expect_calls(const Arguments& a, float beta) {
  const device::OwnedStream one, other;
  versions_of(a).vendor()->launch(a, nullptr, one.get());  // makes the plan
  const Convolved first = last;
  tf32_vendor_of(a)->launch(a, nullptr, other.get());
  EXPECT_EQ(first.stream, one.get());
  EXPECT_EQ(last.stream, other.get());
  EXPECT_NE(first.handle, last.handle);
  EXPECT_EQ(first.math, kFmaMath);
  EXPECT_EQ(last.math, kDefaultMath);
  EXPECT_EQ(last.beta, beta);
  EXPECT_EQ(last.algorithm, 1);
  for (const bool allows_tf32 : {false, true}) {
    fastest_vendor_of(a, allows_tf32)->launch(a, nullptr, one.get());
    EXPECT_EQ(last.algorithm, allows_tf32 ? 3 : 5);
    EXPECT_EQ(last.math, allows_tf32 ? kDefaultMath : kFmaMath);
  }
}

TEST(ConvolutionCudnn, FirstLaunchHasItsStreamAndPrecision) {
  NEEDS_DEVICE();
  if (!device::has_cudnn()) GTEST_SKIP() << device::why_no_cudnn();
  const Problem problem{8, 8, 4, 4, 3, 3, 1, 1};
  expect_calls(Forward{problem, 1, nullptr, nullptr, nullptr, nullptr}, 0);
  expect_calls(BackwardInput{problem, 1, nullptr, nullptr, nullptr}, 0);
  expect_calls(BackwardInput{problem, 1, nullptr, nullptr, nullptr, nullptr, true}, 1);
  expect_calls(BackwardFilter{problem, 1, nullptr, nullptr, nullptr, nullptr}, 0);
}

}  // namespace
}  // namespace skewbench::conv2d
