// Pooling. Both directions gather. The backward pass visits the windows that contain a pixel,
// so it needs neither zeroing nor atomics.
//
// v1 output_per_thread  One channel per thread. With overlapping windows it is expected to be bound by memory requests
//                       rather than bandwidth.
// v2 four_channels      Four adjacent channels share index, bounds and divisor computations, and one 16-byte load.
//                       Needs c divisible by 4, 16-byte aligned x, y, dy and dx, and a 4-byte aligned workspace.
//                       Forward is bit-identical to v1.
//                       The gradient of an average multiplies by 1 / count instead of dividing.
// v3 pixels_over_warps  Forward global average. In v1 and v2 one thread sums all pixels, so 32 images of 8x8x64 give
//                       only 2,048 threads with 64 dependent additions each. Here a block handles 32 channels of one
//                       image. Eight warps sum every eighth pixel and combine in shared memory.
//
// Mapping    In v1 and v2, blockIdx.x selects an image row (of y forward, of dx backward). Blocks of 128 threads along
//            y cover its (column, channel) in memory order, so adjacent lanes handle adjacent channels.
// Traffic    Compulsory. x (or dy and the workspace) is loaded once per overlapping window,
//            but L1 is expected to serve the repeats.
// Numerics   Maxima and their indices match the reference: strictly greater wins, and NaN beats any number.
//            Averages sum in float per window row (v3: per warp), add those sums, and divide once.
//            Gradients are summed in window order.
// Limits     Up to 2^31 - 1 rows of up to 128 * 65535 floats.
#include "kernels/device/cuda_check.h"
#include "kernels/device/pack.cuh"
#include "kernels/pooling/pooling.h"

