// Batch norm with optional residual and ReLU, and its gradients with batch or frozen statistics.
//
// v1 two_pass                   A block handles all rows of 32 adjacent channels: first the mean, then the squared
//                               deviations, with tree reductions in shared memory. One kernel per direction,
//                               no workspace, any size. Launches only c / 32 blocks, so 64 channels use two of 132 SMs.
// v2 welford_shuffles           Each block computes the moments of 512 rows in one pass
//                               (Welford's update, merged with shuffles by Chan's formula). The last block of
//                               a tile of channels merges the parts in order, and a second kernel normalises.
//                               One division per element. Up to 65535 * 512 rows and 32768 channels.
// v3 vectorised_persistent      A thread loads four channels per access and updates four means with one division.
//                               A grid that just fills the GPU strides over the rows, which leaves few parts to merge.
// v4 channels_in_shared_memory  A block copies all rows of four channels to shared memory with concurrent cp.async,
//                               so two passes add no traffic. One launch, no merging. Expected to win on
//                               small images with many channels, where launch overhead should dominate.
//                               Up to 6144 rows forward and 3072 backward.
// v5 fused_add_relu             v3 with the residual, the ReLU and the masking of dy fused in. Bit-identical to v3.
//
// Traffic    Bytes per element, forward/backward: v1 16/20, v2 and v3 12/20, v4 8/12 (the minimum), inference 8.
//            Backward with frozen statistics takes 16 in v1 and one pass of 12 otherwise. The residual,
//            the ReLU and their gradients each add a pass of 8 to 12, except in v5, which moves 16/32 with both. v4
//            reads half a sector (16 bytes) per row, and the adjacent block is expected to find the other half in L2.
// Numerics   Float, relative to the first row. Threads sum sequentially, then in trees that depend only on the problem.
//            The batch mean is kept as two floats. The ReLU propagates NaN.
//            Its gradient is 0 unless y > 0, so also for a NaN.
// Limits     v3 to v5 need c divisible by 4 and 16-byte aligned arrays. y may alias x, and in v5 also the residual.
#include "kernels/batch_norm/batch_norm.cuh"
#include "kernels/device/passes.cuh"

