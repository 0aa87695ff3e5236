// EvoNorm-S0. Forward makes three passes (mean, squared deviations, y) and backward makes two (sums, dx).
//
// v1 two_pass               One block per sample and group covers [pixels, k] in memory order, k = c / groups.
//                           With k = 1, as in ResNet-20, it uses 4 bytes per 32-byte sector,
//                           and adjacent blocks are expected to read the rest from L2. Groups of up to 2^30 elements.
// v2 four_channels          One block per slab: four adjacent channels, or one group if that is larger.
//                           Small groups share a slab, so every access is 16 bytes.
//                           Needs c divisible by 4, k a power of two up to 128, and 16-byte aligned arrays.
// v3 slab_in_shared_memory  v2 with the slab in shared memory, so only the first pass causes traffic. A thread reads
//                           only its own data, without barriers or bank conflicts. Bit-identical to v2. Slabs of up to
//                           88 KiB (backward: x and dy together). ResNet-20 on 32x32 pixels needs 16 KiB.
//
// Mapping    Up to 256 threads. A thread keeps the same four channels for all its quads.
// Traffic    Bytes per element: v1 and v2 16 forward (x three times, y once) and 20 backward (x and dy twice, dx once),
//            v3 8 and 12.
// Numerics   Float, relative to the group's first element, so a large mean loses no precision.
//            Sums go by thread, warp and block, in v2 per channel first.
//            The last block adds the parameter gradients in sample order. Deterministic.
#include "kernels/device/cuda_check.h"
#include "kernels/device/last_block.cuh"
#include "kernels/device/reduce.cuh"
#include "kernels/evo_norm/evo_norm.h"

namespace skewbench::evo_norm {
namespace {

using device::kMaxWarps;
using device::kWarp;
using device::Pack;
using device::Sums;

constexpr int kMaxThreads = kMaxWarps * kWarp;  // per block

// Rounds `items` up to whole warps, at most kMaxThreads.
int threads_for(int items) {
  return items < kMaxThreads ? static_cast<int>(ceil_div(items, kWarp)) * kWarp : kMaxThreads;
}

// 1 / (1 + e^-x) with one special function unit exponential. The error is |x| roundings. Returns 0 for very negative x.
__device__ float sigmoid(float x) { return 1.0f / (1.0f + exp2f(x * -1.44269504f)); }  // -log2(e)

__device__ float activation(float x) { return x * sigmoid(x); }

// The activation's derivative.
__device__ float activation_derivative(float x) {
  const float sigma = sigmoid(x);
  return sigma * fmaf(x, 1.0f - sigma, 1.0f);
}

__device__ float inverse_std(float squares, float degrees_of_freedom, float eps) {
  return 1.0f / sqrtf(squares / degrees_of_freedom + eps);
}

// Coefficient of (x - mean) in dx. `sum` is the sum of dy * gamma * s over the group.
__device__ float variance_coefficient(float rstd, float degrees_of_freedom, float sum) {
  return rstd * rstd * rstd / degrees_of_freedom * sum;
}

// --- v1 ------------------------------------------------------------------------------------------------------------

// A block's group: `size` elements of k channels.
struct Group {
  explicit Group(const Problem& problem)
      : k(static_cast<int>(problem.c / problem.groups)), pixels(static_cast<int>(problem.pixels)),
        size(static_cast<int>(problem.group_size())), groups(static_cast<unsigned>(problem.groups)), c(problem.c),
        eps(problem.eps) {}
  int threads() const { return threads_for(size); }
  __device__ int64_t sample() const { return blockIdx.x / groups; }
  __device__ int64_t channel() const { return int64_t{blockIdx.x % groups} * k; }  // first channel
  __device__ int64_t base() const { return sample() * pixels * c + channel(); }
  __device__ float degrees_of_freedom() const { return static_cast<float>(size - 1); }

  // Calls visit(offset, channel) for this thread's elements.
  template <class Visit>
  __device__ void for_elements(Visit visit) const {
#pragma unroll 1
    for (int e = static_cast<int>(threadIdx.x); e < size; e += static_cast<int>(blockDim.x))
      visit(base() + e / k * c + e % k, channel() + e % k);
  }

