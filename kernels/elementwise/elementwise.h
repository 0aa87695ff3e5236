// ReLU, addition, dropout, channel concatenation, transposition and image conversion.
// All implementations are bit-identical.
#pragma once

#include <cstdint>

#include "base/philox.h"
#include "kernels/device/versions.h"

namespace skewbench::elementwise {

/// The dropout mask (Srivastava et al., JMLR 2014) of consecutive samples. Kept elements are multiplied by
/// 1 / (1 - probability). The mask is not stored: the backward pass regenerates the same random numbers.
struct Mask {
  int64_t size;      ///< elements of a sample
  double scale;      ///< factor for kept elements
  uint32_t dropped;  ///< random numbers below this drop their element
  Draws draws;       ///< stream of the first sample; each later sample uses the next step

  /// The drop probability is in [0, 1).
  Mask(int64_t sample_size, double probability, const Draws& first_draws)
      : size(sample_size), scale(1 / (1 - probability)), dropped(static_cast<uint32_t>(probability * 0x1p32)),
        draws(first_draws) {}

  SKEWBENCH_HOST_DEVICE Draws sample_draws(int64_t i) const {
    Draws result = draws;
    result.step += static_cast<uint32_t>(i);
    return result;
  }
  SKEWBENCH_HOST_DEVICE bool drops(uint32_t number) const { return number < dropped; }
};

/// y = max(x, 0). NaN propagates, so that divergence is visible. y may alias x.
template <class T>
struct BasicReluForward {
  int64_t count;
  const T* x;
  T* y;
  int64_t bytes_read() const { return 4 * count; }
  int64_t bytes_written() const { return 4 * count; }
};
SKEWBENCH_OPERATION(ReluForward, relu_forward_versions);

/// dx = dy where the forward output y is positive, and 0 elsewhere. dx may alias dy.
template <class T>
struct BasicReluBackward {
  int64_t count;
  const T* y;
  const T* dy;
  T* dx;
  int64_t bytes_read() const { return 8 * count; }
  int64_t bytes_written() const { return 4 * count; }
};
SKEWBENCH_OPERATION(ReluBackward, relu_backward_versions);

/// out = a + b. out may alias a or b.
template <class T>
struct BasicAdd {
  int64_t count;
  const T* a;
  const T* b;
  T* out;
  int64_t bytes_read() const { return 8 * count; }
  int64_t bytes_written() const { return 4 * count; }
};
SKEWBENCH_OPERATION(Add, add_versions);

/// Converts bytes to model input: out[p, c] = (images[p, c] - mean[c]) * scale[c].
template <class T>
struct BasicImageToReal {
  int64_t pixels, channels;
  const uint8_t* images;
  const T* mean;
  const T* scale;
  T* out;
  int64_t bytes_read() const { return pixels * channels + 8 * channels; }
  int64_t bytes_written() const { return 4 * pixels * channels; }
};
SKEWBENCH_OPERATION(ImageToReal, image_to_real_versions);

/// y = x * mask; the backward pass applies it to dy. x and y are [n, mask.size] and may alias.
template <class T>
struct BasicDropout {
  Mask mask;
  int64_t n;
  const T* x;
  T* y;
  /// Only on a device: if set, it replaces mask.draws.step, so that a CUDA graph can be replayed with new masks.
  const uint32_t* uploaded_step = nullptr;
  int64_t bytes_read() const { return 4 * n * mask.size; }
  int64_t bytes_written() const { return 4 * n * mask.size; }
};
SKEWBENCH_OPERATION(Dropout, dropout_versions);

/// y[p * y_stride + c] = x[p * x_stride + c].
/// Concatenates activations by channel and splits their gradient. x and y must not overlap.
template <class T>
struct BasicCopyChannels {
  int64_t pixels, channels;
  const T* x;
  int64_t x_stride;
  T* y;
  int64_t y_stride;
  int64_t bytes_read() const { return 4 * pixels * channels; }
  int64_t bytes_written() const { return 4 * pixels * channels; }
};
SKEWBENCH_OPERATION(CopyChannels, copy_channels_versions);

/// y[i, c, r] = x[i, r, c] for n matrices of rows x columns.
/// Moves the channels of filters to the front or back. x and y must not overlap.
template <class T>
struct BasicTranspose {
  int64_t n, rows, columns;
  const T* x;
  T* y;
  int64_t bytes_read() const { return 4 * n * rows * columns; }
  int64_t bytes_written() const { return 4 * n * rows * columns; }
};
SKEWBENCH_OPERATION(Transpose, transpose_versions);

}  // namespace skewbench::elementwise
