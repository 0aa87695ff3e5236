// Local response normalisation, within and across channels. Both directions gather over each element's window.
// The backward pass sums dy * y / scale, so it needs no scatter.
//
// v1 output_per_thread  One element per thread. Any odd window size.
// v2 four_channels      16-byte accesses. Within channels, a thread traverses four windows together. Across channels,
//                       it loads its own quad and both adjacent quads once and forms four overlapping sums.
//                       Needs c divisible by 4 and 16-byte aligned arrays. Across channels it supports sizes 3 and 5
//                       (radius 1 and 2), as the window must fit into the adjacent quads.
//
// Mapping    blockIdx.x selects an image row. Blocks of 128 threads along y cover its (column, channel)
//            in memory order.
// Traffic    Compulsory. Each element is loaded once per window that contains it (v2 across channels: three times),
//            but L1 is expected to serve the repeats. The backward pass divides once per element of every window
//            (v2 across channels: 4 + 2 radius times per four elements).
// Numerics   Float sums in memory order. The power is computed by logarithm and exponential.
// Limits     Rows of up to 128 * 65535 floats.
#include "kernels/device/cuda_check.h"
#include "kernels/device/pack.cuh"
#include "kernels/local_response_norm/local_response_norm.h"

namespace skewbench::local_response_norm {
namespace {

using device::map_elements;
using device::Pack;

constexpr int kBlock = 128;

// A Problem whose rows of w * c floats fit into an int.
struct Geometry {
  explicit Geometry(const Problem& problem)
      : h(static_cast<int>(problem.h)), w(static_cast<int>(problem.w)), c(static_cast<int>(problem.c)),
        radius(static_cast<int>((problem.size - 1) / 2)), is_within(problem.form == Form::within_channel),
        beta(problem.beta) {
    const auto size = static_cast<double>(problem.size);
    const double per_element = static_cast<double>(problem.alpha) / (is_within ? size * size : size);
    alpha = static_cast<float>(per_element);
    factor = static_cast<float>(2 * static_cast<double>(problem.beta) * per_element);
  }
  int h, w, c, radius;
  bool is_within;
  float alpha;  // per window element
  float beta;
  float factor;  // 2 beta alpha, the factor of the backward sum
};

// The window around `at`, clipped to [0, extent). Never empty.
struct Span {
  int begin, end;
};
__device__ Span around(int at, int radius, int extent) {
  const Span span{max(at - radius, 0), min(at + radius + 1, extent)};
  __builtin_assume(span.begin < span.end);  // removes the entry check of loops over the span
  return span;
}

// A thread's N channels: pack `item` of the image row that begins at `begin`.
template <int N>
struct ThreadPosition {
  __device__ explicit ThreadPosition(const Geometry& g)
      : packs(g.c / N), item(static_cast<int>(blockIdx.y) * kBlock + static_cast<int>(threadIdx.x)),
        begin(int64_t{blockIdx.x} * (g.w * g.c)) {}
  __device__ bool is_inside(const Geometry& g) const { return item < g.w * packs; }
  __device__ int64_t offset() const { return begin + N * item; }
  int packs, item;
  int64_t begin;
};

// Sums value(offset) over the window. The loops usually run two or three times, so they are not unrolled.
template <int N, class Value>
__device__ Pack<N> window_sum(const Geometry& g, const ThreadPosition<N>& at, Value value) {
  const int row = static_cast<int>(blockIdx.x) % g.h;
  const Span rows = around(row, g.is_within ? g.radius : 0, g.h),
             columns = around(at.item / at.packs, g.is_within ? g.radius : 0, g.w),
             channels = around(at.item % at.packs, g.is_within ? 0 : g.radius, at.packs);
  Pack<N> sum{};
  for (int r = rows.begin; r < rows.end; ++r)
    for (int s = columns.begin; s < columns.end; ++s)
#pragma unroll 1
      for (int k = channels.begin; k < channels.end; ++k)
        sum = map_elements([](float a, float b) { return a + b; }, sum,
                           value(at.begin + int64_t{r - row} * (g.w * g.c) + s * g.c + N * k));
  return sum;
}

// Window sums across channels for a quad, using kRadius values on either side. Adds in channel order.
template <int kRadius, class Value>
__device__ Pack<4> sums_across(const ThreadPosition<4>& at, Value value) {
  const int quad = at.item % at.packs;
  const Pack<4> own = value(at.offset()), none{};
  const Pack<4> before = quad > 0 ? value(at.offset() - 4) : none,
                after = quad < at.packs - 1 ? value(at.offset() + 4) : none;
  const float all[12] = {before.values[0], before.values[1], before.values[2], before.values[3],
                         own.values[0],    own.values[1],    own.values[2],    own.values[3],
                         after.values[0],  after.values[1],  after.values[2],  after.values[3]};
  Pack<4> sum;
#pragma unroll
  for (int j = 0; j < 4; ++j) {
    sum.values[j] = all[4 + j - kRadius];
#pragma unroll
    for (int k = 1 - kRadius; k <= kRadius; ++k) sum.values[j] += all[4 + j + k];
  }
  return sum;
}

// s^-beta with two special function unit instructions. For s in [1, 1000] the error is about 4 ulps,
// mostly from rounding the exponent. Rounding s itself to float can cost as much.
__device__ float to_minus_beta(float s, float beta) { return exp2f(-beta * __log2f(s)); }

// Computes y and scale for N channels. `sum` is one of the window sums above.
template <int N, class Sum>
__device__ void forward(const Geometry& g, int64_t at, const float* x, float* y, float* scale, Sum sum) {
  const Pack<N> s =
      map_elements([&](float v) { return fmaf(g.alpha, v, 1.0f); },
                   sum([x](int64_t i) { return map_elements([](float v) { return v * v; }, device::load<N>(x + i)); }));
  device::store(scale + at, s);
  device::store(y + at, map_elements([&](float x_value,
                                         float scale_value) { return x_value * to_minus_beta(scale_value, g.beta); },
                                     device::load<N>(x + at), s));
}

template <int N, class Sum>
__device__ void backward(const Geometry& g, int64_t at, const float* x, const float* y, const float* scale,
                         const float* dy, float* dx, Sum sum) {
  const Pack<N> ratios = sum([=](int64_t i) {
    return map_elements([](float dy_value, float y_value, float s) { return dy_value * y_value / s; },
                        device::load<N>(dy + i), device::load<N>(y + i), device::load<N>(scale + i));
  });
  const auto gradient = [&](float x_value, float dy_value, float s, float ratio_sum) {
    return fmaf(dy_value, to_minus_beta(s, g.beta), -(g.factor * x_value * ratio_sum));
  };
  device::store(dx + at, map_elements(gradient, device::load<N>(x + at), device::load<N>(dy + at),
                                      device::load<N>(scale + at), ratios));
}

template <int N>
__global__ void local_response_norm_forward_kernel(Geometry g, const float* __restrict__ x, float* __restrict__ y,
                                                   float* __restrict__ scale) {
  const ThreadPosition<N> at(g);
  if (at.is_inside(g)) forward<N>(g, at.offset(), x, y, scale, [&](auto value) { return window_sum(g, at, value); });
}

template <int N>
__global__ void local_response_norm_backward_kernel(Geometry g, const float* __restrict__ x,
                                                    const float* __restrict__ y, const float* __restrict__ scale,
                                                    const float* __restrict__ dy, float* __restrict__ dx) {
  const ThreadPosition<N> at(g);
  if (at.is_inside(g))
    backward<N>(g, at.offset(), x, y, scale, dy, dx, [&](auto value) { return window_sum(g, at, value); });
}

template <int kRadius>
__global__ void local_response_norm_forward_across_kernel(Geometry g, const float* __restrict__ x,
                                                          float* __restrict__ y, float* __restrict__ scale) {
  const ThreadPosition<4> at(g);
  if (at.is_inside(g))
    forward<4>(g, at.offset(), x, y, scale, [&](auto value) { return sums_across<kRadius>(at, value); });
}

template <int kRadius>
__global__ void local_response_norm_backward_across_kernel(Geometry g, const float* __restrict__ x,
                                                           const float* __restrict__ y, const float* __restrict__ scale,
                                                           const float* __restrict__ dy, float* __restrict__ dx) {
  const ThreadPosition<4> at(g);
  if (at.is_inside(g))
    backward<4>(g, at.offset(), x, y, scale, dy, dx, [&](auto value) { return sums_across<kRadius>(at, value); });
}

dim3 grid(const Geometry& g, int64_t n, int channels_per_thread) {
  return {static_cast<unsigned>(n * g.h), static_cast<unsigned>(ceil_div(g.w * (g.c / channels_per_thread), kBlock))};
}

}  // namespace

template <>
void launch<1>(const Forward& a, void*, device::Stream stream) {
  const Geometry g(a.problem);
  local_response_norm_forward_kernel<1><<<grid(g, a.n, 1), kBlock, 0, stream>>>(g, a.x, a.y, a.scale);
  CUDA_LAUNCHED(local_response_norm_forward_kernel);
}

template <>
void launch<1>(const Backward& a, void*, device::Stream stream) {
  const Geometry g(a.problem);
  local_response_norm_backward_kernel<1><<<grid(g, a.n, 1), kBlock, 0, stream>>>(g, a.x, a.y, a.scale, a.dy, a.dx);
  CUDA_LAUNCHED(local_response_norm_backward_kernel);
}

template <>
void launch<2>(const Forward& a, void*, device::Stream stream) {
  const Geometry g(a.problem);
  auto* const kernel = g.is_within     ? local_response_norm_forward_kernel<4>
                       : g.radius == 1 ? local_response_norm_forward_across_kernel<1>
                                       : local_response_norm_forward_across_kernel<2>;
  kernel<<<grid(g, a.n, 4), kBlock, 0, stream>>>(g, a.x, a.y, a.scale);
  CUDA_LAUNCHED(local_response_norm_forward_kernel);
}

template <>
void launch<2>(const Backward& a, void*, device::Stream stream) {
  const Geometry g(a.problem);
  auto* const kernel = g.is_within     ? local_response_norm_backward_kernel<4>
                       : g.radius == 1 ? local_response_norm_backward_across_kernel<1>
                                       : local_response_norm_backward_across_kernel<2>;
  kernel<<<grid(g, a.n, 4), kBlock, 0, stream>>>(g, a.x, a.y, a.scale, a.dy, a.dx);
  CUDA_LAUNCHED(local_response_norm_backward_kernel);
}

}  // namespace skewbench::local_response_norm
