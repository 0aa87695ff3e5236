#include "kernels/elementwise/elementwise.h"

namespace skewbench::elementwise {

template <class T>
void run_ref(const BasicReluForward<T>& a) {
  const auto [count, x, y] = a;
  for (int64_t i = 0; i < count; ++i) y[i] = x[i] < 0 ? T(0) : x[i];
}

template <class T>
void run_ref(const BasicReluBackward<T>& a) {
  const auto [count, y, dy, dx] = a;
  for (int64_t i = 0; i < count; ++i) dx[i] = y[i] > 0 ? dy[i] : T(0);
}

template <class T>
void run_ref(const BasicAdd<T>& arguments) {
  const auto [count, a, b, out] = arguments;
  for (int64_t i = 0; i < count; ++i) out[i] = a[i] + b[i];
}

template <class T>
void run_ref(const BasicImageToReal<T>& a) {
  const auto [pixels, channels, images, mean, scale, out] = a;
  for (int64_t p = 0; p < pixels; ++p)
    for (int64_t c = 0; c < channels; ++c)
      out[p * channels + c] = (static_cast<T>(images[p * channels + c]) - mean[c]) * scale[c];
}

template <class T>
void run_ref(const BasicDropout<T>& a) {
  const auto [mask, n, x, y, uploaded_step] = a;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t e = 0; e < mask.size; ++e)
      y[i * mask.size + e] =
          x[i * mask.size + e] * (mask.drops(mask.sample_draws(i).of(e)) ? T(0) : static_cast<T>(mask.scale));
}

template <class T>
void run_ref(const BasicCopyChannels<T>& a) {
  const auto [pixels, channels, x, x_stride, y, y_stride] = a;
  for (int64_t p = 0; p < pixels; ++p)
    for (int64_t c = 0; c < channels; ++c) y[p * y_stride + c] = x[p * x_stride + c];
}

template <class T>
void run_ref(const BasicTranspose<T>& a) {
  const auto [n, rows, columns, x, y] = a;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t r = 0; r < rows; ++r)
      for (int64_t c = 0; c < columns; ++c) y[(i * columns + c) * rows + r] = x[(i * rows + r) * columns + c];
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicReluForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicReluBackward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicAdd);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicImageToReal);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicDropout);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicCopyChannels);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicTranspose);

}  // namespace skewbench::elementwise
