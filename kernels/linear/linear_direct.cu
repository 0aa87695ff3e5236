// Fully connected layer with one output per thread.
//
// Method     Each thread evaluates the defining sum of its output.
// Mapping    Grid-stride loop with 256 threads per block. Consecutive lanes handle consecutive outputs of a row.
// Traffic    Both operands are loaded for every product: 2 n c k floats instead of n c + c k + n k.
//            Caches are expected to absorb most of this.
// Numerics   One float accumulator per output and one fused multiply-add per product, in ascending order.
//            The bias is added last.
// Limits     Any problem and alignment. Expected to beat v2 and v3 only with far fewer outputs than a 64 x 64 tile,
//            because it uses neither shared memory nor 16-byte accesses.
#include "kernels/device/cuda_check.h"
#include "kernels/device/launch.h"
#include "kernels/linear/linear_versions.h"

namespace skewbench::linear {
namespace {

constexpr int kBlock = 256;

// Calls visit(row, column, i) for this thread's elements i of a non-empty matrix [rows, columns].
template <class Visit>
__device__ void for_thread_outputs(int64_t count, int64_t columns, Visit visit) {
#pragma unroll 1  // this baseline version unrolls no loops
  for (int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x; i < count; i += int64_t{gridDim.x} * kBlock) {
    const int64_t row = i / columns;
    visit(row, i - row * columns, i);
  }
}

__global__ void linear_forward_v1_kernel(Forward a) {
  const auto [c, k] = a.problem;
  for_thread_outputs(a.n * k, k, [&](int64_t row, int64_t column, int64_t i) {
    float sum = 0;
    int64_t j = 0;
#pragma unroll 1
    do {
      sum = fmaf(a.x[row * c + j], a.weights[column * c + j], sum);
    } while (++j < c);
    if (a.bias) sum += a.bias[column];
    a.y[i] = a.relu && sum <= 0 ? 0.0f : sum;  // NaN propagates
  });
}

__global__ void linear_backward_input_v1_kernel(BackwardInput a) {
  const auto [c, k] = a.problem;
  for_thread_outputs(a.n * c, c, [&](int64_t row, int64_t column, int64_t i) {
    float sum = 0;
    int64_t j = 0;
#pragma unroll 1
    do {
      sum = fmaf(a.dy[row * k + j], a.weights[j * c + column], sum);
    } while (++j < k);
    a.dx[i] = sum;
  });
}

__global__ void linear_backward_weights_v1_kernel(BackwardWeights a) {
  const auto [c, k] = a.problem;
  for_thread_outputs(k * c, c, [&](int64_t row, int64_t column, int64_t i) {
    float sum = 0;
    int64_t j = 0;
#pragma unroll 1
    do {
      sum = fmaf(a.dy[j * k + row], a.x[j * c + column], sum);
    } while (++j < a.n);
    a.dweights[i] = sum;
  });
}

template <class Arguments>
unsigned blocks(const Arguments& a) {
  return device::grid_stride_blocks(outputs(a), kBlock);
}

}  // namespace

template <>
void launch<1>(const Forward& a, void*, device::Stream stream) {
  linear_forward_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(a);
  CUDA_LAUNCHED(linear_forward_v1_kernel);
}

template <>
void launch<1>(const BackwardInput& a, void*, device::Stream stream) {
  linear_backward_input_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(a);
  CUDA_LAUNCHED(linear_backward_input_v1_kernel);
}

template <>
void launch<1>(const BackwardWeights& a, void* workspace, device::Stream stream) {
  linear_backward_weights_v1_kernel<<<blocks(a), kBlock, 0, stream>>>(a);
  CUDA_LAUNCHED(linear_backward_weights_v1_kernel);
  bias_gradient(a, workspace, 0, stream);
}

}  // namespace skewbench::linear
