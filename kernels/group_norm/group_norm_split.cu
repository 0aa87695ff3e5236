// Group norm for groups that do not fit into shared memory. group_norm.cu has the other versions.
//
// v6 split_groups  Divides each group among blocks (group_norm_split.h). The first kernel reduces each part.
//                  In the second, every block merges the parts of its group in the same order, and then writes its own
//                  part of the output. No block waits for another. The residual and the ReLU are fused in.
//
// Traffic    Bytes per element, forward/backward: 12/20, with the ReLU 12/28, and with the residual too 16/28.
//            A block loads gamma and beta once, and its threads share the coefficients.
// Numerics   As in v3, with moments that are merged by Chan's formula. Deterministic.
// Limits     2^31 parts in total, k divisible by 4 and 16-byte aligned arrays. y may alias x or the residual.
#include "kernels/group_norm/group_norm_split.h"

#include "kernels/device/cuda_check.h"
#include "kernels/device/last_block.cuh"
#include "kernels/group_norm/group_norm.cuh"

namespace skewbench::group_norm {
namespace {

static_assert(kSplitThreads == kMaxThreads);

// Coordinates of a block. The tile varies fastest and then the group, so adjacent blocks cover adjacent memory.
struct PartIndex {
  unsigned tile, g, run, sample;
  __device__ PartIndex(const Split& split, int64_t groups) : sample(blockIdx.x) {
    const auto take = [this](int64_t extent) {
      const unsigned index = sample % static_cast<unsigned>(extent);
      sample /= static_cast<unsigned>(extent);
      return index;
    };
    tile = take(split.tiles);
    g = take(groups);
    run = take(split.runs);
  }
};

// A thread's share of its block's part: pack q of the pixels begin, begin + rows, ... below end.
struct PartPosition : ThreadPosition<4> {
  int64_t q, begin, end;
  int run, part, parts;  // part in [0, parts)
  bool has_pack;
  __device__ PartPosition(const Shape& shape, const Split& split, int64_t groups)
      : PartPosition(shape, split, groups, PartIndex(split, groups)) {}
  __device__ PartPosition(const Shape& shape, const Split& split, int64_t groups, const PartIndex& index)
      : ThreadPosition<4>(shape, groups, index.sample, index.g), q(int64_t{index.tile} * shape.columns + column),
        begin(index.run * split.run_pixels + row), run(index.run), part(index.run * split.tiles + index.tile),
        parts(split.runs * split.tiles), has_pack(q < shape.packs) {
    end = has_pack ? min((index.run + 1) * split.run_pixels, shape.pixels) : 0;
  }
  /// The one thread of the block that acts for its pack.
  __device__ bool leads_column() const { return row == 0 && has_pack; }
  /// Offset of a part of this group in the workspace.
  __device__ int64_t part_offset(int which) const { return (group * parts + which) * 4; }
};

// Calls use(offset, load(offset)) for this thread's packs. The loads of kPacks packs precede their uses, because the
// compiler cannot move a load across a store that may alias it.
template <int kPacks, class Load, class Use>
__device__ void for_packs(const Shape& shape, const PartPosition& at, Load load, Use use) {
  const int64_t step = at.rows * shape.c;
#pragma unroll 1
  for (int64_t p = at.begin; p < at.end; p += kPacks * at.rows) {
    const int64_t first = at.offset(shape, p, at.q);
    const int pixels = static_cast<int>(min(at.end - p, int64_t{kPacks} * at.rows));
    decltype(load(first)) loaded[kPacks];
#pragma unroll
    for (int i = 0; i < kPacks; ++i)
      if (i * at.rows < pixels) loaded[i] = load(first + i * step);
#pragma unroll
    for (int i = 0; i < kPacks; ++i)
      if (i * at.rows < pixels) use(first + i * step, loaded[i]);
  }
}

__device__ float from_lane_0(float value) { return __shfl_sync(0xffffffffu, value, 0); }

// --- forward -------------------------------------------------------------------------------------------------------

// A part is the count, mean and squares of x - pivot, and the pivot, which the second kernel may overwrite in x.
__global__ void __launch_bounds__(kMaxThreads)
    group_norm_forward_split_moments_kernel(Forward a, Shape shape, Split split, float* parts) {
  __shared__ Moments slots[kMaxWarps];
  const PartPosition at(shape, split, a.problem.groups);
  const float pivot = a.x[at.base];
  FourMoments four{};
  for_packs<kForwardPacks>(
      shape, at, [&](int64_t i) { return device::load<4>(a.x + i); },
      [&](int64_t, const Pack<4>& x) { four.add(x, pivot); });
  Moments moments = four.all();
  device::reduce_block(moments, slots);
  if (threadIdx.x == 0)
    device::store<4>(parts + at.part_offset(at.part), {moments.count, moments.mean, moments.squares, pivot});
}

// Merges the group's parts. All lanes of one warp call it, and all get the result.
__device__ Statistics statistics_of_parts(const float* parts, const Shape& shape, const PartPosition& at) {
  Moments moments{};
  float pivot = 0;
#pragma unroll 1
  for (int i = threadIdx.x; i < at.parts; i += kWarp) {
    const Pack<4> part = device::load<4>(parts + at.part_offset(i));
    moments.merge({part.values[0], part.values[1], part.values[2]});
    pivot = part.values[3];
  }
  device::reduce_lanes(moments);
  return statistics_from(from_lane_0(pivot), from_lane_0(moments.mean),
                         from_lane_0(moments.squares) / from_lane_0(moments.count), shape.eps);
}

__global__ void __launch_bounds__(kMaxThreads)
    group_norm_forward_split_kernel(Forward a, Shape shape, Split split, const float* parts) {
  __shared__ ScaleShift<4> coefficients[kWarp];
  const PartPosition at(shape, split, a.problem.groups);
  if (threadIdx.x < kWarp) {
    const Statistics statistics = statistics_of_parts(parts, shape, at);
    if (threadIdx.x == 0 && at.part == 0) save_statistics(a, at, statistics);
    if (at.leads_column()) coefficients[at.column] = {statistics, a.gamma, a.beta, at.channel + at.q * 4};
  }
  __syncthreads();  // the coefficients are ready
  if (!at.has_pack) return;
  const ScaleShift<4> normalise = coefficients[at.column];
  struct Inputs {
    Pack<4> x, residual;
  };
  for_packs<kForwardPacks>(
      shape, at,
      [&](int64_t i) {
        return Inputs{device::load<4>(a.x + i), a.residual ? device::load<4>(a.residual + i) : Pack<4>{}};
      },
      [&](int64_t i, const Inputs& in) {
        Pack<4> y = normalise(in.x);
        if (a.residual) y = device::map_elements([](float left, float right) { return left + right; }, y, in.residual);
        if (a.problem.relu) y = device::map_elements([](float value) { return value < 0 ? 0.0f : value; }, y);
        device::store(a.y + i, y);
      });
}

// --- backward ------------------------------------------------------------------------------------------------------

// An odd number of words, so that the slots of adjacent threads have no bank conflicts.
template <int N>
struct PaddedSums : Sums<N> {
  float padding;
};

// The inputs of a pack. Without a ReLU, y is 1.
struct GradientInputs {
  Pack<4> x, dy, y;
  __device__ static GradientInputs load(const Backward& a, int64_t i) {
    return {device::load<4>(a.x + i), device::load<4>(a.dy + i), a.y ? device::load<4>(a.y + i) : broadcast<4>(1)};
  }
  __device__ Pack<4> masked_dy() const {
    return device::map_elements([](float gradient, float output) { return output > 0 ? gradient : 0.0f; }, dy, y);
  }
};

// A part is its share of the two sums behind GradientMeans. `run_sums` is [runs, 2, n, c] or null.
// Also writes dresidual.
__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_split_sums_kernel(Backward a, Shape shape, Split split, float* parts, float* run_sums) {
  __shared__ PaddedSums<8> slots[kMaxThreads];
  const PartPosition at(shape, split, a.problem.groups);
  const float mean = a.mean[at.group];
  PaddedSums<8> sums{};
  for_packs<kBackwardPacks>(
      shape, at, [&](int64_t i) { return GradientInputs::load(a, i); },
      [&](int64_t i, const GradientInputs& in) {
        const Pack<4> g = in.masked_dy();
        add_gradient<4>(sums, {in.x, g}, mean);
        if (a.dresidual) device::store(a.dresidual + i, g);
      });
  device::reduce_block_classes(sums, shape.columns, slots);
  if (threadIdx.x >= kWarp) return;
  Sums<2> part{};
  if (at.leads_column())
    part = finish_channels(a, at, at.q, sums, a.rstd[at.group],
                           run_sums ? run_sums + at.run * 2 * a.n * shape.c : nullptr);
  device::reduce_lanes(part);
  if (threadIdx.x == 0) device::store<4>(parts + at.part_offset(at.part), {part.values[0], part.values[1]});
}

// Like statistics_of_parts().
__device__ GradientMeans means_of_parts(const float* parts, const Shape& shape, const PartPosition& at) {
  Sums<2> sums{};
#pragma unroll 1
  for (int i = threadIdx.x; i < at.parts; i += kWarp) {
    const float2 part = *reinterpret_cast<const float2*>(parts + at.part_offset(i));
    sums.merge({part.x, part.y});
  }
  device::reduce_lanes(sums);
  return {from_lane_0(sums.values[0]) / shape.size, from_lane_0(sums.values[1]) / shape.size};
}

// Adds the later runs of this block's channels to run 0, which leaves the [2, n, c] that sum_over_samples() expects.
__device__ void sum_over_runs(float* run_sums, int64_t n, const Shape& shape, const Split& split,
                              const PartPosition& at) {
  __shared__ PaddedSums<4> slots[kMaxThreads];
#pragma unroll 1
  for (int which = 0; which < 2; ++which) {
    float* const first = run_sums + which * n * shape.c + at.sample_channel + at.q * 4;
    PaddedSums<4> sums{};
#pragma unroll 1
    for (int run = at.row; at.has_pack && run < split.runs; run += at.rows) {
      const Pack<4> term = device::load<4>(first + run * 2 * n * shape.c);
      sums.merge({term.values[0], term.values[1], term.values[2], term.values[3]});
    }
    device::reduce_block_classes(sums, shape.columns, slots);
    if (at.leads_column()) device::store<4>(first, {sums.values[0], sums.values[1], sums.values[2], sums.values[3]});
    __syncthreads();  // frees the slots
  }
}

__global__ void __launch_bounds__(kMaxThreads)
    group_norm_backward_split_kernel(Backward a, Shape shape, Split split, const float* parts, float* run_sums,
                                     unsigned* counter) {
  __shared__ InputGradient<4> coefficients[kWarp];
  const PartPosition at(shape, split, a.problem.groups);
  if (threadIdx.x < kWarp) {
    const GradientMeans means = means_of_parts(parts, shape, at);
    if (at.leads_column())
      coefficients[at.column] = {a.mean[at.group], a.rstd[at.group], means, a.gamma, at.channel + at.q * 4};
  }
  __syncthreads();  // the coefficients are ready
  if (at.has_pack) {
    const InputGradient<4> gradient = coefficients[at.column];
    for_packs<kBackwardPacks>(
        shape, at, [&](int64_t i) { return GradientInputs::load(a, i); },
        [&](int64_t i, const GradientInputs& in) { device::store(a.dx + i, gradient(in.x, in.masked_dy())); });
  }
  if (run_sums && at.run == 0) sum_over_runs(run_sums, a.n, shape, split, at);
  device::sum_over_samples<4>(counter, run_sums, a.n, shape.c, a.dbeta, a.dgamma);
}

template <class Arguments, class... Parameters, class... Pointers>
void enqueue(void (*kernel)(Parameters...), const Arguments& a, device::Stream stream, Pointers... pointers) {
  const Shape shape = make_shape(a.problem, 4);
  const Split split = split_of(a);
  const auto blocks = static_cast<unsigned>(a.n * a.problem.groups * split.parts());
  kernel<<<blocks, threads_for(shape), 0, stream>>>(a, shape, split, pointers...);
  CUDA_LAUNCHED(group_norm_split_kernel);
}

}  // namespace

template <>
void launch<6>(const Forward& arguments, void* workspace, device::Stream stream) {
  const Forward a = without_unused(arguments);
  float* const parts = static_cast<float*>(workspace);
  enqueue(group_norm_forward_split_moments_kernel, a, stream, parts);
  enqueue(group_norm_forward_split_kernel, a, stream, parts);
}

template <>
void launch<6>(const Backward& arguments, void* workspace, device::Stream stream) {
  Backward a = without_unused(arguments);
  float* const parts = static_cast<float*>(workspace);
  float* const run_sums = a.dgamma ? parts + part_floats(a) : nullptr;
  enqueue(group_norm_backward_split_sums_kernel, a, stream, parts, run_sums);
  if (a.dresidual) {  // it holds the masked gradient, which saves reading y again
    a.dy = a.dresidual;
    a.y = nullptr;
  }
  enqueue(group_norm_backward_split_kernel, a, stream, parts, run_sums, device::counters(stream));
}

}  // namespace skewbench::group_norm
