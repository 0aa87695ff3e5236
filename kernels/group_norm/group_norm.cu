// Group norm with optional residual and ReLU, and its gradients.
//
// v1 two_pass                One block per group computes the mean, then the squared deviations, like the reference.
//                            Uses tree reductions in shared memory.
//                            Expected to be the slowest, with the most traffic and barriers.
// v2 welford_shuffles        Computes the moments in one pass (Welford's update, merged with shuffles by Chan's
//                            formula). Needs one division per element, expected to take about 40 cycles that only other
//                            warps can hide. Used if c / groups is not a multiple of 4.
// v3 vectorised_persistent   A thread loads four channels per access and updates four means with one division.
//                            A grid that just fills the GPU strides over samples and groups.
//                            With only a few large groups, SMs stay idle.
// v4 group_in_shared_memory  Copies the whole group to shared memory with concurrent cp.async, so v1's two passes add
//                            no traffic. A thread reads only data that it copied itself, so no barrier is needed.
// v5 fused_add_relu          v4 with the residual, the ReLU and the masking of dy fused in, which other versions do in
//                            separate passes. Bit-identical to v4. Expected to be the fastest if a group fits.
// v6 split_groups            Used for larger groups. group_norm_split.cu describes it, and the notes below omit it.
//
// Mapping    One block per sample and group (v3: several groups). Thread columns cover channels and thread
//            rows cover pixels. A group has runs of k = c / groups contiguous floats at a stride of c.
//            A warp's access covers several runs, which are whole 32-byte sectors for k >= 8.
// Traffic    Bytes per element, forward/backward: v1 16/20, v2 and v3 12/20, v4 and v5 8/12 (the minimum).
//            The residual, the ReLU and their gradients each add 4 in v5 (the minimum),
//            and a pass of 8 to 12 in the others.
// Numerics   Float, relative to the group's first element. The mean is kept as two floats.
//            Threads sum sequentially, then in trees, for an error of about sqrt(size / 256) roundings.
//            The ReLU propagates NaN. Its gradient is 0 unless y > 0, so also for a NaN.
//            The last block adds the parameter gradients in sample order. Deterministic.
// Limits     2^31 groups in total, and 65535 samples except in v3. v3 to v5 need k divisible by 4 and
//            16-byte aligned arrays. v4 and v5 need groups of at most 90 KiB (backward: x and g together).
//            y may alias x, and in v5 also the residual.
#include <limits>

#include "kernels/device/last_block.cuh"
#include "kernels/device/passes.cuh"
#include "kernels/group_norm/group_norm.cuh"

