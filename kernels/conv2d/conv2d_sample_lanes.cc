// Convolution with too few channels to fill a register, as in LeNet-5. Vectorises over eight samples instead.
//
// Images are transposed into that form and back. In between, each direction is a matrix product over pixels,
// taps and output channels. An input's address in the zero-padded image is a pixel offset plus a tap offset,
// so the loops need no edge or stride handling.
//
// Numerics: all sums are in float and in a fixed order. The filter gradient adds its eight lanes last.
#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/conv2d/conv2d_blocks.h"

#include <algorithm>
#include <span>
#include <vector>

namespace skewbench::conv2d {
namespace {

using lanes::broadcast;
using lanes::load;
using lanes::store;

constexpr int64_t kSamples = 8;
using Samples = lanes::Float<kSamples>;  // one value per sample
using Offsets = std::vector<int64_t>;

/// Up to eight images as [h + 2 pad][w + 2 pad][c][kSamples]. The padding and the lanes without a sample start as zero.
class Interleaved {
 public:
  Interleaved(int64_t h, int64_t w, int64_t c, int64_t pad)
      : h_(h), row_(w * c), pitch_((w + 2 * pad) * c * kSamples), corner_(pad * (pitch_ + c * kSamples)),
        values_(std::size_t((h + 2 * pad) * pitch_)) {}

  /// Reads the samples that start at `first` from images [n,h,w,c].
  void read(const float* images, int64_t first, int64_t n) {
    if (n - first < kSamples) clear();
    for (int64_t i = 0; i < h_; ++i)
      transpose(std::min(kSamples, n - first), row_, images + (first * h_ + i) * row_, h_ * row_,
                data() + corner_ + i * pitch_, kSamples);
  }
  void write(float* images, int64_t first, int64_t n) {
    for (int64_t i = 0; i < h_; ++i)
      transpose(row_, std::min(kSamples, n - first), data() + corner_ + i * pitch_, kSamples,
                images + (first * h_ + i) * row_, h_ * row_);
  }
  void clear() { std::ranges::fill(values_, 0.0f); }
  float* data() { return values_.data(); }

  /// Offsets of a grid of values, row by row. Its rows are `row_step` rows apart, its columns `step` values.
  Offsets grid(int64_t rows, int64_t row_step, int64_t columns, int64_t step) const {
    Offsets offsets;
    for (int64_t i = 0; i < rows; ++i)
      for (int64_t j = 0; j < columns; ++j) offsets.push_back(i * row_step * pitch_ + j * step * kSamples);
    return offsets;
  }