  int k, pixels, size;
  unsigned groups;
  int64_t c;
  float eps;
};

__global__ void __launch_bounds__(kMaxThreads) evo_norm_forward_v1_kernel(Forward a, Group group) {
  __shared__ Sums<1> slots[kMaxWarps];
  __shared__ float shared_mean, shared_rstd;
  const float pivot = a.x[group.base()];
  Sums<1> sum{};
  group.for_elements([&](int64_t at, int64_t) { sum.values[0] += a.x[at] - pivot; });
  device::reduce_block(sum, slots);
  if (threadIdx.x == 0) shared_mean = sum.values[0] / static_cast<float>(group.size);
  __syncthreads();  // the mean is ready and the slots are free

  const float mean = shared_mean;
  Sums<1> squares{};
  group.for_elements([&](int64_t at, int64_t) {
    const float deviation = (a.x[at] - pivot) - mean;
    squares.values[0] = fmaf(deviation, deviation, squares.values[0]);
  });
  device::reduce_block(squares, slots);
  if (threadIdx.x == 0) {
    shared_rstd = inverse_std(squares.values[0], group.degrees_of_freedom(), group.eps);
    a.mean[blockIdx.x] = pivot + mean;
    a.rstd[blockIdx.x] = shared_rstd;
  }
  __syncthreads();  // rstd is ready

  const float rstd = shared_rstd;
  group.for_elements([&](int64_t at, int64_t channel) {
    a.y[at] = fmaf(activation(a.x[at]), a.gamma[channel] * rstd, a.beta[channel]);
  });
}

// partial: [2, n, c], or null.
__global__ void __launch_bounds__(kMaxThreads)
    evo_norm_backward_v1_kernel(Backward a, Group group, float* partial, unsigned* counter) {
  __shared__ Sums<2> slots[kMaxWarps];
  __shared__ float shared_slope;
  const float mean = a.mean[blockIdx.x], rstd = a.rstd[blockIdx.x];
  __builtin_assume(group.k > 0);  // removes the loop's entry check
  float sum = 0;                  // group sum of dy * gamma * s, in thread 0
  for (int j = 0; j < group.k; ++j) {
    Sums<2> sums{};
    const int64_t channel = group.channel() + j;
#pragma unroll 1
    for (int p = static_cast<int>(threadIdx.x); p < group.pixels; p += static_cast<int>(blockDim.x)) {
      const int64_t at = group.base() + p * group.c + j;
      sums.merge({a.dy[at] * activation(a.x[at]), a.dy[at]});
    }
    device::reduce_block(sums, slots);
    if (threadIdx.x == 0) {
      sum = fmaf(a.gamma[channel], sums.values[0], sum);
      if (partial) {
        float* const to = partial + group.sample() * group.c + channel;
        to[0] = sums.values[0] * rstd;
        to[a.n * group.c] = sums.values[1];
      }
    }
    __syncthreads();  // frees the slots for the next channel
  }
  if (threadIdx.x == 0) shared_slope = variance_coefficient(rstd, group.degrees_of_freedom(), sum);
  __syncthreads();  // the slope is ready

  const float slope = shared_slope;
  group.for_elements([&](int64_t at, int64_t channel) {
    const float x = a.x[at];
    a.dx[at] = fmaf(a.dy[at] * (a.gamma[channel] * rstd), activation_derivative(x), -((x - mean) * slope));
  });
  device::sum_over_samples<1>(counter, partial, a.n, a.problem.c, a.dgamma, a.dbeta);
}

// --- v2 and v3 -----------------------------------------------------------------------------------------------------

// Slab dimensions. k = c / groups is a power of two up to 128. The number of quads per pixel is a power of two up to 32
// and equals the number of thread columns, so a thread always handles the same channels.
struct Slab {
  explicit Slab(const Problem& problem) : c(problem.c), eps(problem.eps) {
    const int64_t k = problem.c / problem.groups;
    log2_k = 0;
    log2_quads = 0;
    while (int64_t{1} << log2_k < k) ++log2_k;
    while (int64_t{4} << log2_quads < k) ++log2_quads;
    items = static_cast<int>(problem.pixels << log2_quads);
    size = static_cast<float>(problem.group_size());
    degrees_of_freedom = static_cast<float>(problem.group_size() - 1);
    slabs = static_cast<unsigned>(problem.c >> (2 + log2_quads));
  }
  int threads() const { return threads_for(items); }
  unsigned blocks(int64_t n) const { return static_cast<unsigned>(n * slabs); }

