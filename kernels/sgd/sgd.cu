// Optimiser step for all tensors in one launch. Follows the order of operations in sgd.h and is bit-identical
// to the reference.
//
// v1 search  One thread per element of the flat vector, gaps included. Each finds its tensor by binary search in the
//            ranges, which fit into L1. Compulsory traffic with 4-byte accesses. Any layout.
// v2 chunks  A block of 256 threads handles up to 1,024 elements of one tensor and the gap after it.
//            It looks up its tensor once (64 bytes, 0.3 % of a full block's traffic). Tensors start at multiples
//            of 64 bytes, so all accesses are 16 bytes except next to a gap. Vectors must be 16-byte aligned.
//            Each tiny tensor costs a nearly empty block, but such blocks are few compared with those of large tensors.
#include "kernels/device/cuda_check.h"
#include "kernels/device/pack.cuh"
#include "kernels/sgd/sgd.h"

namespace skewbench::sgd {
namespace {

using device::Pack;

constexpr int kBlock = kChunk / 4;

// A range's factors, rounded to float where the reference rounds them.
struct Factors {
  __device__ Factors(const Step& a, const AdamFactors<float>& adam_factors, const Range& range)
      : adam(adam_factors), learning_rate(static_cast<float>(a.options.lr * range.lr_multiplier)),
        decay(static_cast<float>(a.options.weight_decay * range.decay_multiplier)),
        momentum(static_cast<float>(a.options.momentum)),
        statistic_momentum(static_cast<float>(a.options.statistic_momentum)),
        uses_momentum(a.momentum && momentum != 0), is_nesterov(a.options.nesterov),
        is_decoupled(a.options.decoupled_decay) {}

  // x after a step without momentum.
  __device__ float plain(float x, float gradient) const { return fmaf(-learning_rate, fmaf(decay, x, gradient), x); }

  // x after a step with momentum; m becomes m'.
  __device__ float with_momentum(float x, float gradient, float& m) const {
    const float g = fmaf(decay, x, gradient);
    m = fmaf(momentum, m, g);
    return fmaf(-learning_rate, is_nesterov ? fmaf(momentum, m, g) : m, x);
  }

  // x after a step of Adam or AdamW; m and v become m' and v'.
  __device__ float with_second_moment(float x, float gradient, float& m, float& v) const {
    const float adamw_decay = is_decoupled ? decay : 0, g = fmaf(decay - adamw_decay, x, gradient);
    m = fmaf(adam.momentum, m, adam.weight * g);
    v = fmaf(adam.second_momentum, v, adam.second_weight * g * g);
    return fmaf(-learning_rate, fmaf(adamw_decay, x, m / fmaf(sqrtf(v), adam.scale, adam.epsilon)), x);
  }

  __device__ float statistic(float x, float batch_value) const { return fmaf(statistic_momentum, batch_value - x, x); }

  AdamFactors<float> adam;
  float learning_rate, decay, momentum, statistic_momentum;
  bool uses_momentum, is_nesterov, is_decoupled;
};

// Updates elements i .. i + N - 1, which all belong to the tensor `range`.
template <int N>
__device__ void step(const Step& a, const Range& range, const Factors& f, int64_t i) {
  Pack<N> x = device::load<N>(a.x + i);
  if (range.is_statistic && a.options.frozen_statistics) return device::store(a.x_out + i, x);
  const Pack<N> g = device::load<N>(a.gradient + i);
  if (range.is_statistic) {
    x = device::map_elements([&](float x_value, float g_value) { return f.statistic(x_value, g_value); }, x, g);
  } else if (a.second_moment) {
    Pack<N> m = device::load<N>(a.momentum + i), v = device::load<N>(a.second_moment + i);
#pragma unroll
    for (int j = 0; j < N; ++j) x.values[j] = f.with_second_moment(x.values[j], g.values[j], m.values[j], v.values[j]);
    if (a.update_momentum) device::store(a.momentum + i, m);
    if (a.update_second_moment) device::store(a.second_moment + i, v);
  } else if (f.uses_momentum) {
    Pack<N> m = device::load<N>(a.momentum + i);
#pragma unroll
    for (int j = 0; j < N; ++j) x.values[j] = f.with_momentum(x.values[j], g.values[j], m.values[j]);
    if (a.update_momentum) device::store(a.momentum + i, m);
  } else {
    x = device::map_elements([&](float x_value, float g_value) { return f.plain(x_value, g_value); }, x, g);
  }
  device::store(a.x_out + i, x);
}

// The last range that begins at or before element i; the first begins at 0.
__device__ Range find_range(const Table& table, int64_t i) {
  int low = 0, high = static_cast<int>(table.range_count);  // the range is in [low, high)
  do {
    const int middle = (low + high) / 2;
    if (table.ranges[middle].begin <= i)
      low = middle;
    else
      high = middle;
  } while (high - low > 1);
  return table.ranges[low];
}

// Replaces the options by those in device memory, which a block reads once. All its threads must call this.
__device__ void read_uploaded(Step& a, AdamFactors<float>& adam) {
  static_assert(sizeof(Scalars) <= kBlock);
  __shared__ __align__(8) unsigned char bytes[sizeof(Scalars)];
  if (threadIdx.x < sizeof bytes) bytes[threadIdx.x] = reinterpret_cast<const unsigned char*>(a.uploaded)[threadIdx.x];
  __syncthreads();
  const Scalars& scalars = *reinterpret_cast<const Scalars*>(bytes);
  a.options = scalars.options;
  adam = scalars.adam;
}

__global__ void sgd_step_v1_kernel(Step a, AdamFactors<float> adam) {
  if (a.uploaded) read_uploaded(a, adam);
  const int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (i >= a.table.size) return;
  const Range range = find_range(a.table, i);
  if (i < range.end)
    step<1>(a, range, Factors(a, adam, range), i);
  else
    a.x_out[i] = 0;
}

__global__ void sgd_step_v2_kernel(Step a, AdamFactors<float> adam) {
  if (a.uploaded) read_uploaded(a, adam);
  const Chunk chunk = a.table.chunks[blockIdx.x];
  const Range range = a.table.ranges[chunk.range];
  const int quad = static_cast<int>(threadIdx.x);
  if (quad >= chunk.quads) return;
  const int64_t i = chunk.begin + 4 * quad;
  const Factors factors(a, adam, range);
  if (quad < chunk.whole) {
    step<4>(a, range, factors, i);
    return;
  }
  const int64_t gap = max(i, range.end);
  __builtin_assume(gap < i + 4);  // the quad is partial; removes the loop's entry check
#pragma unroll 1
  for (int64_t element = gap; element < i + 4; ++element) a.x_out[element] = 0;  // gaps are written but never read
#pragma unroll 1
  for (int64_t element = i; element < range.end; ++element) step<1>(a, range, factors, element);
}

}  // namespace

template <>
void launch<1>(const Step& a, void*, device::Stream stream) {
  sgd_step_v1_kernel<<<static_cast<unsigned>(ceil_div(a.table.size, kBlock)), kBlock, 0, stream>>>(
      a, AdamFactors<float>(a.options));
  CUDA_LAUNCHED(sgd_step_v1_kernel);
}

template <>
void launch<2>(const Step& a, void*, device::Stream stream) {
  sgd_step_v2_kernel<<<static_cast<unsigned>(a.table.chunk_count), kBlock, 0, stream>>>(a,
                                                                                        AdamFactors<float>(a.options));
  CUDA_LAUNCHED(sgd_step_v2_kernel);
}

}  // namespace skewbench::sgd
