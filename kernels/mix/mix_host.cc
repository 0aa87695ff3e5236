// Works in cache-sized blocks. An input block that several sums use stays in L1, so each vector is read from memory once. A few inputs at a
// time are added in registers.
#include <algorithm>
#include <cmath>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "kernels/base/aligned.h"
#include "kernels/mix/mix.h"

namespace skewbench::mix {
namespace {

constexpr int64_t kBlockBytes = 4096;
constexpr int64_t kCachedBytes = 2 << 20;  // cached output limit; a server core has 2 to 5 MiB of last-level cache, inputs included
constexpr std::size_t kGroup = 5;          // inputs added at a time: a worker and four neighbours

template <class T>
constexpr int64_t kBlock = kBlockBytes / sizeof(T);

/// sum = weighted sum of the first N inputs. With `non_temporal`, the stores neither read `sum` first nor evict cached data.
/// `sum` must then be 16-byte aligned.
template <std::size_t N, class T>
void add(const T* const* inputs, const T* weights, int64_t count, T* sum, bool non_temporal) {
  const T* x[N];
  T w[N];
  std::copy_n(inputs, N, x);
  std::copy_n(weights, N, w);
  const auto element = [&](int64_t i) {
    T value = w[0] * x[0][i];
    for (std::size_t k = 1; k < N; ++k) value = std::fma(w[k], x[k][i], value);
    return value;
  };
  int64_t begin = 0;
#ifdef __SSE2__
  constexpr int64_t kLine = kAlignment / sizeof(T);
  for (; non_temporal && begin + kLine <= count; begin += kLine) {
    alignas(kAlignment) T line[kLine];  // in registers
#pragma omp simd
    for (int64_t i = 0; i < kLine; ++i) line[i] = element(begin + i);
    for (std::size_t part = 0; part < kAlignment / sizeof(__m128i); ++part)
      _mm_stream_si128(reinterpret_cast<__m128i*>(sum + begin) + part, reinterpret_cast<const __m128i*>(line)[part]);
  }
#endif
#pragma omp simd
  for (int64_t i = begin; i < count; ++i) sum[i] = element(i);
}

template <class T>
const T* gather(const T* from, int64_t stride, int64_t count, T* to) {
  if (stride == 2)  // half of an interleaved message; the constant stride lets the compiler vectorise
    for (int64_t i = 0; i < count; ++i) to[i] = from[2 * i];
  else
    for (int64_t i = 0; i < count; ++i) to[i] = from[stride * i];
  return to;
}

template <class T>
void mix_block(std::span<const Input<T>> inputs, int64_t begin, int64_t count, T* out, int64_t out_stride, bool non_temporal) {
  constexpr void (*kAdd[])(const T* const*, const T*, int64_t, T*, bool) = {add<1, T>, add<2, T>, add<3, T>, add<4, T>, add<5, T>};
  static_assert(std::size(kAdd) == kGroup);
  alignas(64) T sum[kBlock<T>], gathered[kGroup][kBlock<T>];
  const T* x[kGroup];
  T w[kGroup];
  std::size_t n = 0;
  for (const Input<T>& input : inputs) {
    const T* from = input.data + begin * input.stride;
    x[n] = input.stride == 1 ? from : gather(from, input.stride, count, gathered[n]);
    w[n++] = input.weight;
    const bool is_last = &input == &inputs.back();
    if (n < kGroup && !is_last) continue;
    const bool is_result = is_last && out_stride == 1;
    kAdd[n - 1](x, w, count, is_result ? out + begin : sum, is_result && non_temporal);
    x[0] = sum;  // weight 1, which is exact
    w[0] = n = 1;
  }
  for (int64_t i = 0; out_stride != 1 && i < count; ++i) out[(begin + i) * out_stride] = sum[i];
}

}  // namespace

template <class T>
void mix_host(std::span<const Sum<T>> sums, int64_t count, int64_t out_stride) {
  for (const Sum<T>& sum : sums) check(sum.inputs, count, out_stride);
  const bool non_temporal = std::ssize(sums) * count * static_cast<int64_t>(sizeof(T)) > kCachedBytes;
  for (int64_t begin = 0; begin < count; begin += kBlock<T>)
    for (const Sum<T>& sum : sums) {
      const bool is_aligned = reinterpret_cast<std::uintptr_t>(sum.out) % 16 == 0;
      mix_block(sum.inputs, begin, std::min(kBlock<T>, count - begin), sum.out, out_stride, non_temporal && is_aligned);
    }
#ifdef __SSE2__
  if (non_temporal) _mm_sfence();  // complete the stores before another process is signalled
#endif
}

template <class T>
void run_host(const Mix<T>& a) {
  const Sum<T> sum{a.inputs, a.out};
  mix_host<T>({&sum, 1}, a.count, a.out_stride);
}

template void run_host(const Mix<float>&);
template void run_host(const Mix<double>&);
template void mix_host(std::span<const Sum<float>>, int64_t, int64_t);
template void mix_host(std::span<const Sum<double>>, int64_t, int64_t);

}  // namespace skewbench::mix
