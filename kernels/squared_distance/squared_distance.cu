// Squared distance between two vectors, as a two-level reduction.
//
// Method     Each block writes a partial sum without waiting for the others. A second, single-block kernel adds them.
// Mapping    Grid-stride loop with 256 threads per block.
//            Both kernels reduce warps with shuffles and blocks through shared memory.
// Traffic    Compulsory, plus 16 bytes per block for its sum.
// Numerics   All arithmetic is in double, in an order that depends only on count.
//            The relative error is at most (terms per thread + 30) * 2^-53.
// Limits     Any count >= 1, with 4-byte accesses. It runs once per evaluation and worker, so one version is enough.
#include "kernels/device/cuda_check.h"
#include "kernels/device/reduce.cuh"
#include "kernels/squared_distance/squared_distance.h"

namespace skewbench::squared_distance {
namespace {

constexpr int kWarps = kBlock / device::kWarp;

struct Sum {
  double value;
  __device__ void merge(const Sum& other) { value += other.value; }
  __device__ Sum down(int offset) const { return {__shfl_down_sync(0xffffffffu, value, offset)}; }
};

__global__ void distance_v1_kernel(int64_t count, const float* a, const float* b, double* sums) {
  __shared__ Sum slots[kWarps];
  Sum sum{};
  for (int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x; i < count; i += int64_t{gridDim.x} * kBlock) {
    const double difference = static_cast<double>(a[i]) - static_cast<double>(b[i]);
    sum.value += difference * difference;
  }
  device::reduce_whole_block(sum, slots);
  if (threadIdx.x == 0) sums[blockIdx.x] = sum.value;
}

__global__ void distance_total_v1_kernel(int blocks, const double* sums, double* out) {
  __shared__ Sum slots[kWarps];
  Sum sum{};
#pragma unroll 1
  for (int i = static_cast<int>(threadIdx.x); i < blocks; i += kBlock) sum.value += sums[i];
  device::reduce_whole_block(sum, slots);
  if (threadIdx.x == 0) *out = sum.value;
}

}  // namespace

template <>
void launch<1>(const Distance& a, void* workspace, device::Stream stream) {
  double* const sums = static_cast<double*>(workspace);
  distance_v1_kernel<<<a.blocks(), kBlock, 0, stream>>>(a.count, a.a, a.b, sums);
  CUDA_LAUNCHED(distance_v1_kernel);
  distance_total_v1_kernel<<<1, kBlock, 0, stream>>>(static_cast<int>(a.blocks()), sums, a.out);
  CUDA_LAUNCHED(distance_total_v1_kernel);
}

}  // namespace skewbench::squared_distance
