// Convolution for few input channels, vectorised over output channels.
// In NHWC the s*c inputs under a filter row are contiguous, so each filter row is one loop that broadcasts an input and
// multiply-adds it with a register of filter values.
//
// Forward: a tile of kTile outputs of one row x 16 or 32 output channels stays in registers over all r*s*c taps.
// Filter gradient: the s*c taps of one filter row x 16 or 32 output channels stay in registers over a strip of output
// rows; strips are short enough that their dy stays in the first-level cache for all r filter rows.
// Both read a zero-padded copy of one image, so the loops need no edge handling.
//
// Numerics: forward sums taps in order r, s, c in float; the gradient sums strips of about kStripFloats / k outputs,
// then the strips in order. Deterministic.
#include "kernels/conv2d/conv2d.h"

#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/conv2d/conv2d_blocks.h"

#include <algorithm>
#include <array>
#include <utility>

namespace skewbench::conv2d {
namespace {

using lanes::broadcast;
using lanes::kWidth;
using lanes::load;
using lanes::store;
using Float = lanes::Float<kWidth>;

// Without AVX-512 this version is never used, so instantiate only the smallest templates.
// The rest would take 20 s to compile.
constexpr int kMaxChannels = lanes::kHasAvx512 ? 4 : 1;
// kMaxTaps is per filter row: 10 x 2 sums + 2 for dy + 1 input fit 32 registers.
constexpr int kMaxTaps = lanes::kHasAvx512 ? 10 : 1;
constexpr int64_t kStripFloats = 6 * 1024;  // 24 KB of dy, half of a 48 KB L1 cache

/// Computes kTile outputs of one row for kRegisters * 16 output channels. x points to the first output's inputs.
/// filter, bias and y point to the first of these channels.
template <int kChannels, int kTile, int kRegisters>
void forward_tile(const Problem& problem, const float* x, int64_t pitch, const float* filter, const float* bias,
                  bool relu, float* y) {
  const int64_t taps = problem.s * kChannels, k = problem.k;
  constexpr int kSums = kTile * kRegisters;  // sum[i * kRegisters + v]: output i, register v
  Float sum[kSums];
  lanes::unrolled<kSums>([&](auto at) { sum[at] = bias ? load<Float>(bias + at % kRegisters * kWidth) : Float{}; });
  for (int64_t r = 0; r < problem.r; ++r, x += pitch)
    for (int64_t tap = 0; tap < taps; ++tap, filter += k) {
      // Adjacent taps read the same inputs. GCC's predictive commoning would keep them in registers and cause spills.
      // Reloading them from L1 is free.
      asm volatile("" : : : "memory");
      lanes::unrolled<kSums>([&](auto at) {
        const Float value = broadcast<Float>(x[tap + at / kRegisters * kChannels]);
        sum[at] = lanes::fma(value, load<Float>(filter + at % kRegisters * kWidth), sum[at]);
      });
    }
  lanes::unrolled<kSums>([&](auto at) {
    const Float value = relu ? (sum[at] <= 0.0f ? Float{} : sum[at]) : sum[at];  // NaN propagates
    store(y + at / kRegisters * k + at % kRegisters * kWidth, value);
  });
}

/// Computes one output row in tiles of 16 / kRegisters, then in smaller powers of two.
template <int kChannels, int kRegisters>
void forward_row(const Problem& problem, const float* x, int64_t pitch, const float* filter, const float* bias,
                 bool relu, float* y) {
  int64_t q = 0;
  auto tiles = [&]<int kTile>(std::integral_constant<int, kTile>) {
    for (; q + kTile <= problem.q(); q += kTile)
      forward_tile<kChannels, kTile, kRegisters>(problem, x + q * kChannels, pitch, filter, bias, relu,
                                                 y + q * problem.k);
  };
  if constexpr (kRegisters == 1) tiles(std::integral_constant<int, 16>());
  if constexpr (kRegisters == 2) tiles(std::integral_constant<int, 14>());
  tiles(std::integral_constant<int, 8>());
  tiles(std::integral_constant<int, 4>());
  tiles(std::integral_constant<int, 2>());
  tiles(std::integral_constant<int, 1>());
}

template <int kChannels>
void forward_image(const Problem& problem, const PaddedImage& image, const float* filter, const float* bias, bool relu,
                   float* y) {
  for (int64_t p = 0; p < problem.p(); ++p, y += problem.q() * problem.k) {
    const float* x = image.data() + p * image.pitch();
    int64_t k = 0;
    for (; k + 2 * kWidth <= problem.k; k += 2 * kWidth)
      forward_row<kChannels, 2>(problem, x, image.pitch(), filter + k, bias ? bias + k : nullptr, relu, y + k);
    if (k < problem.k)
      forward_row<kChannels, 1>(problem, x, image.pitch(), filter + k, bias ? bias + k : nullptr, relu, y + k);
  }
}

/// Dispatch table, indexed by c - 1.
template <int... kChannelsMinusOne>
constexpr auto forward_images(std::integer_sequence<int, kChannelsMinusOne...>) {
  return std::array{forward_image<kChannelsMinusOne + 1>...};
}
constexpr auto kForwardImage = forward_images(std::make_integer_sequence<int, kMaxChannels>());

/// Accumulates dy times the kTaps inputs at x, over `rows` output rows, into gradient [kTaps][k].
template <int kTaps, int kRegisters>
void gradient_strip(const Problem& problem, int64_t rows, const float* x, int64_t pitch, const float* dy,
                    float* gradient) {
  const int64_t q_extent = problem.q(), c = problem.c, k = problem.k;
  constexpr int kSums = kTaps * kRegisters;  // sum[tap * kRegisters + v]
  Float sum[kSums] = {};
  for (int64_t p = 0; p < rows; ++p, x += pitch) {
    const float* input = x;
    for (int64_t q = 0; q < q_extent; ++q, input += c, dy += k)
      lanes::unrolled<kSums>([&](auto at) {
        sum[at] =
            lanes::fma(broadcast<Float>(input[at / kRegisters]), load<Float>(dy + at % kRegisters * kWidth), sum[at]);
      });
  }
  lanes::unrolled<kSums>([&](auto at) {
    float* to = gradient + at / kRegisters * k + at % kRegisters * kWidth;
    store(to, load<Float>(to) + sum[at]);
  });
}

using GradientStrip = void (*)(const Problem&, int64_t, const float*, int64_t, const float*, float*);

/// Dispatch table, indexed by [registers - 1][taps - 1].
template <int... kTapsMinusOne>
constexpr std::array<std::array<GradientStrip, kMaxTaps>, 2> gradient_strips(
    std::integer_sequence<int, kTapsMinusOne...>) {
  return {{{gradient_strip<kTapsMinusOne + 1, 1>...}, {gradient_strip<kTapsMinusOne + 1, 2>...}}};
}
constexpr auto kGradientStrips = gradient_strips(std::make_integer_sequence<int, kMaxTaps>());

// Without AVX-512 each sum takes two registers and a tile does not fit into 16.
// Measured on AVX2 (lenet.conv1, resnet20.stem, vgg11.conv1), this version reached 0.23 of oneDNN's speed,
// and oneDNN was within 15 % of the core's peak.
bool supports(const Problem& problem) {
  return lanes::kHasAvx512 && problem.stride == 1 && problem.c <= kMaxChannels && problem.k % kWidth == 0;
}

// KRSC -> RSCK
void pack_filter(const Problem& problem, const float* filter, AlignedVector<float>& rsck) {
  rsck.resize(std::size_t(problem.filter_size()));
  block_filter(problem, problem.k, filter, rsck.data());
}

void forward(const Problem& problem, int64_t n, const float* x, const float* rsck, const float* bias, bool relu,
             float* y) {
  PaddedImage image(problem);
  for (int64_t i = 0; i < n; ++i) {
    image.fill(x + i * problem.x_size(1));
    kForwardImage[std::size_t(problem.c - 1)](problem, image, rsck, bias, relu, y + i * problem.y_size(1));
  }
}

void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  const int64_t k = problem.k, row_taps = problem.s * problem.c, p_extent = problem.p(), row_size = problem.q() * k;
  const int64_t strip = std::clamp<int64_t>(kStripFloats / row_size, 1, p_extent);
  AlignedVector<float> gradient(std::size_t(problem.filter_size()));  // RSCK
  AlignedVector<float> bias_gradient(static_cast<std::size_t>(k));
  PaddedImage image(problem);
  for (int64_t i = 0; i < n; ++i, dy += problem.y_size(1)) {
    image.fill(x + i * problem.x_size(1));
    for (int64_t p = 0; p < p_extent; p += strip) {
      const int64_t rows = std::min(strip, p_extent - p);
      const float* output_gradient = dy + p * row_size;
      for (int64_t first = 0; first < k;) {
        const int registers = first + 2 * kWidth <= k ? 2 : 1;
        for (int64_t r = 0; r < problem.r; ++r)
          for (int64_t tap = 0; tap < row_taps;) {
            const int64_t taps = std::min<int64_t>(row_taps - tap, kMaxTaps);
            kGradientStrips[std::size_t(registers - 1)][std::size_t(taps - 1)](
                problem, rows, image.data() + (p + r) * image.pitch() + tap, image.pitch(), output_gradient + first,
                gradient.data() + (r * row_taps + tap) * k + first);
            tap += taps;
          }
        first += registers * kWidth;
      }
      if (dbias) add_bias_gradient(rows * problem.q(), k, output_gradient, bias_gradient.data());
    }
  }
  store_sums(problem, k, gradient.data(), bias_gradient.data(), dfilter, dbias);
}

}  // namespace

const HostKernel few_channels = {"few_channels", supports, pack_filter, forward, backward_filter};

}  // namespace skewbench::conv2d