namespace skewbench::pooling {
namespace {

using device::Pack;

constexpr int kBlock = 128;  // a row of a small model's image has a few hundred floats
// Window loops are not unrolled. They usually run two or three times, so only the remainder loop would execute.

// A Problem in ints. Its row lengths w * c and q * c fit into an int.
// The global average uses one window over the whole image.
struct Geometry {
  explicit Geometry(const Problem& problem)
      : h(static_cast<int>(problem.h)), w(static_cast<int>(problem.w)), c(static_cast<int>(problem.c)),
        p(static_cast<int>(problem.p())), q(static_cast<int>(problem.q())), window(static_cast<int>(problem.window)),
        stride(static_cast<int>(problem.stride)), pad(static_cast<int>(problem.pad)) {
    if (problem.kind != Kind::global_average) return;
    window = h > w ? h : w;
    stride = 1;
    pad = 0;
  }
  int h, w, c, p, q, window, stride, pad;
};

struct Span {
  int begin, end;
};

// The taps of window `index` that are inside the image, along one axis. Never empty.
__device__ Span taps_inside(const Geometry& g, int index, int extent) {
  const int start = index * g.stride - g.pad;
  const Span taps{max(0, -start), min(g.window, extent - start)};
  __builtin_assume(taps.begin < taps.end);  // removes the entry check of loops over the taps
  return taps;
}

// The windows, out of `count`, that contain coordinate `at`. Empty if the stride skips it.
__device__ Span windows_over(const Geometry& g, int at, int count) {
  const unsigned first = max(at + g.pad - g.window + g.stride, 0), last = at + g.pad, stride = g.stride;
  return {static_cast<int>(first / stride), min(static_cast<int>(last / stride) + 1, count)};
}

// A thread's position in images of `rows` x `columns`: N channels of one pixel. Offsets are in packs of N.
template <int N>
struct ThreadPosition {
  __device__ ThreadPosition(const Geometry& g, int rows, int columns)
      : packs(g.c / N), item(static_cast<int>(blockIdx.y) * kBlock + static_cast<int>(threadIdx.x)),
        is_inside(item < columns * packs), image(static_cast<int>(blockIdx.x) / rows),
        row(static_cast<int>(blockIdx.x) % rows), column(item / packs), pack(item % packs),
        offset(int64_t{blockIdx.x} * (columns * packs) + item) {}
  int packs, item;
  bool is_inside;
  int image, row, column, pack;
  int64_t offset;
};

// The argmax tap of a window, for N channels.
template <int N>
struct alignas(N) Taps {
  unsigned char values[N];
};

template <int N>
__device__ void add(Pack<N>& sum, const Pack<N>& value) {
#pragma unroll
  for (int j = 0; j < N; ++j) sum.values[j] += value.values[j];
}

template <int N>
__global__ void pooling_forward_max_kernel(Geometry g, const float* __restrict__ x, float* __restrict__ y,
                                           uint8_t* __restrict__ argmaxes) {
  const ThreadPosition<N> at(g, g.p, g.q);
  if (!at.is_inside) return;
  const Span rows = taps_inside(g, at.row, g.h), columns = taps_inside(g, at.column, g.w);
  const int64_t corner = int64_t{at.image} * g.h + at.row * g.stride - g.pad;  // row index over all images
  Pack<N> best;
  Taps<N> argmax;
#pragma unroll
  for (int j = 0; j < N; ++j) {
    best.values[j] = -INFINITY;
    argmax.values[j] = static_cast<unsigned char>(rows.begin * g.window + columns.begin);
  }
  for (int r = rows.begin; r < rows.end; ++r) {
    const float* const row =
        x + N * ((corner + r) * (g.w * at.packs) + (at.column * g.stride - g.pad) * at.packs + at.pack);
#pragma unroll 1
    for (int s = columns.begin; s < columns.end; ++s) {
      const Pack<N> value = device::load<N>(row + N * (s * at.packs));
#pragma unroll
      for (int j = 0; j < N; ++j) {
        if (value.values[j] <= best.values[j] || best.values[j] != best.values[j]) continue;
        best.values[j] = value.values[j];
        argmax.values[j] = static_cast<unsigned char>(r * g.window + s);
      }
    }
  }
  device::store(y + N * at.offset, best);
  if (argmaxes) reinterpret_cast<Taps<N>*>(argmaxes)[at.offset] = argmax;
}

template <int N>
__global__ void pooling_forward_average_kernel(Geometry g, const float* __restrict__ x, float* __restrict__ y) {
  const ThreadPosition<N> at(g, g.p, g.q);
  if (!at.is_inside) return;
  const Span rows = taps_inside(g, at.row, g.h), columns = taps_inside(g, at.column, g.w);
  const int64_t corner = int64_t{at.image} * g.h + at.row * g.stride - g.pad;
  Pack<N> sum{};
  for (int r = rows.begin; r < rows.end; ++r) {
    const float* const row =
        x + N * ((corner + r) * (g.w * at.packs) + (at.column * g.stride - g.pad) * at.packs + at.pack);
    Pack<N> row_sum{};  // summing per row keeps a global average accurate
#pragma unroll 1
    for (int s = columns.begin; s < columns.end; ++s) add(row_sum, device::load<N>(row + N * (s * at.packs)));
    add(sum, row_sum);
  }
  const auto count = static_cast<float>((rows.end - rows.begin) * (columns.end - columns.begin));
  device::store(y + N * at.offset, device::map_elements([count](float total) { return total / count; }, sum));
}

// dx = sum of contribution(p, q, output offset) over the windows (p, q) that contain the pixel.
template <int N, class Contribution>
__device__ void sum_of_windows(const Geometry& g, const ThreadPosition<N>& at, float* dx, Contribution contribution) {
  const Span rows = windows_over(g, at.row, g.p), columns = windows_over(g, at.column, g.q);
  Pack<N> sum{};
  for (int p = rows.begin; p < rows.end; ++p)
#pragma unroll 1
    for (int q = columns.begin; q < columns.end; ++q)
      add(sum, contribution(p, q, (int64_t{at.image} * g.p + p) * (g.q * at.packs) + q * at.packs + at.pack));
  device::store(dx + N * at.offset, sum);
}

template <int N>
__global__ void pooling_backward_max_kernel(Geometry g, const float* __restrict__ dy,
                                            const uint8_t* __restrict__ argmaxes, float* __restrict__ dx) {
  const ThreadPosition<N> at(g, g.h, g.w);
  if (!at.is_inside) return;
  sum_of_windows(g, at, dx, [&](int p, int q, int64_t output) {
    // The pixel's tap in that window.
    const int tap = (at.row + g.pad - p * g.stride) * g.window + at.column + g.pad - q * g.stride;
    const Taps<N> argmax = reinterpret_cast<const Taps<N>*>(argmaxes)[output];
    if (N == 1 && argmax.values[0] != tap) return Pack<N>{};
    Pack<N> gradient = device::load<N>(dy + N * output);  // one unconditional load instead of four conditional ones
#pragma unroll
    for (int j = 0; j < N; ++j) gradient.values[j] = argmax.values[j] == tap ? gradient.values[j] : 0;
    return gradient;
  });
}

template <int N>
__global__ void pooling_backward_average_kernel(Geometry g, const float* __restrict__ dy, float* __restrict__ dx) {
  const ThreadPosition<N> at(g, g.h, g.w);
  if (!at.is_inside) return;
  sum_of_windows(g, at, dx, [&](int p, int q, int64_t output) {
    const Span r = taps_inside(g, p, g.h), s = taps_inside(g, q, g.w);
    const auto count = static_cast<float>((r.end - r.begin) * (s.end - s.begin));
    const float weight = 1 / count;
    return device::map_elements([=](float gradient) { return N == 1 ? gradient / count : gradient * weight; },
                                device::load<N>(dy + N * output));
  });
}

constexpr int kWarps = 8;  // at 32 channels per block, 512 threads per image for ResNet-20's 64 channels

__global__ void pooling_forward_global_kernel(int64_t pixels, int c_extent, const float* __restrict__ x,
                                              float* __restrict__ y) {
  __shared__ float sums[kWarps][device::kWarp];
  const int lane = static_cast<int>(threadIdx.x), warp = static_cast<int>(threadIdx.y);
  const int c = static_cast<int>(blockIdx.y) * device::kWarp + lane;
  if (c < c_extent) {
    const float* const image = x + int64_t{blockIdx.x} * pixels * c_extent + c;
    float sum = 0;
#pragma unroll 1  // six or eight iterations for 7x7 and 8x8 pixels
    for (int64_t pixel = warp; pixel < pixels; pixel += kWarps) sum += image[pixel * c_extent];
    sums[warp][lane] = sum;
  }
  __syncthreads();  // all warp sums are ready
  if (warp > 0 || c >= c_extent) return;
  float total = sums[0][lane];
  for (int other = 1; other < kWarps; ++other) total += sums[other][lane];
  y[int64_t{blockIdx.x} * c_extent + c] = total / static_cast<float>(pixels);
}

dim3 grid(int64_t rows, int64_t items) {
  return {static_cast<unsigned>(rows), static_cast<unsigned>(ceil_div(items, kBlock))};
}

template <int version>
constexpr int kChannels = version == 1 ? 1 : 4;  // per thread

}  // namespace

template <int version>
void launch(const Forward& a, void*, device::Stream stream) {
  constexpr int N = kChannels<version>;
  const Geometry g(a.problem);
  const dim3 blocks = grid(a.n * g.p, g.q * (g.c / N));
  if (a.problem.kind == Kind::max)
    pooling_forward_max_kernel<N><<<blocks, kBlock, 0, stream>>>(g, a.x, a.y, a.workspace);
  else
    pooling_forward_average_kernel<N><<<blocks, kBlock, 0, stream>>>(g, a.x, a.y);
  CUDA_LAUNCHED(pooling_forward_kernel);
}

template <int version>
void launch(const Backward& a, void*, device::Stream stream) {
  constexpr int N = kChannels<version>;
  const Geometry g(a.problem);
  const dim3 blocks = grid(a.n * g.h, g.w * (g.c / N));
  if (a.problem.kind == Kind::max)
    pooling_backward_max_kernel<N><<<blocks, kBlock, 0, stream>>>(g, a.dy, a.workspace, a.dx);
  else
    pooling_backward_average_kernel<N><<<blocks, kBlock, 0, stream>>>(g, a.dy, a.dx);
  CUDA_LAUNCHED(pooling_backward_kernel);
}

template void launch<1>(const Forward&, void*, device::Stream);
template void launch<2>(const Forward&, void*, device::Stream);
template void launch<1>(const Backward&, void*, device::Stream);
template void launch<2>(const Backward&, void*, device::Stream);

template <>
void launch<3>(const Forward& a, void*, device::Stream stream) {
  const Problem& problem = a.problem;
  const dim3 blocks{static_cast<unsigned>(a.n), static_cast<unsigned>(ceil_div(problem.c, device::kWarp))};
  pooling_forward_global_kernel<<<blocks, dim3{device::kWarp, kWarps}, 0, stream>>>(
      problem.h * problem.w, static_cast<int>(problem.c), a.x, a.y);
  CUDA_LAUNCHED(pooling_forward_global_kernel);
}

}  // namespace skewbench::pooling