namespace skewbench::batch_norm {
namespace {

template <class Forward>
void add_and_relu(const Forward& a, device::Stream stream) {
  device::add_and_relu(a.rows * a.problem.c, a.y, a.residual, a.problem.relu, stream);
}
const float* masked_gradient(const Backward& a, device::Stream stream) {
  return device::masked_gradient(a.rows * a.problem.c, a.problem.relu ? a.y : nullptr, a.dy, a.dresidual, a.dx, stream);
}

// --- v1 ------------------------------------------------------------------------------------------------------------

constexpr int kLanes = kWarp;
constexpr int kLaneRows = kBlock / kLanes;
constexpr int64_t kMaxParts = 1024;  // limit on row splits in inference

// Lanes past c get channel 0 and no rows.
struct Lane {
  int lane;  // in [0, kLanes)
  bool has_channel;
  int64_t channel, row;  // row in [0, kLaneRows), or past the last row
  __device__ Lane(int64_t c, int64_t rows) : lane(threadIdx.x % kLanes) {
    const int64_t index = int64_t{blockIdx.x} * kLanes + lane;
    has_channel = index < c;
    channel = has_channel ? index : 0;
    row = has_channel ? threadIdx.x / kLanes : rows;
  }
};

// Calls visit(offset) for this thread's elements.
template <class Visit>
__device__ void for_lane_rows(const Lane& at, int64_t rows, int64_t c, Visit visit) {
#pragma unroll 1
  for (int64_t r = at.row; r < rows; r += kLaneRows) visit(r * c + at.channel);
}

// Sums each channel over the rows. The result is in row 0 of `tree` (kBlock elements), at the channel's lane.
template <class T>
__device__ T sum_over_rows(const T& value, T* tree) {
  tree[threadIdx.x] = value;
#pragma unroll
  for (int half = kBlock / 2; half >= kLanes; half /= 2) {
    __syncthreads();  // entries below 2 * half are complete
    if (threadIdx.x < half) tree[threadIdx.x].merge(tree[threadIdx.x + half]);
  }
  return tree[threadIdx.x];
}

__global__ void __launch_bounds__(kBlock) batch_norm_forward_training_v1_kernel(ForwardTraining a, float eps) {
  __shared__ Sums<1> means[kBlock], squares[kBlock];
  __shared__ ScaleShift<1> coefficients[kLanes];
  const Lane at(a.problem.c, a.rows);
  const int64_t c = a.problem.c;
  const float pivot = a.x[at.channel], rows = static_cast<float>(a.rows);

  Sums<1> thread_value{};
  for_lane_rows(at, a.rows, c, [&](int64_t i) { thread_value.values[0] += a.x[i] - pivot; });
  const Sums<1> sum = sum_over_rows(thread_value, means);
  if (threadIdx.x < kLanes) means[at.lane].values[0] = sum.values[0] / rows;
  __syncthreads();  // the means are ready
  const float mean = means[at.lane].values[0];

  thread_value = {};
  for_lane_rows(at, a.rows, c, [&](int64_t i) {
    const float deviation = (a.x[i] - pivot) - mean;
    thread_value.values[0] = fmaf(deviation, deviation, thread_value.values[0]);
  });
  const Sums<1> square = sum_over_rows(thread_value, squares);
  if (threadIdx.x < kLanes) {
    const float variance = square.values[0] / rows;
    const ScaleShift<1> result = scale_shift_from(pivot, mean, variance, eps, a.gamma[at.channel], a.beta[at.channel]);
    coefficients[at.lane] = result;
    if (at.has_channel) {
      a.mean[at.channel] = result.centre.values[0];
      a.variance[at.channel] = variance;
    }
  }
  __syncthreads();  // the coefficients are ready
  const ScaleShift<1> normalise = coefficients[at.lane];
  for_lane_rows(at, a.rows, c, [&](int64_t i) { a.y[i] = normalise({a.x[i]}).values[0]; });
}

__global__ void __launch_bounds__(kBlock) batch_norm_forward_inference_v1_kernel(ForwardInference a, float eps) {
  const Lane at(a.problem.c, a.rows);
  const ScaleShift<1> normalise = scale_shift_given<1>(a, eps, at.channel);
#pragma unroll 1
  for (int64_t r = int64_t{blockIdx.y} * kLaneRows + at.row; r < a.rows; r += int64_t{gridDim.y} * kLaneRows) {
    const int64_t i = r * a.problem.c + at.channel;
    a.y[i] = normalise({a.x[i]}).values[0];
  }
}

// g is dy masked by the ReLU. It may alias dx.
__global__ void __launch_bounds__(kBlock)
    batch_norm_backward_v1_kernel(Backward a, float eps, const float* g, bool is_frozen) {
  __shared__ Sums<2> sums[kBlock];
  __shared__ ChannelGradient coefficients[kLanes];
  const Lane at(a.problem.c, a.rows);
  const int64_t c = a.problem.c;
  const float mean = a.mean[at.channel];

  Sums<2> thread_value{};
  for_lane_rows(at, a.rows, c, [&](int64_t i) { thread_value.merge({g[i], g[i] * (a.x[i] - mean)}); });
  const Sums<2> sum = sum_over_rows(thread_value, sums);
  if (threadIdx.x < kLanes && at.has_channel) coefficients[at.lane] = channel_gradient(a, eps, at.channel, sum);
  __syncthreads();  // the coefficients are ready
  if (!at.has_channel) return;
  const ChannelGradient channel_terms = coefficients[at.lane];
  const InputGradient<1> gradient{{mean}, {channel_terms.factor}, {channel_terms.slope}, {channel_terms.shift}};
  for_lane_rows(at, a.rows, c, [&](int64_t i) {
    a.dx[i] = is_frozen ? channel_terms.factor * g[i] : gradient({a.x[i]}, {g[i]}).values[0];
  });
}

void backward_in_two_passes(const Backward& a, bool is_frozen, device::Stream stream) {
  const float* const g = masked_gradient(a, stream);
  batch_norm_backward_v1_kernel<<<static_cast<unsigned>(ceil_div(a.problem.c, kLanes)), kBlock, 0, stream>>>(
      a, static_cast<float>(a.problem.eps), g, is_frozen);
  CUDA_LAUNCHED(batch_norm_backward_v1_kernel);
}

// --- v2, v3 and v5 -------------------------------------------------------------------------------------------------

template <int version>
constexpr int kChannels = version == 2 ? 1 : 4;  // per thread

// Calls visit(offset) for this thread's packs: over the block's run of rows in v2, and grid-strided otherwise.
template <int version, class Visit>
__device__ void for_rows(const Shape& shape, const ThreadPosition<kChannels<version>>& at, Visit visit) {
  constexpr bool is_run = version == 2;
  const int64_t begin = blockIdx.y * (is_run ? kRowsPerSplit : at.rows),
                end = is_run ? min(begin + kRowsPerSplit, shape.rows) : shape.rows;
  const int64_t step = is_run ? at.rows : int64_t{gridDim.y} * at.rows;
#pragma unroll 1
  for (int64_t r = begin + at.row; r < end; r += step) visit(at.offset(shape, r));
}

// Reduces `sums` over all rows: first within the block, then over the parts in the last block of the tile.
// Returns true in the one thread that holds the total of its channels.
template <int N, class T, int kTerms>
__device__ bool reduce_rows(T& sums, const Shape& shape, const ThreadPosition<N>& at,
                            const Workspace<kTerms>& workspace) {
  __shared__ T slots[kMaxWarps * kMaxColumns];
  const bool has_result = threadIdx.x < shape.columns && at.has_pack;
  device::reduce_whole_block_classes<kMaxColumns>(sums, shape.columns, slots);
  if (gridDim.y == 1) return has_result;  // always so in v3 and v5 if there are more tiles than counters
  if (has_result) store_sums<N>(workspace, blockIdx.y, at.channel, sums);
  if (!device::is_last_block(workspace.counters + blockIdx.x, gridDim.y)) return false;
  sums = {};
#pragma unroll 1
  for (int64_t part = at.row; part < gridDim.y; part += at.rows) sums.merge(load_sums<N>(workspace, part, at.channel));
  device::reduce_whole_block_classes<kMaxColumns>(sums, shape.columns, slots);
  return has_result;
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    batch_norm_forward_moments_kernel(ForwardTraining a, Shape shape, MomentsWorkspace workspace) {
  constexpr int N = kChannels<version>;
  const ThreadPosition<N> at(shape);
  const Pack<N> pivot = device::load<N>(a.x + at.channel);
  ChannelMoments<N> moments{};
  for_rows<version>(shape, at, [&](int64_t i) { moments.add(difference(device::load<N>(a.x + i), pivot)); });
  if (!reduce_rows(moments, shape, at, workspace)) return;
#pragma unroll
  for (int i = 0; i < N; ++i) {
    const int64_t channel = at.channel + i;
    const float variance = moments.squares.values[i] / moments.count;
    const ScaleShift<1> y = scale_shift_from(pivot.values[i], moments.mean.values[i], variance, shape.eps,
                                             a.gamma[channel], a.beta[channel]);
    a.mean[channel] = y.centre.values[0];
    a.variance[channel] = variance;
    workspace.set_coefficients(channel, y.centre.values[0], y.scale.values[0], y.shift.values[0]);
  }
}

// Stores y for this thread's rows, in training or inference.
template <int version, int N, class Forward>
__device__ void store_y(const Forward& a, const Shape& shape, const ThreadPosition<N>& at,
                        const ScaleShift<N>& normalise) {
  for_rows<version>(shape, at, [&](int64_t i) {
    Pack<N> y = normalise(device::load<N>(a.x + i));
    if (version == 5 && a.residual)
      y = device::map_elements([](float y_value, float residual_value) { return y_value + residual_value; }, y,
                               device::load<N>(a.residual + i));
    if (version == 5 && a.problem.relu)
      y = device::map_elements([](float y_value) { return y_value < 0 ? 0.0f : y_value; }, y);
    device::store(a.y + i, y);
  });
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    batch_norm_forward_training_kernel(ForwardTraining a, Shape shape, MomentsWorkspace workspace) {
  const ThreadPosition<kChannels<version>> at(shape);
  store_y<version>(a, shape, at, load_coefficients<kChannels<version>>(workspace, at.channel));
}

template <int version>
__global__ void __launch_bounds__(kBlock) batch_norm_forward_inference_kernel(ForwardInference a, Shape shape) {
  const ThreadPosition<kChannels<version>> at(shape);
  store_y<version>(a, shape, at, scale_shift_given<kChannels<version>>(a, shape.eps, at.channel));
}

// Returns dy masked by the ReLU. v5 computes it. Other versions read the output of masked_gradient(),
// which may alias dx.
template <int version>
__device__ Pack<kChannels<version>> gradient_at(const Backward& a, const float* g, int64_t i) {
  constexpr int N = kChannels<version>;
  const Pack<N> masked_dy = device::load<N>(g + i);
  if (version != 5 || !a.problem.relu) return masked_dy;
  return device::map_elements([](float dy, float y) { return y > 0 ? dy : 0.0f; }, masked_dy, device::load<N>(a.y + i));
}

// With frozen statistics, also writes dx and, in v5, dresidual.
template <int version>
__global__ void __launch_bounds__(kBlock)
    batch_norm_backward_sums_kernel(Backward a, Shape shape, const float* g, bool is_frozen, SumsWorkspace workspace) {
  constexpr int N = kChannels<version>;
  const ThreadPosition<N> at(shape);
  const Pack<N> mean = device::load<N>(a.mean + at.channel), factor = frozen_factor<N>(a, shape.eps, at.channel);
  Sums<2 * N> sums{};
  for_rows<version>(shape, at, [&](int64_t i) {
    const Pack<N> masked_dy = gradient_at<version>(a, g, i);
    add_gradient(sums, masked_dy, device::load<N>(a.x + i), mean);
    if (!is_frozen) return;
    if (version == 5 && a.dresidual) device::store(a.dresidual + i, masked_dy);
    device::store(a.dx + i, product(factor, masked_dy));
  });
  if (!reduce_rows(sums, shape, at, workspace)) return;
#pragma unroll
  for (int i = 0; i < N; ++i) {
    const ChannelGradient gradient =
        channel_gradient(a, shape.eps, at.channel + i, {sums.values[i], sums.values[N + i]});
    workspace.set_coefficients(at.channel + i, gradient.factor, gradient.slope, gradient.shift);
  }
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    batch_norm_backward_kernel(Backward a, Shape shape, const float* g, SumsWorkspace workspace) {
  constexpr int N = kChannels<version>;
  const ThreadPosition<N> at(shape);
  const InputGradient<N> gradient = load_coefficients<N>(workspace, a.mean, at.channel);
  for_rows<version>(shape, at, [&](int64_t i) {
    const Pack<N> masked_dy = gradient_at<version>(a, g, i);
    if (version == 5 && a.dresidual) device::store(a.dresidual + i, masked_dy);
    device::store(a.dx + i, gradient(device::load<N>(a.x + i), masked_dy));
  });
}

template <int version>
void backward(const Backward& a, bool is_frozen, void* memory, device::Stream stream) {
  const Shape shape = make_shape(a.problem, a.rows, kChannels<version>);
  const int64_t parts = row_splits(version, a.problem, a.rows);
  const SumsWorkspace workspace(memory, parts, a.problem.c, stream);
  const float* const g = version == 5 ? a.dy : masked_gradient(a, stream);
  batch_norm_backward_sums_kernel<version>
      <<<launch_grid(shape, parts), kBlock, 0, stream>>>(a, shape, g, is_frozen, workspace);
  CUDA_LAUNCHED(batch_norm_backward_sums_kernel);
  if (is_frozen) return;
  batch_norm_backward_kernel<version><<<launch_grid(shape, parts), kBlock, 0, stream>>>(a, shape, g, workspace);
  CUDA_LAUNCHED(batch_norm_backward_kernel);
}

// --- v4 ------------------------------------------------------------------------------------------------------------

__global__ void __launch_bounds__(kBlock) batch_norm_forward_training_v4_kernel(ForwardTraining a, float eps) {
  extern __shared__ float4 x[];  // [rows]
  __shared__ Sums<4> slots[kMaxWarps];
  __shared__ Pack<4> shared_mean;
  __shared__ ScaleShift<4> shared;
  const int64_t channel = int64_t{blockIdx.x} * 4, c = a.problem.c;
  start_copying(x, a.x + channel, a.rows, c);
  const Pack<4> pivot = device::load<4>(a.x + channel);
  const float rows = static_cast<float>(a.rows);
  wait_for_copies();

  const Sums<4> sum = sum_of_rows(x, a.rows, slots, [&](const Pack<4>& value) { return difference(value, pivot); });
  if (threadIdx.x == 0)
    for (int i = 0; i < 4; ++i) shared_mean.values[i] = sum.values[i] / rows;
  __syncthreads();  // the means are ready and the slots are free
  const Pack<4> mean = shared_mean;
  const Sums<4> square = sum_of_rows(x, a.rows, slots, [&](const Pack<4>& value) {
    const Pack<4> deviation = difference(difference(value, pivot), mean);
    return product(deviation, deviation);
  });
  if (threadIdx.x == 0)
    for (int i = 0; i < 4; ++i) {
      const float variance = square.values[i] / rows;
      const auto result =
          scale_shift_from(pivot.values[i], mean.values[i], variance, eps, a.gamma[channel + i], a.beta[channel + i]);
      shared.centre.values[i] = result.centre.values[0];
      a.mean[channel + i] = result.centre.values[0];
      a.variance[channel + i] = variance;
      shared.scale.values[i] = result.scale.values[0];
      shared.shift.values[i] = result.shift.values[0];
    }
  __syncthreads();  // the coefficients are ready
  const ScaleShift<4> normalise = shared;
  for_own_rows(a.rows, [&](int64_t r) { device::store(a.y + r * c + channel, normalise(load_row(x, r))); });
}

// g is dy masked by the ReLU. It may alias dx.
__global__ void __launch_bounds__(kBlock)
    batch_norm_backward_training_v4_kernel(Backward a, float eps, const float* g) {
  extern __shared__ float4 x[];  // [rows], then g
  __shared__ Sums<8> slots[kMaxWarps];
  __shared__ Pack<4> factor, slope, shift;
  float4* const masked_dy = x + a.rows;
  const int64_t channel = int64_t{blockIdx.x} * 4, c = a.problem.c;
  start_copying(x, a.x + channel, a.rows, c);
  start_copying(masked_dy, g + channel, a.rows, c);
  const Pack<4> mean = device::load<4>(a.mean + channel);
  wait_for_copies();

  Sums<8> sums{};
  for_own_rows(a.rows, [&](int64_t r) { add_gradient(sums, load_row(masked_dy, r), load_row(x, r), mean); });
  device::reduce_whole_block(sums, slots);
  if (threadIdx.x == 0)
    for (int i = 0; i < 4; ++i) {
      const ChannelGradient channel_terms = channel_gradient(a, eps, channel + i, {sums.values[i], sums.values[4 + i]});
      factor.values[i] = channel_terms.factor;
      slope.values[i] = channel_terms.slope;
      shift.values[i] = channel_terms.shift;
    }
  __syncthreads();  // the coefficients are ready
  const InputGradient<4> gradient{mean, factor, slope, shift};
  for_own_rows(a.rows, [&](int64_t r) {
    device::store(a.dx + r * c + channel, gradient(load_row(x, r), load_row(masked_dy, r)));
  });
}

// Returns the shared memory size for `arrays` arrays of rows, and raises the kernel's limit to allow it.
template <class Kernel>
unsigned shared_bytes(Kernel kernel, int64_t rows, int arrays) {
  CUDA_CALL(cudaFuncSetAttribute(kernel, cudaFuncAttributeMaxDynamicSharedMemorySize, max_shared_bytes()));
  return static_cast<unsigned>(rows * arrays * sizeof(float4));
}

unsigned blocks(const Problem& problem, int channels) { return static_cast<unsigned>(ceil_div(problem.c, channels)); }

}  // namespace

// --- launches ------------------------------------------------------------------------------------------------------

template <int version>
void launch(const ForwardTraining& a, void* memory, device::Stream stream) {
  constexpr int kMoments = version == 2 ? 2 : 3;  // v5 reuses the kernel of v3
  const Shape shape = make_shape(a.problem, a.rows, kChannels<version>);
  const int64_t parts = row_splits(version, a.problem, a.rows);
  const MomentsWorkspace workspace(memory, parts, a.problem.c, stream);
  batch_norm_forward_moments_kernel<kMoments><<<launch_grid(shape, parts), kBlock, 0, stream>>>(a, shape, workspace);
  CUDA_LAUNCHED(batch_norm_forward_moments_kernel);
  batch_norm_forward_training_kernel<version><<<launch_grid(shape, parts), kBlock, 0, stream>>>(a, shape, workspace);
  CUDA_LAUNCHED(batch_norm_forward_training_kernel);
  if (version < 5) add_and_relu(a, stream);
}

template <int version>
void launch(const ForwardInference& a, void*, device::Stream stream) {
  const Shape shape = make_shape(a.problem, a.rows, kChannels<version>);
  batch_norm_forward_inference_kernel<version>
      <<<launch_grid(shape, row_splits(version, a.problem, a.rows)), kBlock, 0, stream>>>(a, shape);
  CUDA_LAUNCHED(batch_norm_forward_inference_kernel);
  if (version < 5) add_and_relu(a, stream);
}

template <int version>
void launch(const Backward& a, void* memory, device::Stream stream) {
  backward<version>(a, false, memory, stream);
}
template <int version>
void launch_frozen(const Backward& a, void* memory, device::Stream stream) {
  backward<version>(a, true, memory, stream);
}

template void launch<2>(const ForwardTraining&, void*, device::Stream);
template void launch<3>(const ForwardTraining&, void*, device::Stream);
template void launch<5>(const ForwardTraining&, void*, device::Stream);
template void launch<3>(const ForwardInference&, void*, device::Stream);
template void launch<5>(const ForwardInference&, void*, device::Stream);
template void launch<2>(const Backward&, void*, device::Stream);
template void launch<3>(const Backward&, void*, device::Stream);
template void launch<5>(const Backward&, void*, device::Stream);
template void launch_frozen<2>(const Backward&, void*, device::Stream);
template void launch_frozen<3>(const Backward&, void*, device::Stream);
template void launch_frozen<5>(const Backward&, void*, device::Stream);

template <>
void launch<1>(const ForwardTraining& a, void*, device::Stream stream) {
  batch_norm_forward_training_v1_kernel<<<blocks(a.problem, kLanes), kBlock, 0, stream>>>(
      a, static_cast<float>(a.problem.eps));
  CUDA_LAUNCHED(batch_norm_forward_training_v1_kernel);
  add_and_relu(a, stream);
}

template <>
void launch<1>(const ForwardInference& a, void*, device::Stream stream) {
  const int64_t parts = min(ceil_div(a.rows, 4 * kLaneRows), kMaxParts);
  batch_norm_forward_inference_v1_kernel<<<dim3(blocks(a.problem, kLanes), static_cast<unsigned>(parts)), kBlock, 0,
                                           stream>>>(a, static_cast<float>(a.problem.eps));
  CUDA_LAUNCHED(batch_norm_forward_inference_v1_kernel);
  add_and_relu(a, stream);
}

template <>
void launch_frozen<1>(const Backward& a, void*, device::Stream stream) {
  backward_in_two_passes(a, true, stream);
}
template <>
void launch<1>(const Backward& a, void*, device::Stream stream) {
  backward_in_two_passes(a, false, stream);
}

template <>
void launch<4>(const ForwardTraining& a, void*, device::Stream stream) {
  const unsigned bytes = shared_bytes(batch_norm_forward_training_v4_kernel, a.rows, 1);
  batch_norm_forward_training_v4_kernel<<<blocks(a.problem, 4), kBlock, bytes, stream>>>(
      a, static_cast<float>(a.problem.eps));
  CUDA_LAUNCHED(batch_norm_forward_training_v4_kernel);
  add_and_relu(a, stream);
}

template <>
void launch<4>(const Backward& a, void*, device::Stream stream) {
  const float* const g = masked_gradient(a, stream);
  const unsigned bytes = shared_bytes(batch_norm_backward_training_v4_kernel, a.rows, 2);
  batch_norm_backward_training_v4_kernel<<<blocks(a.problem, 4), kBlock, bytes, stream>>>(
      a, static_cast<float>(a.problem.eps), g);
  CUDA_LAUNCHED(batch_norm_backward_training_v4_kernel);
}

}  // namespace skewbench::batch_norm