  int64_t c;
  int log2_k, log2_quads, items;        // items: quads of the slab in all pixels
  float eps, size, degrees_of_freedom;  // elements per group, and size - 1
  unsigned slabs;                       // per sample
};

// A thread's position. Its items are e = threadIdx.x, e + blockDim.x, ... below slab.items.
struct ThreadPosition {
  __device__ explicit ThreadPosition(const Slab& slab)
      : sample(blockIdx.x / slab.slabs), first_channel(int64_t{blockIdx.x % slab.slabs} << (2 + slab.log2_quads)),
        channel(first_channel + 4 * (threadIdx.x & ((1u << slab.log2_quads) - 1))),
        first(sample * (slab.items >> slab.log2_quads) * slab.c) {}
  __device__ int64_t offset(const Slab& slab, int e) const { return first + (e >> slab.log2_quads) * slab.c + channel; }
  // Index in [n, groups] of the group that contains channel + j.
  __device__ int64_t group(const Slab& slab, int j) const {
    return sample * (slab.c >> slab.log2_k) + ((channel + j) >> slab.log2_k);
  }

  int64_t sample, first_channel, channel;  // first channel of the slab, and of the thread's quads
  int64_t first;                           // offset of the sample
};

template <class Visit>
__device__ void for_items(const Slab& slab, Visit visit) {
#pragma unroll 1
  for (int e = static_cast<int>(threadIdx.x); e < slab.items; e += static_cast<int>(blockDim.x)) visit(e);
}

// Broadcasts the value of each group's first channel to the group's other channels.
__device__ Pack<4> broadcast_in_groups(const Slab& slab, const Pack<4>& v) {
  if (slab.log2_k == 0) return v;
  if (slab.log2_k == 1) return {v.values[0], v.values[0], v.values[2], v.values[2]};
  return {v.values[0], v.values[0], v.values[0], v.values[0]};
}

// Combines four per-channel sums into per-group sums.
__device__ Pack<4> group_sums(const Slab& slab, const Sums<4>& s) {
  const float low = s.values[0] + s.values[1], high = s.values[2] + s.values[3];
  if (slab.log2_k == 0) return {s.values[0], s.values[1], s.values[2], s.values[3]};
  if (slab.log2_k == 1) return {low, low, high, high};
  return {low + high, low + high, low + high, low + high};
}

__device__ Sums<4> summands(const Pack<4>& v) { return {v.values[0], v.values[1], v.values[2], v.values[3]}; }

// Computes y, mean and rstd of a slab. get(e) returns x of item e and is called three times per item.
template <class Get>
__device__ void forward_slab(const Forward& a, const Slab& slab, const ThreadPosition& at, Get get) {
  __shared__ Sums<4> slots[kMaxWarps];
  __shared__ Pack<4> shared_mean, shared_rstd;
  const Pack<4> pivot = broadcast_in_groups(slab, device::load<4>(a.x + at.first + at.first_channel));
  Sums<4> sum{};
  for_items(slab, [&](int e) {
    sum.merge(summands(device::map_elements([](float x, float p) { return x - p; }, get(e), pivot)));
  });
  device::reduce_block(sum, slots);
  if (threadIdx.x == 0)
    shared_mean = device::map_elements([&](float s) { return s / slab.size; }, group_sums(slab, sum));
  __syncthreads();  // the means are ready and the slots are free

  const Pack<4> mean = shared_mean;
  Sums<4> squares{};
  for_items(slab, [&](int e) {
    const Pack<4> deviation =
        device::map_elements([](float x, float p, float m) { return (x - p) - m; }, get(e), pivot, mean);
    squares.merge(summands(device::map_elements([](float d) { return d * d; }, deviation)));
  });
  device::reduce_block(squares, slots);
  if (threadIdx.x == 0) {
    const Pack<4> rstd = device::map_elements(
        [&](float s) { return inverse_std(s, slab.degrees_of_freedom, slab.eps); }, group_sums(slab, squares));
#pragma unroll
    for (int j = 0; j < 4; ++j) {  // channels of one group write the same value
      a.mean[at.group(slab, j)] = pivot.values[j] + mean.values[j];
      a.rstd[at.group(slab, j)] = rstd.values[j];
    }
    shared_rstd = rstd;
  }
  __syncthreads();  // rstd is ready

  const Pack<4> scale = device::map_elements([](float gamma, float r) { return gamma * r; },
                                             device::load<4>(a.gamma + at.channel), shared_rstd);
  const Pack<4> beta = device::load<4>(a.beta + at.channel);
  for_items(slab, [&](int e) {
    device::store(
        a.y + at.offset(slab, e),
        device::map_elements([](float x, float f, float b) { return fmaf(activation(x), f, b); }, get(e), scale, beta));
  });
}

// Computes dx of a slab. Unless `partial` [2, n, c] is null, stores the sample's sums for dgamma and dbeta in it.
// get_x(e) and get_dy(e) are called twice per item.
template <class GetX, class GetDy>
__device__ void backward_slab(const Backward& a, const Slab& slab, const ThreadPosition& at, float* partial, GetX get_x,
                              GetDy get_dy) {
  __shared__ Sums<8> slots[kMaxThreads];
  __shared__ Pack<4> shared_slope;
  const int quads = 1 << slab.log2_quads;
  Pack<4> mean, rstd;
#pragma unroll
  for (int j = 0; j < 4; ++j) {
    mean.values[j] = a.mean[at.group(slab, j)];
    rstd.values[j] = a.rstd[at.group(slab, j)];
  }
  const Pack<4> gamma = device::load<4>(a.gamma + at.channel);
  Sums<8> sums{};  // dy * s of four channels, then dy
  for_items(slab, [&](int e) {
    const Pack<4> dy = get_dy(e),
                  dy_s = device::map_elements([](float g, float x) { return g * activation(x); }, dy, get_x(e));
    sums.merge(Sums<8>{dy_s.values[0], dy_s.values[1], dy_s.values[2], dy_s.values[3], dy.values[0], dy.values[1],
                       dy.values[2], dy.values[3]});
  });
  device::reduce_block_classes(sums, quads, slots);
  Sums<4> weighted_sums{};  // gamma * dy * s
  if (static_cast<int>(threadIdx.x) < quads) {
    const Pack<4> dy_s{sums.values[0], sums.values[1], sums.values[2], sums.values[3]},
        dy{sums.values[4], sums.values[5], sums.values[6], sums.values[7]};
    weighted_sums = summands(device::map_elements([](float g, float s) { return g * s; }, gamma, dy_s));
    if (partial) {
      float* const to = partial + at.sample * slab.c + at.channel;
      device::store(to, device::map_elements([](float s, float r) { return s * r; }, dy_s, rstd));
      device::store(to + a.n * slab.c, dy);
    }
  }
  // All columns are in warp 0; its other lanes hold zeros.
  if (threadIdx.x < kWarp) device::reduce_lanes(weighted_sums);
  if (threadIdx.x == 0)
    shared_slope =
        device::map_elements([&](float r, float s) { return variance_coefficient(r, slab.degrees_of_freedom, s); },
                             rstd, group_sums(slab, weighted_sums));
  __syncthreads();  // the slopes are ready

  const Pack<4> slope = shared_slope,
                factor = device::map_elements([](float g, float r) { return g * r; }, gamma, rstd);
  for_items(slab, [&](int e) {
    const auto gradient = [](float x, float dy, float f, float m, float s) {
      return fmaf(dy * f, activation_derivative(x), -((x - m) * s));
    };
    device::store(a.dx + at.offset(slab, e), device::map_elements(gradient, get_x(e), get_dy(e), factor, mean, slope));
  });
}

// A thread's items of an array [n, pixels, c]. v2 reads global memory. v3 first copies the items to shared memory.
template <int version>
struct Items {
  __device__ Items(float4* slots_, const float* from_, const Slab& slab_, const ThreadPosition& at_)
      : slots(slots_), from(from_), slab(slab_), at(at_) {
    if constexpr (version == 3)
      for_items(slab, [&](int e) { slots[e] = *reinterpret_cast<const float4*>(from + at.offset(slab, e)); });
  }
  __device__ Pack<4> operator()(int e) const {
    return device::load<4>(version == 3 ? &slots[e].x : from + at.offset(slab, e));
  }
  float4* slots;
  const float* from;
  const Slab& slab;
  const ThreadPosition& at;
};

template <int version>
__global__ void __launch_bounds__(kMaxThreads) evo_norm_forward_slab_kernel(Forward a, Slab slab) {
  extern __shared__ float4 slots[];
  const ThreadPosition at(slab);
  forward_slab(a, slab, at, Items<version>(slots, a.x, slab, at));
}

template <int version>
__global__ void __launch_bounds__(kMaxThreads)
    evo_norm_backward_slab_kernel(Backward a, Slab slab, float* partial, unsigned* counter) {
  extern __shared__ float4 slots[];
  const ThreadPosition at(slab);
  backward_slab(a, slab, at, partial, Items<version>(slots, a.x, slab, at),
                Items<version>(slots + slab.items, a.dy, slab, at));
  device::sum_over_samples<4>(counter, partial, a.n, a.problem.c, a.dgamma, a.dbeta);
}

// Returns the shared memory size for `arrays` arrays of a slab, and raises the kernel's limit to allow it.
template <int version, class Kernel>
int shared_bytes(Kernel kernel, const Slab& slab, int arrays) {
  if constexpr (version == 3)
    CUDA_CALL(cudaFuncSetAttribute(kernel, cudaFuncAttributeMaxDynamicSharedMemorySize, max_shared_bytes()));
  return version == 3 ? slab.items * arrays * static_cast<int>(sizeof(float4)) : 0;
}

unsigned blocks(const Problem& problem, int64_t n) { return static_cast<unsigned>(n * problem.groups); }
float* partial_sums(const Backward& a, void* workspace) { return a.dgamma ? static_cast<float*>(workspace) : nullptr; }

}  // namespace

template <int version>
void launch(const Forward& a, void*, device::Stream stream) {
  const Slab slab(a.problem);
  auto* const kernel = evo_norm_forward_slab_kernel<version>;
  kernel<<<slab.blocks(a.n), slab.threads(), shared_bytes<version>(kernel, slab, 1), stream>>>(a, slab);
  CUDA_LAUNCHED(evo_norm_forward_slab_kernel);
}

template <int version>
void launch(const Backward& a, void* workspace, device::Stream stream) {
  const Slab slab(a.problem);
  auto* const kernel = evo_norm_backward_slab_kernel<version>;
  float* const partial = partial_sums(a, workspace);
  kernel<<<slab.blocks(a.n), slab.threads(), shared_bytes<version>(kernel, slab, 2), stream>>>(
      a, slab, partial, device::counters(stream));
  CUDA_LAUNCHED(evo_norm_backward_slab_kernel);
}

template void launch<2>(const Forward&, void*, device::Stream);
template void launch<3>(const Forward&, void*, device::Stream);
template void launch<2>(const Backward&, void*, device::Stream);
template void launch<3>(const Backward&, void*, device::Stream);

template <>
void launch<1>(const Forward& a, void*, device::Stream stream) {
  const Group group(a.problem);
  evo_norm_forward_v1_kernel<<<blocks(a.problem, a.n), group.threads(), 0, stream>>>(a, group);
  CUDA_LAUNCHED(evo_norm_forward_v1_kernel);
}

template <>
void launch<1>(const Backward& a, void* workspace, device::Stream stream) {
  const Group group(a.problem);
  float* const partial = partial_sums(a, workspace);
  evo_norm_backward_v1_kernel<<<blocks(a.problem, a.n), group.threads(), 0, stream>>>(a, group, partial,
                                                                                      device::counters(stream));
  CUDA_LAUNCHED(evo_norm_backward_v1_kernel);
}

}  // namespace skewbench::evo_norm
