#include <algorithm>
#include <cstddef>
#include <vector>

#include "kernels/elementwise/elementwise.h"

namespace skewbench::elementwise {

// Arrays may be identical but never partially overlap. `omp simd` allows that, unlike __restrict.
void run_host(const ReluForward& a) {
#pragma omp simd
  for (int64_t i = 0; i < a.count; ++i) a.y[i] = a.x[i] < 0 ? 0.0f : a.x[i];
}

void run_host(const ReluBackward& a) {
#pragma omp simd
  for (int64_t i = 0; i < a.count; ++i) {
    const float gradient = a.dy[i];  // a conditional read would prevent vectorisation
    a.dx[i] = a.y[i] > 0 ? gradient : 0.0f;
  }
}

void run_host(const Add& a) {
#pragma omp simd
  for (int64_t i = 0; i < a.count; ++i) a.out[i] = a.a[i] + a.b[i];
}

void run_host(const ImageToReal& a) {
  int64_t channels = a.channels;
  const uint8_t* images = a.images;
  float* out = a.out;
  if (channels == 1) {
    const float m = a.mean[0], s = a.scale[0];
#pragma omp simd
    for (int64_t p = 0; p < a.pixels; ++p) out[p] = (static_cast<float>(images[p]) - m) * s;
    return;
  }
  // Repeat mean and scale over a row of whole pixels, so that one vectorised loop serves any channel count.
  const int64_t row = channels < 64 ? 16 * channels : channels;
  std::vector<float> means(static_cast<std::size_t>(row)), scales(static_cast<std::size_t>(row));
  for (int64_t i = 0; i < row; ++i) {
    means[static_cast<std::size_t>(i)] = a.mean[i % channels];
    scales[static_cast<std::size_t>(i)] = a.scale[i % channels];
  }
  const int64_t count = a.pixels * channels;
  const float *m = means.data(), *s = scales.data();
  for (int64_t begin = 0; begin < count; begin += row) {
    const int64_t length = count - begin < row ? count - begin : row;
#pragma omp simd
    for (int64_t i = 0; i < length; ++i) out[begin + i] = (static_cast<float>(images[begin + i]) - m[i]) * s[i];
  }
}

void run_host(const Dropout& a) {
  const Mask& mask = a.mask;
  const float* x = a.x;
  float* y = a.y;
  const auto scale = static_cast<float>(mask.scale);
  for (int64_t i = 0; i < a.n; ++i, x += mask.size, y += mask.size) {
    const Draws draws = mask.sample_draws(i);
    for (int64_t first = 0; first < mask.size; first += 4) {
      const PhiloxBlock numbers = draws.quad(first / 4);
      for (int64_t e = first; e < std::min(first + 4, mask.size); ++e)
        y[e] = x[e] * (mask.drops(numbers.word(static_cast<uint32_t>(e - first))) ? 0.0f : scale);
    }
  }
}

void run_host(const CopyChannels& a) {
  const auto [pixels, channels, x, x_stride, y, y_stride] = a;
  for (int64_t p = 0; p < pixels; ++p) std::copy_n(x + p * x_stride, channels, y + p * y_stride);
}

// Writes in order. The strided reads stay within one matrix, which the cache holds if it is a filter.
void run_host(const Transpose& a) {
  const auto [n, rows, columns, x, y] = a;
  float* out = y;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t c = 0; c < columns; ++c)
      for (int64_t r = 0; r < rows; ++r) *out++ = x[(i * rows + r) * columns + c];
}

}  // namespace skewbench::elementwise