namespace skewbench::group_norm {
namespace {

// --- unfused passes ------------------------------------------------------------------------------------------------

void add_and_relu(const Forward& a, device::Stream stream) {
  device::add_and_relu(a.size(), a.y, a.problem.add ? a.residual : nullptr, a.problem.relu, stream);
}
const float* masked_gradient(const Backward& a, device::Stream stream) {
  return device::masked_gradient(a.size(), a.problem.relu ? a.y : nullptr, a.dy,
                                 a.wants_residual() ? a.dresidual : nullptr, a.dx, stream);
}

// --- v1 ------------------------------------------------------------------------------------------------------------

// Maps threads to a group's elements. Unlike Place, it allows any number of columns.
struct Rows {
  int64_t k, channel, base;
  int columns, rows, column, row;  // row may be `rows`: such a thread has no elements
  __device__ explicit Rows(const Shape& shape)
      : k(shape.packs), channel(blockIdx.x * k), base(blockIdx.y * shape.pixels * shape.c + channel),
        columns(static_cast<int>(min(k, int64_t{kMaxThreads}))), rows(kMaxThreads / columns),
        column(threadIdx.x % columns), row(threadIdx.x / columns) {}
};

// Calls visit(j) for the channels of this thread's column.
template <class Visit>
__device__ void for_channels(const Rows& at, Visit visit) {
  int64_t j = at.column;
#pragma unroll 1
  do {
    visit(j);
    j += at.columns;
  } while (j < at.k);
}

// Calls visit(offset) for channel j of the pixels in this thread's row.
template <class Visit>
__device__ void for_pixels(const Shape& shape, const Rows& at, int64_t j, Visit visit) {
#pragma unroll 1  // unrolling would need too many registers on sm_90
  for (int64_t p = at.row; p < shape.pixels; p += at.rows) visit(at.base + p * shape.c + j);
}

// Calls visit(offset) for all elements of this thread.
template <class Visit>
__device__ void for_elements(const Shape& shape, const Rows& at, Visit visit) {
  if (at.row < at.rows) for_channels(at, [&](int64_t j) { for_pixels(shape, at, j, visit); });
}

// Sums over the block into thread 0. `tree` has kMaxThreads elements and must not be reused.
template <class T>
__device__ T sum_over_block(const T& value, T* tree) {
  tree[threadIdx.x] = value;
#pragma unroll
  for (int half = kMaxThreads / 2; half > 0; half /= 2) {
    __syncthreads();  // entries below 2 * half are complete
    if (threadIdx.x < half) tree[threadIdx.x].merge(tree[threadIdx.x + half]);
  }
  return tree[threadIdx.x];
}

// Broadcasts value() from thread 0. `shared` must not be reused.
template <class T, class Value>
__device__ T from_thread_0(T* shared, Value value) {
  if (threadIdx.x == 0) *shared = value();
  __syncthreads();  // the value is ready
  return *shared;
}

__global__ void __launch_bounds__(kMaxThreads) group_norm_forward_v1_kernel(Forward a, Shape shape) {
  __shared__ Sums<1> sums[kMaxThreads], squares[kMaxThreads];
  __shared__ float shared_mean;
  __shared__ Statistics shared_statistics;
  const Rows at(shape);
  const float pivot = a.x[at.base];
  const int64_t group = blockIdx.y * a.problem.groups + blockIdx.x;

  Sums<1> thread_value{};
  for_elements(shape, at, [&](int64_t i) { thread_value.values[0] += a.x[i] - pivot; });
  const Sums<1> sum = sum_over_block(thread_value, sums);
  const float mean = from_thread_0(&shared_mean, [&] { return sum.values[0] / shape.size; });

  thread_value = {};
  for_elements(shape, at, [&](int64_t i) {
    const float deviation = (a.x[i] - pivot) - mean;
    thread_value.values[0] = fmaf(deviation, deviation, thread_value.values[0]);
  });
  const Sums<1> square = sum_over_block(thread_value, squares);
  const Statistics statistics = from_thread_0(&shared_statistics, [&] {
    const Statistics result = statistics_from(pivot, mean, square.values[0] / shape.size, shape.eps);
    a.mean[group] = result.centre;
    a.rstd[group] = result.rstd;
    return result;
  });

  if (at.row >= at.rows) return;
  for_channels(at, [&](int64_t j) {
    const ScaleShift<1> normalise(statistics, a.gamma, a.beta, at.channel + j);
    for_pixels(shape, at, j, [&](int64_t i) { a.y[i] = normalise({a.x[i]}).values[0]; });
  });
}

// Sums g and g * (x - mean) over the pixels, per channel. The thread in row 0 that owns channel j calls visit(j, sums).
template <class Visit>
__device__ void for_channel_sums(const Backward& a, const Shape& shape, const Rows& at, const float* g, float mean,
                                 Sums<2>* tree, Visit visit) {
  int64_t first = 0;
#pragma unroll 1
  do {
    const int64_t j = first + at.column;
    Sums<2> thread_value{};
    if (j < at.k) for_pixels(shape, at, j, [&](int64_t i) { thread_value.merge({g[i], g[i] * (a.x[i] - mean)}); });
    // No barrier between iterations: the loop repeats only if there is a single row, and then threads share no data.
    tree[threadIdx.x] = thread_value;
#pragma unroll
    for (int half = kMaxThreads / 2; half > 0; half /= 2) {
      __syncthreads();  // the rows below 2 * half are complete
      if (at.row < half && at.row + half < at.rows) tree[threadIdx.x].merge(tree[threadIdx.x + half * at.columns]);
    }
    if (at.row == 0 && j < at.k) visit(j, tree[threadIdx.x]);
    first += at.columns;
  } while (first < at.k);
}

// g is dy masked by the ReLU and may alias dx. `partial` is [2, n, c] or null.
__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_v1_kernel(Backward a, Shape shape, const float* g, float* partial, unsigned* counter) {
  __shared__ Sums<2> channels[kMaxThreads], groups[kMaxThreads];
  __shared__ GradientMeans shared_means;
  const Rows at(shape);
  const int64_t group = blockIdx.y * a.problem.groups + blockIdx.x, sample = blockIdx.y * shape.c;
  const float mean = a.mean[group], rstd = a.rstd[group];

  Sums<2> thread_value{};  // over this thread's channels
  for_channel_sums(a, shape, at, g, mean, channels, [&](int64_t j, Sums<2> sums) {
    const int64_t channel = at.channel + j;
    sums.values[1] *= rstd;
    if (partial) {
      partial[sample + channel] = sums.values[0];
      partial[a.n * shape.c + sample + channel] = sums.values[1];
    }
    const float scale = a.gamma ? a.gamma[channel] : 1.0f;
    thread_value.merge({scale * sums.values[0], scale * sums.values[1]});
  });
  const Sums<2> total = sum_over_block(thread_value, groups);
  const GradientMeans means = from_thread_0(
      &shared_means, [&] { return GradientMeans{total.values[0] / shape.size, total.values[1] / shape.size}; });

  if (at.row < at.rows)
    for_channels(at, [&](int64_t j) {
      const InputGradient<1> gradient(mean, rstd, means, a.gamma, at.channel + j);
      for_pixels(shape, at, j, [&](int64_t i) { a.dx[i] = gradient({a.x[i]}, {g[i]}).values[0]; });
    });
  device::sum_over_samples<1>(counter, partial, a.n, shape.c, a.dbeta, a.dgamma);
}

// --- v2 to v5 ------------------------------------------------------------------------------------------------------

// Shared memory of statistics_of_moments().
struct MomentsScratch {
  Moments slots[kMaxWarps];
  Statistics result;
};

// Reduces per-thread moments of x - pivot. All threads get the statistics.
template <int N>
__device__ Statistics statistics_of_moments(const Forward& a, const Shape& shape, const ThreadPosition<N>& at,
                                            float pivot, Moments moments, MomentsScratch& scratch) {
  device::reduce_block(moments, scratch.slots);
  if (threadIdx.x == 0) {
    scratch.result = statistics_from(pivot, moments.mean, moments.squares / moments.count, shape.eps);
    save_statistics(a, at, scratch.result);
  }
  __syncthreads();  // the statistics are ready; the next group overwrites them only after its first barrier
  return scratch.result;
}

// Stores y of the group. x(p, q) returns pack q of pixel p.
template <int N, bool is_fused = false, class X>
__device__ void store_y(const Forward& a, const Shape& shape, const ThreadPosition<N>& at, const Statistics& statistics,
                        X x) {
  for (int64_t q = at.column; q < shape.packs; q += shape.columns) {
    const ScaleShift<N> normalise(statistics, a.gamma, a.beta, at.channel + q * N);
    for (int64_t p = at.row; p < shape.pixels; p += at.rows) {
      const int64_t i = at.offset(shape, p, q);
      Pack<N> y = normalise(x(p, q));
      if (is_fused && a.residual)
        y = device::map_elements([](float y_value, float residual_value) { return y_value + residual_value; }, y,
                                 device::load<N>(a.residual + i));
      if (is_fused && a.problem.relu)
        y = device::map_elements([](float y_value) { return y_value < 0 ? 0.0f : y_value; }, y);
      device::store(a.y + i, y);
    }
  }
}

// Stores dx of the group. element(p, q) returns x and the masked gradient.
template <int N, class Load>
__device__ void store_dx(const Backward& a, const Shape& shape, const ThreadPosition<N>& at, float mean, float rstd,
                         const GradientMeans& means, Load element) {
  for (int64_t q = at.column; q < shape.packs; q += shape.columns) {
    const InputGradient<N> gradient(mean, rstd, means, a.gamma, at.channel + q * N);
    for (int64_t p = at.row; p < shape.pixels; p += at.rows) {
      const Element<N> loaded = element(p, q);
      device::store(a.dx + at.offset(shape, p, q), gradient(loaded.x, loaded.g));
    }
  }
}

// Backward pass for a group in global memory.
template <int N>
__device__ void backward_in_memory(const Backward& a, const Shape& shape, const ThreadPosition<N>& at, const float* g,
                                   float* partial, GradientScratch<N>& scratch) {
  const float mean = a.mean[at.group], rstd = a.rstd[at.group];
  const auto load = [&](int64_t p, int64_t q) {
    const int64_t i = at.offset(shape, p, q);
    return Element<N>{device::load<N>(a.x + i), device::load<N>(g + i)};
  };
  store_dx(a, shape, at, mean, rstd, gradient_means(a, shape, at, mean, rstd, partial, scratch, load), load);
}

__global__ void __launch_bounds__(kMaxThreads) group_norm_forward_v2_kernel(Forward a, Shape shape) {
  __shared__ MomentsScratch scratch;
  const ThreadPosition<1> at(shape, a.problem.groups, blockIdx.y, blockIdx.x);
  const float pivot = a.x[at.base];
  Moments moments{};
  for (int64_t q = at.column; q < shape.packs; q += shape.columns)
    for (int64_t p = at.row; p < shape.pixels; p += at.rows) moments.add(a.x[at.offset(shape, p, q)] - pivot);
  const Statistics statistics = statistics_of_moments(a, shape, at, pivot, moments, scratch);
  store_y(a, shape, at, statistics,
          [&](int64_t p, int64_t q) { return device::load<1>(a.x + at.offset(shape, p, q)); });
}

__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_v2_kernel(Backward a, Shape shape, const float* g, float* partial, unsigned* counter) {
  __shared__ GradientScratch<1> scratch;
  backward_in_memory(a, shape, ThreadPosition<1>(shape, a.problem.groups, blockIdx.y, blockIdx.x), g, partial, scratch);
  device::sum_over_samples<1>(counter, partial, a.n, shape.c, a.dbeta, a.dgamma);
}

// `item` is a group index in [0, n * groups).
__device__ ThreadPosition<4> place(const Shape& shape, const Problem& problem, unsigned item) {
  const auto groups = static_cast<unsigned>(problem.groups);
  const unsigned sample = item / groups;
  return {shape, groups, sample, item - sample * groups};
}

__global__ void __launch_bounds__(kMaxThreads) group_norm_forward_v3_kernel(Forward a, Shape shape) {
  __shared__ MomentsScratch scratch;
  const auto items = static_cast<unsigned>(a.n * a.problem.groups);
  unsigned item = blockIdx.x;
  do {
    const ThreadPosition<4> at = place(shape, a.problem, item);
    const float pivot = a.x[at.base];
    const auto x = [&](int64_t p, int64_t q) { return device::load<4>(a.x + at.offset(shape, p, q)); };
    FourMoments four{};
    for (int64_t q = at.column; q < shape.packs; q += shape.columns)
      for (int64_t p = at.row; p < shape.pixels; p += at.rows) four.add(x(p, q), pivot);
    store_y(a, shape, at, statistics_of_moments(a, shape, at, pivot, four.all(), scratch), x);
    item += gridDim.x;
  } while (item < items);
}

__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_v3_kernel(Backward a, Shape shape, const float* g, float* partial, unsigned* counter) {
  __shared__ GradientScratch<4> scratch;
  const auto items = static_cast<unsigned>(a.n * a.problem.groups);
  unsigned item = blockIdx.x;
  do {
    backward_in_memory(a, shape, place(shape, a.problem, item), g, partial, scratch);
    item += gridDim.x;
  } while (item < items);
  device::sum_over_samples<4>(counter, partial, a.n, shape.c, a.dbeta, a.dgamma);
}

// Shared memory of statistics_of_slots().
struct StatisticsScratch {
  Sums<1> slots[kMaxWarps];
  float mean;
  Statistics result;
};

// Computes the group's mean and rstd in two passes relative to `pivot`. All threads get the result.
__device__ Statistics statistics_of_slots(const Forward& a, const float4* group, float pivot, const Shape& shape,
                                          const ThreadPosition<4>& at, StatisticsScratch& scratch) {
  const auto block_sum = [&](auto term) {  // result in thread 0
    Sums<1> sum{};
    for (int64_t q = at.column; q < shape.packs; q += shape.columns)
      for (int64_t p = at.row; p < shape.pixels; p += at.rows) {
        const Pack<4> x = load_slot(group, slot_index(shape, p, q));
#pragma unroll
        for (int i = 0; i < 4; ++i) sum.values[0] += term(x.values[i] - pivot);
      }
    device::reduce_block(sum, scratch.slots);
    return sum.values[0];
  };
  const float sum = block_sum([](float x) { return x; });
  if (threadIdx.x == 0) scratch.mean = sum / shape.size;
  __syncthreads();  // the mean is ready and the slots are free
  const float mean = scratch.mean;
  const float squares = block_sum([mean](float x) { return (x - mean) * (x - mean); });
  if (threadIdx.x == 0) {
    scratch.result = statistics_from(pivot, mean, squares / shape.size, shape.eps);
    save_statistics(a, at, scratch.result);
  }
  __syncthreads();  // the statistics are ready
  return scratch.result;
}

template <int version>
__global__ void __launch_bounds__(kMaxThreads) group_norm_forward_kept_kernel(Forward a, Shape shape) {
  extern __shared__ float4 group[];  // x
  __shared__ StatisticsScratch scratch;
  const ThreadPosition<4> at(shape, a.problem.groups, blockIdx.y, blockIdx.x);
  copy_group(group, a.x, shape, at);
  const float pivot = a.x[at.base];
  wait_for_copies();
  const Statistics statistics = statistics_of_slots(a, group, pivot, shape, at, scratch);
  store_y<4, version == 5>(a, shape, at, statistics,
                           [&](int64_t p, int64_t q) { return load_slot(group, slot_index(shape, p, q)); });
}

// v5: g is dy.
template <int version>
__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_kept_kernel(Backward a, Shape shape, const float* g, float* partial, unsigned* counter) {
  extern __shared__ float4 group[];  // x, then g, which v5 masks in place
  __shared__ GradientScratch<4> scratch;
  float4* const group_g = group + shape.pixels * shape.packs;
  const ThreadPosition<4> at(shape, a.problem.groups, blockIdx.y, blockIdx.x);
  copy_group(group, a.x, shape, at);
  copy_group(group_g, g, shape, at);
  const float mean = a.mean[at.group], rstd = a.rstd[at.group];
  wait_for_copies();
  const auto cached = [&](int64_t p, int64_t q) {
    const int slot = slot_index(shape, p, q);
    return Element<4>{load_slot(group, slot), load_slot(group_g, slot)};
  };
  const auto masked = [&](int64_t p, int64_t q) {
    Element<4> element = cached(p, q);
    if constexpr (version == 5) {
      const int64_t i = at.offset(shape, p, q);
      if (a.y) {
        element.g = device::map_elements([](float masked_dy, float y) { return y > 0 ? masked_dy : 0.0f; }, element.g,
                                         device::load<4>(a.y + i));
        group_g[slot_index(shape, p, q)] = {element.g.values[0], element.g.values[1], element.g.values[2],
                                            element.g.values[3]};
      }
      if (a.dresidual) device::store(a.dresidual + i, element.g);
    }
    return element;
  };
  store_dx(a, shape, at, mean, rstd, gradient_means(a, shape, at, mean, rstd, partial, scratch, masked), cached);
  device::sum_over_samples<4>(counter, partial, a.n, shape.c, a.dbeta, a.dgamma);
}

// --- launches ------------------------------------------------------------------------------------------------------

constexpr int64_t kBlocks = 8 * 108;  // v3: eight per SM on an A100, slightly fewer on larger GPUs

// Launches `kernel`. v4 and v5 get shared memory for `arrays` arrays of a group.
template <int version, class... Parameters>
void enqueue(void (*kernel)(Parameters...), const Problem& problem, int64_t n, int arrays, const Shape& shape,
             device::Stream stream, const Parameters&... parameters) {
  dim3 grid(static_cast<unsigned>(problem.groups), static_cast<unsigned>(n));
  int bytes = 0;
  if constexpr (version == 3)
    grid = dim3(static_cast<unsigned>(min(min(n * problem.groups, kBlocks), device::max_grid_stride_blocks)));
  if constexpr (version >= 4) {
    bytes = static_cast<int>(shape.pixels * shape.packs * arrays * static_cast<int64_t>(sizeof(float4)));
    CUDA_CALL(cudaFuncSetAttribute(kernel, cudaFuncAttributeMaxDynamicSharedMemorySize, max_shared_bytes()));
  }
  kernel<<<grid, version == 1 ? kMaxThreads : threads_for(shape), bytes, stream>>>(parameters...);
  CUDA_LAUNCHED(group_norm_kernel);
}

constexpr void (*kForward[])(Forward, Shape) = {group_norm_forward_v1_kernel, group_norm_forward_v2_kernel,
                                                group_norm_forward_v3_kernel, group_norm_forward_kept_kernel<4>,
                                                group_norm_forward_kept_kernel<5>};
constexpr void (*kBackward[])(Backward, Shape, const float*, float*, unsigned*) = {
    group_norm_backward_v1_kernel, group_norm_backward_v2_kernel, group_norm_backward_v3_kernel,
    group_norm_backward_kept_kernel<4>, group_norm_backward_kept_kernel<5>};

}  // namespace

template <int version>
void launch(const Forward& arguments, void*, device::Stream stream) {
  const Forward a = without_unused(arguments);
  const Shape shape = make_shape(a.problem, version < 3 ? 1 : 4);
  enqueue<version>(kForward[version - 1], a.problem, a.n, 1, shape, stream, a, shape);
  if (version < 5) add_and_relu(a, stream);
}

template <int version>
void launch(const Backward& arguments, void* workspace, device::Stream stream) {
  const Backward a = without_unused(arguments);
  const Shape shape = make_shape(a.problem, version < 3 ? 1 : 4);
  const float* const g = version < 5 ? masked_gradient(a, stream) : a.dy;
  float* const partial = a.dgamma ? static_cast<float*>(workspace) : nullptr;  // the samples' sums, [2, n, c]
  enqueue<version>(kBackward[version - 1], a.problem, a.n, 2, shape, stream, a, shape, g, partial,
                   device::counters(stream));
}

template void launch<1>(const Forward&, void*, device::Stream);
template void launch<2>(const Forward&, void*, device::Stream);
template void launch<3>(const Forward&, void*, device::Stream);
template void launch<4>(const Forward&, void*, device::Stream);
template void launch<5>(const Forward&, void*, device::Stream);
template void launch<1>(const Backward&, void*, device::Stream);
template void launch<2>(const Backward&, void*, device::Stream);
template void launch<3>(const Backward&, void*, device::Stream);
template void launch<4>(const Backward&, void*, device::Stream);
template void launch<5>(const Backward&, void*, device::Stream);

}  // namespace skewbench::group_norm
