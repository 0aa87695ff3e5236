// The product and Gram-Schmidt of a power iteration.
//
// Method     Both keep the reference's order of operations, so training on a device is bit-identical to the host.
// Mapping    blockIdx.x selects the problem of a group. Each product gets enough blocks for the mean output size.
//            Product: one output per thread, in a grid-stride loop. Gram-Schmidt: one block. A thread owns
//            every 256th element of all vectors, so only the partial sums of a dot product pass between threads.
// Traffic    The product reads both operands for every output, through the cache. A transposed b is not coalesced.
//            With a small rank it has few outputs with long sums, and we expect it to be bound by latency.
// Numerics   Bit-identical to the reference.
// Limits     Any positive extents, with 4-byte accesses.
#include "kernels/device/cuda_check.h"
#include "kernels/low_rank/low_rank.h"

namespace skewbench::low_rank {
namespace {

__global__ void low_rank_product_v1_kernel(const Product* problems) {
  const Product p = problems[blockIdx.x];
  const int64_t outputs = p.rows * p.columns;
#pragma unroll 1
  for (int64_t at = int64_t{blockIdx.y} * kBlock + threadIdx.x; at < outputs; at += int64_t{gridDim.y} * kBlock) {
    const float* const a = p.a.data + at / p.columns * p.a.row_stride;
    const float* const b = p.b.data + at % p.columns * p.b.column_stride;
    float sum = 0;
    for (int64_t k = 0; k < p.terms; ++k) sum = fmaf(a[k * p.a.column_stride], b[k * p.b.row_stride], sum);
    p.out[at] = sum;
  }
}

/// Every thread of the block must call it, and gets the result.
__device__ double block_dot(const float* a, const float* b, int64_t length, double* sums) {
  double own = 0;
#pragma unroll 1
  for (int64_t i = threadIdx.x; i < length; i += kBlock) own += static_cast<double>(a[i]) * b[i];
  sums[threadIdx.x] = own;
  __syncthreads();  // the partial sums are written
  double total = 0;
#pragma unroll 8
  for (int thread = 0; thread < kBlock; ++thread) total += sums[thread];
  __syncthreads();  // they are read
  return total;
}

/// As orthonormalise_one() of the reference.
__device__ bool block_orthonormalise(float* vectors, int64_t k, int64_t length, double* sums) {
  float* const v = vectors + k * length;
  const double before = block_dot(v, v, length, sums);
#pragma unroll 1
  for (int pass = 0; pass < 2; ++pass)
#pragma unroll 1
    for (const float* earlier = vectors; earlier != v; earlier += length) {
      const double projection = block_dot(earlier, v, length, sums);
#pragma unroll 1
      for (int64_t i = threadIdx.x; i < length; i += kBlock) v[i] = static_cast<float>(v[i] - projection * earlier[i]);
    }
  const double residual = block_dot(v, v, length, sums), norm = sqrt(residual);
  const bool is_dependent = before == 0 || residual < kDependent<float> * before;
#pragma unroll 1
  for (int64_t i = threadIdx.x; i < length; i += kBlock) v[i] = is_dependent ? 0 : static_cast<float>(v[i] / norm);
  return !is_dependent;
}

__global__ void low_rank_orthonormalise_v1_kernel(const Orthonormalise* problems) {
  const Orthonormalise a = problems[blockIdx.x];
  __shared__ double sums[kBlock];
#pragma unroll 1
  for (int64_t k = 0; k < a.count; ++k) {
    if (block_orthonormalise(a.vectors, k, a.length, sums) || !a.fallbacks) continue;
#pragma unroll 1
    for (int64_t i = threadIdx.x; i < a.length; i += kBlock)
      a.vectors[k * a.length + i] = a.fallbacks[k * a.length + i];
    block_orthonormalise(a.vectors, k, a.length, sums);
  }
}

}  // namespace

template <>
void launch<1>(const Group<Product>& group, void*, device::Stream stream) {
  const int64_t mean_outputs = ceil_div(group.outputs, group.count);
  const dim3 grid{static_cast<unsigned>(group.count), device::grid_stride_blocks(mean_outputs, kBlock)};
  low_rank_product_v1_kernel<<<grid, kBlock, 0, stream>>>(group.problems);
  CUDA_LAUNCHED(low_rank_product_v1_kernel);
}

template <>
void launch<1>(const Group<Orthonormalise>& group, void*, device::Stream stream) {
  low_rank_orthonormalise_v1_kernel<<<static_cast<unsigned>(group.count), kBlock, 0, stream>>>(group.problems);
  CUDA_LAUNCHED(low_rank_orthonormalise_v1_kernel);
}

}  // namespace skewbench::low_rank