 private:
  int64_t h_, row_, pitch_, corner_;
  AlignedVector<float> values_;
};

/// Input and output of a layer, or their gradients.
struct Operands {
  explicit Operands(const Problem& problem)
      : x(problem.h, problem.w, problem.c, problem.pad), y(1, problem.p() * problem.q(), problem.k, 0),
        pixels(x.grid(problem.p(), problem.stride, problem.q(), problem.stride * problem.c)),
        taps(x.grid(problem.r, 1, problem.s * problem.c, 1)) {}
  Interleaved x, y;
  Offsets pixels, taps;  // into x
};

/// Loads into a register. GCC would repeat the load in every multiplication, and loads would then limit the speed.
SKEWBENCH_INLINE Samples load_once(const float* from) {
  Samples value = load<Samples>(from);
#ifdef __AVX2__
  asm("" : "+x"(value));
#endif
  return value;
}

/// Calls emit(i, j, sum over t of a[rows[i] + terms[t]] * b(j, t)) once for every row i and every j below `columns`.
template <class B, class Emit>
[[gnu::flatten, gnu::noinline]] void multiply(const float* a, std::span<const int64_t> rows,
                                              std::span<const int64_t> terms, int64_t columns, B b, Emit emit) {
  const auto tile = [&]<int kRows, int kColumns>(int64_t i, int64_t j) {
    const float* from[kRows];
    Samples sum[kRows * kColumns] = {};
    lanes::unrolled<kRows>([&](auto row) { from[row] = a + rows[std::size_t(i + row)]; });
    for (int64_t t = 0; t < std::ssize(terms); ++t) {
      Samples factor[kColumns];
      lanes::unrolled<kColumns>([&](auto column) { factor[column] = b(j + column, t); });
      lanes::unrolled<kRows>([&](auto row) {
        const Samples value = load_once(from[row] + terms[std::size_t(t)]);
        lanes::unrolled<kColumns>(
            [&](auto at) { sum[row * kColumns + at] = lanes::fma(value, factor[at], sum[row * kColumns + at]); });
      });
    }
    lanes::unrolled<kRows * kColumns>([&](auto at) { emit(i + at / kColumns, j + at % kColumns, sum[at]); });
  };
  const auto tiles = [&]<int kRows>(int64_t i) {
    for (int64_t j = 0; j + 2 <= columns; j += 2) tile.template operator()<kRows, 2>(i, j);
    if (columns % 2) tile.template operator()<kRows, 1>(i, columns - 1);
  };
  int64_t i = 0;
  // Ten sums hide the latency of two FMA units.
  for (; i + 5 <= std::ssize(rows); i += 5) tiles.template operator()<5>(i);
  for (; i < std::ssize(rows); ++i) tiles.template operator()<1>(i);
}

void add_to(float* total, Samples value) { store(total, load<Samples>(total) + value); }

// Shapes similar to LeNet-5. Sixteen output channels with up to four input channels fill registers without a transpose.
bool supports(const Problem& problem) {
  return lanes::kHasAvx2 && problem.r == 5 && problem.s == 5 && problem.c < 8 && problem.k <= (problem.c > 4 ? 16 : 7);
}

void forward(const Problem& problem, int64_t n, const float* x, const float* filter, const float* bias, bool relu,
             float* y) {
  Operands operands(problem);
  const int64_t taps = std::ssize(operands.taps), k = problem.k;
  const auto weight = [=](int64_t channel, int64_t tap) { return broadcast<Samples>(filter[channel * taps + tap]); };
  const auto store_output = [=, out = operands.y.data()](int64_t pixel, int64_t channel, Samples sum) {
    if (bias) sum += bias[channel];
    store(out + (pixel * k + channel) * kSamples, relu ? (sum <= 0.0f ? Samples{} : sum) : sum);  // NaN propagates
  };
  for (int64_t first = 0; first < n; first += kSamples) {
    operands.x.read(x, first, n);
    multiply(operands.x.data(), operands.pixels, operands.taps, k, weight, store_output);
    operands.y.write(y, first, n);
  }
}

void backward_input(const Problem& problem, int64_t n, const float* dy, const float* filter, float* dx) {
  Operands operands(problem);
  const int64_t taps = std::ssize(operands.taps);
  const Offsets outputs = operands.y.grid(1, 0, std::ssize(operands.pixels), problem.k),
                channels = operands.y.grid(1, 0, problem.k, 1);
  const auto weight = [=](int64_t tap, int64_t channel) { return broadcast<Samples>(filter[channel * taps + tap]); };
  const auto scatter = [out = operands.x.data(), pixels = operands.pixels.data(), tap_offsets = operands.taps.data()](
                           int64_t pixel, int64_t tap, Samples sum) {
    add_to(out + pixels[pixel] + tap_offsets[tap], sum);
  };
  for (int64_t first = 0; first < n; first += kSamples) {
    operands.y.read(dy, first, n);
    operands.x.clear();
    multiply(operands.y.data(), outputs, channels, taps, weight, scatter);
    operands.x.write(dx, first, n);
  }
}

void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  constexpr int64_t kStrip = 100;  // pixels whose x and dy stay in the cache for all taps
  Operands operands(problem);
  const int64_t taps = std::ssize(operands.taps), pixels = std::ssize(operands.pixels), k = problem.k;
  AlignedVector<float> sums(std::size_t((k * taps + k) * kSamples));  // filter gradient, then bias gradient
  const auto add = [=, out = sums.data()](int64_t tap, int64_t channel, Samples sum) {
    add_to(out + (channel * taps + tap) * kSamples, sum);
  };
  for (int64_t first = 0; first < n; first += kSamples) {
    operands.x.read(x, first, n);
    operands.y.read(dy, first, n);
    for (int64_t begin = 0; begin < pixels; begin += kStrip) {
      const int64_t count = std::min(kStrip, pixels - begin);
      const auto load_dy = [k, strip = operands.y.data() + begin * k * kSamples](int64_t channel, int64_t pixel) {
        return load<Samples>(strip + (pixel * k + channel) * kSamples);
      };
      multiply(operands.x.data(), operands.taps, {operands.pixels.data() + begin, std::size_t(count)}, k, load_dy, add);
      for (int64_t channel = 0; dbias && channel < k; ++channel) {
        Samples sum{};
        for (int64_t pixel = 0; pixel < count; ++pixel) sum += load_dy(channel, pixel);
        add_to(sums.data() + (k * taps + channel) * kSamples, sum);
      }
    }
  }
  const auto total = [&](int64_t i) {
    const float* const lane = sums.data() + i * kSamples;
    return ((lane[0] + lane[1]) + (lane[2] + lane[3])) + ((lane[4] + lane[5]) + (lane[6] + lane[7]));
  };
  for (int64_t i = 0; i < k * taps; ++i) dfilter[i] = total(i);
  for (int64_t i = 0; dbias && i < k; ++i) dbias[i] = total(k * taps + i);
}

}  // namespace

const HostKernel sample_lanes = {.name = "sample_lanes",
                                 .supports = supports,
                                 .pack_filter = nullptr,
                                 .forward = forward,
                                 .backward_filter = backward_filter,
                                 .backward_input = backward_input};

}  // namespace skewbench::conv2d
