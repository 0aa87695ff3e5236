// Winograd's convolution for many channels and small images, as in the later layers of VGG-11.
//
// conv2d_winograd.cc keeps the transformed filter, and multiplies it with strips of patches.
// With 512 channels that filter has 38 MB, and the time goes into reading and writing it. Here the roles are swapped.
// The transformed patches of the whole batch are kept, and the filter is transformed in blocks of 32 x 32 channels,
// each of which is used while it is in the cache.
//
// Numerics: as in conv2d_winograd.cc, but the filter gradient sums all patches in one chain. Deterministic.
// Its error is relative to the largest sum of magnitudes among the nine taps, because all come from the same sums.
// The errors of equal patches do not cancel. So with m copies of each patch, the bound is kError (1 + m / 4).
#include "kernels/conv2d/conv2d_winograd.h"

#include <algorithm>

namespace skewbench::conv2d {
namespace {

using namespace winograd;

constexpr int64_t kChannels = 32;                 // channels per block; the width of every matrix in this file
constexpr int kRows = lanes::kHasAvx512 ? 8 : 4;  // rows per register tile; divides kChannels

template <class Form>
using Matrices = BlockedMatrices<Form, kChannels, kRows>;

/// product [rows][kChannels] = a b, or += if `accumulate`. b is [terms][kChannels].
/// a is [rows][terms], or [terms][rows] if kTransposed.
template <bool kTransposed>
[[gnu::flatten]] void multiply(int64_t rows, int64_t terms, const float* a, const float* b, bool accumulate,
                               float* product) {
  constexpr int64_t kRowStep = kTransposed ? 1 : kChannels, kTermStep = kTransposed ? kChannels : 1;
  for (int64_t row = 0; row < rows; row += kRows)
    for (int64_t column = 0; column < kChannels; column += kBlock) {
      const auto address = [tile = product + row * kChannels + column](int at) {
        return tile + at / 2 * kChannels + at % 2 * kLanes;
      };
      Lanes sum[2 * kRows];  // sum[2 * i + v]: row i, register v
      unrolled<2 * kRows>([&](auto at) { sum[at] = accumulate ? load<Lanes>(address(at)) : Lanes{}; });
      const float *left = a + row * kRowStep, *right = b + column;
      for (int64_t term = 0; term < terms; ++term, left += kTermStep, right += kChannels) {
        const Lanes first = load<Lanes>(right), second = load<Lanes>(right + kLanes);
        unrolled<kRows>([&](auto i) {
          sum[2 * i] = fma(left[i * kRowStep], first, sum[2 * i]);
          sum[2 * i + 1] = fma(left[i * kRowStep], second, sum[2 * i + 1]);
        });
      }
      unrolled<2 * kRows>([&](auto at) { store(address(at), sum[at]); });
    }
}

/// Locates a patch's first output in y.
template <class Form>
int64_t output_offset(const Problem& problem, int64_t patch) {
  const int64_t columns = problem.q() / Form::kOutputs;
  return Form::kOutputs * (patch / columns * problem.q() + patch % columns) * problem.k;
}

/// B' patch B for all patches of x [n,h,w,c], one in each row.
template <class Form>
[[gnu::flatten]] Matrices<Form> transform_patches(const Problem& problem, int64_t n, const float* x) {
  const Matrices<Form> patches(scratch().patches, problem.c / kChannels, count_patches<Form>(problem, n));
  PaddedImage image(problem);
  const int64_t c = problem.c, pitch = image.pitch();
  int64_t patch = 0;
  for (int64_t sample = 0; sample < n; ++sample) {
    image.fill(x + sample * problem.x_size(1));
    for (int64_t p = 0; p < problem.p(); p += Form::kOutputs)
      for (int64_t q = 0; q < problem.q(); q += Form::kOutputs, ++patch)
        for (int64_t lane = 0; lane < c; lane += kLanes) {
          const float* from = image.data() + p * pitch + q * c + lane;
          const auto input = [=](int64_t i, int64_t j) { return load<Lanes>(from + i * pitch + j * c); };
          transform<kSide<Form>, kSide<Form>, Form::inputs>(input, patches.writer(patch, lane));
        }
  }
  return patches;
}

/// Prefetches one point's part of a block of a KRSC filter.
/// Its 288 short rows are too scattered for the hardware prefetcher.
template <class Form>
void prefetch(const float* block, int64_t c, int64_t point) {
  constexpr int64_t kRowsPerPoint = kChannels * Form::kTaps * Form::kTaps / kPoints<Form>;
  for (int64_t row = point * kRowsPerPoint; row < (point + 1) * kRowsPerPoint; ++row)
    for (int64_t channel = 0; channel < kChannels; channel += kLine)
      __builtin_prefetch(block + row * c + channel, 0, 2);
}

/// G filter G' for a block of a KRSC filter with c channels.
/// The rows of the result are c, or k if the filter is kRotated for dx.
template <class Form, bool kRotated>
[[gnu::flatten]] Matrices<Form> transform_filter(const float* block, int64_t c) {
  constexpr int64_t r = Form::kTaps, kTaps = r * r, kMatrixStride = matrix_stride(kChannels, kChannels);
  float* const transposed = ensure_size(scratch().gradient, kTaps * kMatrixStride);
  if (!kRotated)
    for (int64_t tap = 0; tap < kTaps; ++tap)
      transpose(kChannels, kChannels, block + tap * c, kTaps * c, transposed + tap * kMatrixStride, kChannels);
  const Matrices<Form> points(scratch().sums, 1, kChannels);
  for (int64_t row = 0; row < kChannels; ++row)
    for (int64_t lane = 0; lane < kChannels; lane += kLanes) {
      const auto weight = [=](int64_t i, int64_t j) {
        const int64_t tap = r * i + j;
        if (kRotated) return load<Lanes>(block + (row * kTaps + kTaps - 1 - tap) * c + lane);
        return load<Lanes>(transposed + tap * kMatrixStride + row * kChannels + lane);
      };
      transform<r, kSide<Form>, Form::filter>(weight, points.writer(row, lane));
    }
  return points;
}

/// A' products A for one block of output channels. `bias` and `y` point to its first channel.
template <class Form>
[[gnu::flatten]] void store_outputs(const Problem& problem, int64_t count, const Matrices<Form>& products,
                                    const float* bias, bool relu, float* y) {
  const int64_t k = problem.k, pitch = problem.q() * k;
  for (int64_t patch = 0; patch < count; ++patch)
    for (int64_t lane = 0; lane < kChannels; lane += kLanes) {
      float* to = y + output_offset<Form>(problem, patch) + lane;
      const Lanes shift = bias ? load<Lanes>(bias + lane) : Lanes{};
      transform<kSide<Form>, Form::kOutputs, Form::outputs>(
          products.reader(patch, lane), [=](int64_t i, int64_t j, Lanes value) {
            value += shift;
            store(to + i * pitch + j * k, relu ? (value <= 0.0f ? Lanes{} : value) : value);  // NaN propagates
          });
    }
}

/// The layer's forward pass. If kRotated, x is dy and y is dx instead. The filter is KRSC in both cases.
template <class Form, bool kRotated>
void convolve(const Problem& layer, int64_t n, const float* x, const float* filter, const float* bias, bool relu,
              float* y) {
  const Problem problem = kRotated ? rotated_problem(layer) : layer;
  const int64_t count = count_patches<Form>(problem, n), row_size = layer.r * layer.s * layer.c;
  // Strides of the input and output channels in the filter.
  const int64_t in_step = kRotated ? row_size : 1, out_step = kRotated ? 1 : row_size;
  const Matrices<Form> patches = transform_patches<Form>(problem, n, x), products(scratch().products, 1, count);
  for (int64_t out = 0; out < problem.k; out += kChannels) {
    for (int64_t in = 0; in < problem.c; in += kChannels) {
      const float* block = filter + out * out_step + in * in_step;
      const Matrices<Form> weights = transform_filter<Form, kRotated>(block, layer.c);
      for (int64_t point = 0; point < kPoints<Form>; ++point) {
        if (in + kChannels < problem.c) prefetch<Form>(block + kChannels * in_step, layer.c, point);
        multiply<false>(count, kChannels, patches.matrix(in / kChannels, point), weights.matrix(0, point), in > 0,
                        products.matrix(0, point));
      }
    }
    store_outputs(problem, count, products, bias ? bias + out : nullptr, relu, y + out);
  }
}

template <class Form>
void backward_input(const Problem& problem, int64_t n, const float* dy, const float* filter, float* dx) {
  convolve<Form, true>(problem, n, dy, filter, nullptr, false, dx);
}

/// A dy A' for one block of output channels. `dy` points to its first channel.
template <class Form>
[[gnu::flatten]] Matrices<Form> transform_output_gradient(const Problem& problem, int64_t count, const float* dy) {
  const int64_t k = problem.k, pitch = problem.q() * k;
  const Matrices<Form> output_gradient(scratch().products, 1, count);
  for (int64_t patch = 0; patch < count; ++patch)
    for (int64_t lane = 0; lane < kChannels; lane += kLanes) {
      const float* from = dy + output_offset<Form>(problem, patch) + lane;
      const auto load_dy = [=](int64_t i, int64_t j) { return load<Lanes>(from + i * pitch + j * k); };
      transform<Form::kOutputs, kSide<Form>, Form::output_gradient>(load_dy, output_gradient.writer(patch, lane));
    }
  return output_gradient;
}

/// G' sums G, into a block of a KRSC gradient with c channels.
template <class Form>
[[gnu::flatten]] void store_gradient(const Matrices<Form>& sums, int64_t c, float* block) {
  constexpr int64_t r = Form::kTaps;
  for (int64_t row = 0; row < kChannels; ++row)
    for (int64_t lane = 0; lane < kChannels; lane += kLanes) {
      const auto put = [to = block + row * r * r * c + lane, c](int64_t i, int64_t j, Lanes value) {
        store(to + (r * i + j) * c, value);
      };
      transform<kSide<Form>, r, Form::gradient>(sums.reader(row, lane), put);
    }
}

template <class Form>
void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  const int64_t count = count_patches<Form>(problem, n), row_size = problem.r * problem.s * problem.c;
  const Matrices<Form> patches = transform_patches<Form>(problem, n, x), sums(scratch().sums, 1, kChannels);
  for (int64_t out = 0; out < problem.k; out += kChannels) {
    const Matrices<Form> output_gradient = transform_output_gradient<Form>(problem, count, dy + out);
    for (int64_t in = 0; in < problem.c; in += kChannels) {
      float* block = dfilter + out * row_size + in;
      for (int64_t point = 0; point < kPoints<Form>; ++point) {
        prefetch<Form>(block, problem.c, point);
        multiply<true>(kChannels, count, output_gradient.matrix(0, point), patches.matrix(in / kChannels, point), false,
                       sums.matrix(0, point));
      }
      store_gradient(sums, problem.c, block);
    }
  }
  if (!dbias) return;
  std::fill_n(dbias, problem.k, 0.0f);
  add_bias_gradient(n * problem.p() * problem.q(), problem.k, dy, dbias);
}

// From 128 channels on, the transformed filter exceeds a second-level cache.
// Up to 8x8 pixels, a batch's patches take a few megabytes.
template <class Form>
bool supports(const Problem& problem) {
  if (!lanes::kHasAvx2 || !fits<Form>(problem) || problem.h * problem.w > 64) return false;
  return std::min(problem.c, problem.k) >= 128 && problem.c % kChannels == 0 && problem.k % kChannels == 0;
}

template <class Form>
constexpr HostKernel kernel(const char* name) {
  return {.name = name,
          .supports = supports<Form>,
          .pack_filter = nullptr,
          .forward = convolve<Form, false>,
          .backward_filter = backward_filter<Form>,
          .error = Form::kError,
          .flop_reduction = kFlopReduction<Form>,
          .backward_input = backward_input<Form>};
}

}  // namespace

const HostKernel winograd_wide_2x2 = kernel<TwoByThree>("winograd_wide_2x2");
const HostKernel winograd_wide_4x4 = kernel<FourByThree>("winograd_wide_4x4");

}  // namespace skewbench::conv2d
