// Weighted sum of several vectors in one pass. The sum stays in a register and out is written once.
// Input addresses, strides and weights are passed as kernel parameters.
//
// v1 strided        One element per thread (4- or 8-byte accesses), for any strides and alignment.
//                   Compulsory traffic at stride 1. Stride s reads s times as many sectors.
// v2 sixteen_bytes  Four floats or two doubles per thread, for a quarter or half of the instructions. One extra
//                   thread handles the tail. Needs stride 1 and 16-byte alignment. The input loop is not unrolled:
//                   2,048 threads with one load each keep 32 KiB in flight per multiprocessor. That is twice the amount
//                   expected to be needed for 3.35 TB/s with 132 multiprocessors and an assumed latency of 600 ns.
//
// Traffic    Each further group of 64 inputs after the first writes and reads the sum once more.
// Numerics   Follows the order of operations in mix.h. Bit-identical to the reference.
#include "kernels/device/cuda_check.h"
#include "kernels/mix/mix.h"

namespace skewbench::mix {
namespace {

constexpr int kBlock = 256;
constexpr double kInitialSum = -0.0;  // initial sum: fma(w, x, -0) is exactly w * x, even if that is -0

// The inputs of one launch. Kernel parameters are in constant memory, and all threads index the same input.
template <class T>
struct Group {
  Input<T> inputs[kInputsPerLaunch];
  int input_count;       // at least one
  const T* partial_sum;  // sum of the earlier groups, stride 1; null for the first group
  T* out;
  int64_t out_stride;
  int64_t count;
};

__device__ float fused(float w, float x, float sum) { return fmaf(w, x, sum); }
__device__ double fused(double w, double x, double sum) { return fma(w, x, sum); }

template <class T>
__global__ void mix_v1_kernel(const __grid_constant__ Group<T> g) {
  const int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (i >= g.count) return;
  const auto x = [&](int k) { return g.inputs[k].data[i * g.inputs[k].stride]; };
  const int input_count = g.input_count;
  __builtin_assume(input_count > 0);  // removes the loop's entry check
  T sum = g.partial_sum ? g.partial_sum[i] : T(kInitialSum);
  for (int k = 0; k < input_count; ++k) sum = fused(g.inputs[k].weight, x(k), sum);
  g.out[i * g.out_stride] = sum;
}

// 16 bytes of a vector.
template <class T>
struct Pack;
template <>
struct Pack<float> {
  static constexpr int kSize = 4;
  __device__ static Pack all(float value) { return {{value, value, value, value}}; }
  __device__ static Pack load(const float* from) { return {*reinterpret_cast<const float4*>(from)}; }
  __device__ void store(float* to) const { *reinterpret_cast<float4*>(to) = v; }
  __device__ void add(float w, Pack x) {
    v = {fmaf(w, x.v.x, v.x), fmaf(w, x.v.y, v.y), fmaf(w, x.v.z, v.z), fmaf(w, x.v.w, v.w)};
  }
  float4 v;
};
template <>
struct Pack<double> {
  static constexpr int kSize = 2;
  __device__ static Pack all(double value) { return {{value, value}}; }
  __device__ static Pack load(const double* from) { return {*reinterpret_cast<const double2*>(from)}; }
  __device__ void store(double* to) const { *reinterpret_cast<double2*>(to) = v; }
  __device__ void add(double w, Pack x) { v = {fma(w, x.v.x, v.x), fma(w, x.v.y, v.y)}; }
  double2 v;
};
template <class T>
struct Scalar {
  __device__ static Scalar all(T value) { return {value}; }
  __device__ static Scalar load(const T* from) { return {*from}; }
  __device__ void store(T* to) const { *to = v; }
  __device__ void add(T w, Scalar x) { v = fma(w, x.v, v); }
  T v;
};

// Mixes one Element (a scalar or a pack), starting at element i.
template <class Element, class T>
__device__ void mix_at(const Group<T>& g, int64_t i) {
  const int input_count = g.input_count;
  __builtin_assume(input_count > 0);  // removes the loop's entry check
  Element sum = g.partial_sum ? Element::load(g.partial_sum + i) : Element::all(kInitialSum);
#pragma unroll 1
  for (int k = 0; k < input_count; ++k) sum.add(g.inputs[k].weight, Element::load(g.inputs[k].data + i));
  sum.store(g.out + i);
}

template <class T>
__global__ void mix_v2_kernel(const __grid_constant__ Group<T> g) {
  constexpr int kSize = Pack<T>::kSize;
  const int64_t pack = int64_t{blockIdx.x} * kBlock + threadIdx.x, i = pack * kSize;
  if (pack < g.count / kSize) {
    mix_at<Pack<T>>(g, i);
  } else if constexpr (kSize == 2) {
    if (i < g.count) mix_at<Scalar<T>>(g, i);
  } else {
#pragma unroll 1
    for (int64_t element = i; element < g.count; ++element) mix_at<Scalar<T>>(g, element);
  }
}

// Launches once per group of inputs. `workspace` holds the intermediate sum.
template <class T>
void run(void (*kernel)(Group<T>), int elements_per_thread, const Mix<T>& a, void* workspace, device::Stream stream) {
  if (a.count == 0) return;  // an empty grid is an error
  const auto blocks = static_cast<unsigned>(ceil_div(a.count, kBlock * elements_per_thread));
  T* const sum = static_cast<T*>(workspace);
  const int64_t inputs = static_cast<int64_t>(a.inputs.size());
  for (int64_t first = 0; first < inputs; first += kInputsPerLaunch) {
    const int64_t left = inputs - first;
    const bool is_last = left <= kInputsPerLaunch;
    Group<T> group{{},
                   static_cast<int>(is_last ? left : kInputsPerLaunch),
                   first > 0 ? sum : nullptr,
                   is_last ? a.out : sum,
                   is_last ? a.out_stride : 1,
                   a.count};
    for (int k = 0; k < group.input_count; ++k) group.inputs[k] = a.inputs[static_cast<std::size_t>(first + k)];
    kernel<<<blocks, kBlock, 0, stream>>>(group);
    CUDA_LAUNCHED(mix_kernel);
  }
}

}  // namespace

template <>
void launch<1>(const Mix<float>& a, void* workspace, device::Stream stream) {
  run(mix_v1_kernel<float>, 1, a, workspace, stream);
}
template <>
void launch<1>(const Mix<double>& a, void* workspace, device::Stream stream) {
  run(mix_v1_kernel<double>, 1, a, workspace, stream);
}
template <>
void launch<2>(const Mix<float>& a, void* workspace, device::Stream stream) {
  run(mix_v2_kernel<float>, 4, a, workspace, stream);
}
template <>
void launch<2>(const Mix<double>& a, void* workspace, device::Stream stream) {
  run(mix_v2_kernel<double>, 2, a, workspace, stream);
}

}  // namespace skewbench::mix
