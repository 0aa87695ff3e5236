// Convolution by Winograd's F(2x2, 3x3), F(4x4, 3x3) and F(4x4, 5x5). With r x r taps, an input patch of side a = m + r - 1 gives m x m
// outputs with a^2 products per channel pair instead of (m r)^2: 16 instead of 36, 36 instead of 144, or 64 instead of 400.
//
//   outputs = A' [(G filter G') * (B' patch B)] A       * element by element, summed over the input channels
//
// A strip of patches is transformed into a^2 matrices [patches][c]. Each is multiplied by a filter matrix [c][k], and the products
// are transformed into outputs. The filter gradient is G' [(A dy A') * (B' patch B)] G, summed over patches. The products run as 1x1
// convolutions on the blocks of register_blocks. A, B and G follow from the Toom-Cook interpolation points.
//
// Numerics: the transforms round sums of adjacent inputs. Outputs sum over channels, and the gradient over a strip's patches, then over
// strips. Deterministic. NaNs and rounding errors spread to all outputs of a patch. A 4-tap output at the edge of a 4x4 image is off by up
// to 45 epsilons relative to its terms, and interior outputs of larger images by less than 16. With 5x5 taps the tests allow 256.
// A 4x4 image would exceed that in the filter gradient, and is left to oneDNN.
#include "kernels/conv2d/conv2d.h"
#include "kernels/conv2d/conv2d_blocks.h"

#include <algorithm>
#include <vector>

namespace skewbench::conv2d {
namespace {

using lanes::load;
using lanes::store;
using lanes::unrolled;

SKEWBENCH_INLINE Lanes fma(float factor, Lanes x, Lanes addend) { return lanes::fma(lanes::broadcast<Lanes>(factor), x, addend); }

// One-dimensional transforms, named by outputs and taps.
// inputs() is B', outputs() is A', slopes() is A, filter() is G, and gradient() is G'.
struct TwoByThree {  // points 0, 1, -1, so all factors are powers of two
  static constexpr int64_t kOutputs = 2, kTaps = 3, kPatches = 48, kLeastSide = 2;
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    t[0] = x[0] - x[2], t[1] = x[1] + x[2], t[2] = x[2] - x[1], t[3] = x[1] - x[3];
  }
  SKEWBENCH_INLINE static void outputs(const Lanes* t, Lanes* y) { y[0] = (t[0] + t[1]) + t[2], y[1] = (t[1] - t[2]) - t[3]; }
  SKEWBENCH_INLINE static void slopes(const Lanes* dy, Lanes* t) {
    t[0] = dy[0], t[1] = dy[0] + dy[1], t[2] = dy[0] - dy[1], t[3] = -dy[1];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes ends = 0.5f * (g[0] + g[2]), middle = 0.5f * g[1];
    t[0] = g[0], t[1] = ends + middle, t[2] = ends - middle, t[3] = g[2];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes both = 0.5f * (t[1] + t[2]);
    g[0] = t[0] + both, g[1] = 0.5f * (t[1] - t[2]), g[2] = both + t[3];
  }
};

struct FourByThree {  // points 0, p, -p, q, -q, chosen to minimise the error
  static constexpr int64_t kOutputs = 4, kTaps = 3, kPatches = 24, kLeastSide = 4;
  static constexpr float p = 0.75f, q = 1.5f, pp = p * p, qq = q * q;
  static constexpr float of_0 = 1 / (pp * qq), of_p = 1 / (2 * pp * (pp - qq)), of_q = 1 / (2 * qq * (qq - pp));
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    const Lanes even_p = x[4] - qq * x[2], odd_p = x[3] - qq * x[1], even_q = x[4] - pp * x[2], odd_q = x[3] - pp * x[1];
    t[0] = pp * qq * x[0] + (x[4] - (pp + qq) * x[2]);
    t[1] = even_p + p * odd_p, t[2] = even_p - p * odd_p;
    t[3] = even_q + q * odd_q, t[4] = even_q - q * odd_q;
    t[5] = pp * qq * x[1] + (x[5] - (pp + qq) * x[3]);
  }
  SKEWBENCH_INLINE static void outputs(const Lanes* t, Lanes* y) {
    const Lanes even_p = t[1] + t[2], odd_p = t[1] - t[2], even_q = t[3] + t[4], odd_q = t[3] - t[4];
    y[0] = t[0] + (even_p + even_q);
    y[1] = p * odd_p + q * odd_q;
    y[2] = pp * even_p + qq * even_q;
    y[3] = t[5] + (p * pp * odd_p + q * qq * odd_q);
  }
  SKEWBENCH_INLINE static void slopes(const Lanes* dy, Lanes* t) {
    const Lanes even_p = dy[0] + pp * dy[2], odd_p = dy[1] + pp * dy[3], even_q = dy[0] + qq * dy[2], odd_q = dy[1] + qq * dy[3];
    t[0] = dy[0];
    t[1] = even_p + p * odd_p, t[2] = even_p - p * odd_p;
    t[3] = even_q + q * odd_q, t[4] = even_q - q * odd_q;
    t[5] = dy[3];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes even_p = of_p * (g[0] + pp * g[2]), odd_p = of_p * p * g[1], even_q = of_q * (g[0] + qq * g[2]), odd_q = of_q * q * g[1];
    t[0] = of_0 * g[0];
    t[1] = even_p + odd_p, t[2] = even_p - odd_p;
    t[3] = even_q + odd_q, t[4] = even_q - odd_q;
    t[5] = g[2];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes even_p = of_p * (t[1] + t[2]), odd_p = of_p * (t[1] - t[2]), even_q = of_q * (t[3] + t[4]), odd_q = of_q * (t[3] - t[4]);
    g[0] = of_0 * t[0] + (even_p + even_q);
    g[1] = p * odd_p + q * odd_q;
    g[2] = t[5] + (pp * even_p + qq * even_q);
  }
};

struct FourByFive {  // points 0, 1, -1, 2, -2, 1/2, -1/2
  static constexpr int64_t kOutputs = 4, kTaps = 5, kPatches = 24, kLeastSide = 8;
  static constexpr float of_1 = -2.0f / 9, of_2 = 1.0f / 90, of_half = 32.0f / 45;
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    const Lanes even_1 = fma(-4.25f, x[4], x[6] + x[2]), odd_1 = fma(-4.25f, x[3], x[5] + x[1]);
    const Lanes even_2 = fma(0.25f, x[2], fma(-1.25f, x[4], x[6])), odd_2 = fma(0.25f, x[1], fma(-1.25f, x[3], x[5]));
    const Lanes even_half = fma(4, x[2], fma(-5, x[4], x[6])), odd_half = fma(4, x[1], fma(-5, x[3], x[5]));
    t[0] = fma(5.25f, x[4] - x[2], x[0] - x[6]);
    t[1] = even_1 + odd_1, t[2] = even_1 - odd_1;
    t[3] = fma(2, odd_2, even_2), t[4] = fma(-2, odd_2, even_2);
    t[5] = fma(0.5f, odd_half, even_half), t[6] = fma(-0.5f, odd_half, even_half);
    t[7] = fma(5.25f, x[3] - x[5], x[7] - x[1]);
  }
  SKEWBENCH_INLINE static void outputs(const Lanes* t, Lanes* y) {
    const Lanes even_1 = t[1] + t[2], even_2 = t[3] + t[4], even_half = t[5] + t[6];
    const Lanes odd_1 = t[1] - t[2], odd_2 = t[3] - t[4], odd_half = t[5] - t[6];
    y[0] = (t[0] + even_1) + (even_2 + even_half);
    y[1] = fma(0.5f, odd_half, fma(2, odd_2, odd_1));
    y[2] = fma(0.25f, even_half, fma(4, even_2, even_1));
    y[3] = fma(0.125f, odd_half, fma(8, odd_2, odd_1 + t[7]));
  }
  SKEWBENCH_INLINE static void slopes(const Lanes* dy, Lanes* t) {
    const Lanes even_1 = dy[0] + dy[2], even_2 = fma(4, dy[2], dy[0]), even_half = fma(0.25f, dy[2], dy[0]);
    const Lanes odd_1 = dy[1] + dy[3], odd_2 = fma(4, dy[3], dy[1]), odd_half = fma(0.25f, dy[3], dy[1]);
    t[0] = dy[0];
    t[1] = even_1 + odd_1, t[2] = even_1 - odd_1;
    t[3] = fma(2, odd_2, even_2), t[4] = fma(-2, odd_2, even_2);
    t[5] = fma(0.5f, odd_half, even_half), t[6] = fma(-0.5f, odd_half, even_half);
    t[7] = dy[3];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes even_1 = (g[0] + g[2]) + g[4], odd_1 = g[1] + g[3];
    const Lanes even_2 = fma(16, g[4], fma(4, g[2], g[0])), odd_2 = fma(4, g[3], g[1]);
    const Lanes even_half = fma(0.0625f, g[4], fma(0.25f, g[2], g[0])), odd_half = fma(0.25f, g[3], g[1]);
    t[0] = g[0];
    t[1] = of_1 * (even_1 + odd_1), t[2] = of_1 * (even_1 - odd_1);
    t[3] = of_2 * fma(2, odd_2, even_2), t[4] = of_2 * fma(-2, odd_2, even_2);
    t[5] = of_half * fma(0.5f, odd_half, even_half), t[6] = of_half * fma(-0.5f, odd_half, even_half);
    t[7] = g[4];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes even_1 = of_1 * (t[1] + t[2]), even_2 = of_2 * (t[3] + t[4]), even_half = of_half * (t[5] + t[6]);
    const Lanes odd_1 = of_1 * (t[1] - t[2]), odd_2 = of_2 * (t[3] - t[4]), odd_half = of_half * (t[5] - t[6]);
    g[0] = (t[0] + even_1) + (even_2 + even_half);
    g[1] = fma(0.5f, odd_half, fma(2, odd_2, odd_1));
    g[2] = fma(0.25f, even_half, fma(4, even_2, even_1));
    g[3] = fma(0.125f, odd_half, fma(8, odd_2, odd_1));
    g[4] = fma(0.0625f, even_half, fma(16, even_2, even_1 + t[7]));
  }
};

template <class Form>
constexpr int64_t kSide = Form::kOutputs + Form::kTaps - 1;
template <class Form>
constexpr int64_t kPoints = kSide<Form> * kSide<Form>;

/// Transforms the rows, then the columns of a square. Reads get(i, j) for i, j < kFrom and calls put(i, j, vector) for i, j < kTo.
template <int kFrom, int kTo, void (*kAlong)(const Lanes*, Lanes*), class Get, class Put>
SKEWBENCH_INLINE void transform(Get get, Put put) {
  Lanes between[kTo * kFrom];
  unrolled<kFrom>([&](auto j) {
    Lanes column[kFrom], changed[kTo];
    unrolled<kFrom>([&](auto i) { column[i] = get(i, j); });
    kAlong(column, changed);
    unrolled<kTo>([&](auto i) { between[i * kFrom + j] = changed[i]; });
  });
  unrolled<kTo>([&](auto i) {
    Lanes changed[kTo];
    kAlong(between + i * kFrom, changed);
    unrolled<kTo>([&](auto j) { put(i, j, changed[j]); });
  });
}

/// Distance between matrices in floats. The extra cache line keeps a patch's points from mapping to the same cache set.
constexpr int64_t apart(int64_t rows, int64_t columns) { return rows * columns + 16; }

/// Per-thread buffers, reused across calls. Page faults on a fresh allocation would cost more than a small convolution.
struct Scratch {
  AlignedVector<float> patches, products, sums, gradient;
};
Scratch& scratch() {
  thread_local Scratch kept;
  return kept;
}
float* at_least(AlignedVector<float>& values, int64_t size) {
  if (std::ssize(values) < size) values.resize(std::size_t(size));
  return values.data();
}

/// Splits a batch's patches into strips of whole rows. A strip may span images.
template <class Form>
class Strips {
 public:
  Strips(const Problem& problem, int64_t n)
      : problem_(problem), image_(problem), columns_(problem.q() / kOutputs), rows_of_image_(problem.p() / kOutputs),
        rows_(n * rows_of_image_), height_(std::clamp<int64_t>(Form::kPatches / columns_, 1, rows_)),
        points_(at_least(scratch().patches, kPoints<Form> * apart(most(), problem.c) + kTile * problem.c)) {}
  int64_t most() const { return height_ * columns_; }  ///< maximum patches per strip

  /// Calls visit(points [kPoints][count][c], count, offset) for each strip. offset(patch) locates the patch's first output in y.
  template <class Visit>
  void for_each(const float* x, Visit visit) {
    const int64_t c = problem_.c, pitch = image_.pitch();
    for (int64_t first_row = 0; first_row < rows_; first_row += height_) {
      const int64_t rows = std::min(height_, rows_ - first_row), count = rows * columns_;
      for (int64_t i = 0; i < rows; ++i) {
        const int64_t row = (first_row + i) % rows_of_image_;
        if (row == 0) image_.fill(x + (first_row + i) / rows_of_image_ * problem_.x_size(1));
        for (int64_t j = 0; j < columns_; ++j)
          for (int64_t lane = 0; lane < c; lane += kLanes) {
            const float* from = image_.data() + kOutputs * (row * pitch + j * c) + lane;
            float* to = points_ + (i * columns_ + j) * c + lane;
            transform<kSide<Form>, kSide<Form>, Form::inputs>(
                [=](int64_t down, int64_t right) { return load<Lanes>(from + down * pitch + right * c); },
                [=, step = apart(count, c)](int64_t down, int64_t right, Lanes value) {
                  store(to + (down * kSide<Form> + right) * step, value);
                });
          }
      }
      visit(points_, count, [=, this](int64_t patch) {  // rows in y are contiguous across images
        return kOutputs * ((first_row + patch / columns_) * problem_.q() + patch % columns_) * problem_.k;
      });
    }
  }

 private:
  static constexpr int64_t kOutputs = Form::kOutputs;
  Problem problem_;
  PaddedImage image_;
  int64_t columns_, rows_of_image_, rows_, height_;
  float* points_;
};

// Measured on an AMD EPYC 7003 with AVX2 (README.md): TwoByThree is 1.1 to 2 times as fast as oneDNN and register_blocks in all three
// directions, and gains with the channel count. FourByThree is another 1.2 to 1.6 times as fast. FourByFive is 2 to 4 times as fast as
// oneDNN in the forward pass of LeNet on CIFAR-10. AVX-512 was not measured and uses oneDNN.
template <class Form>
bool takes(const Problem& problem) {
  if (!kIsMeasured || problem.r != Form::kTaps || problem.s != Form::kTaps || problem.stride != 1) return false;
  if (problem.c % kBlock != 0 || problem.k % kBlock != 0) return false;
  for (const int64_t side : {problem.p(), problem.q(), problem.h, problem.w})  // h and w are the outputs of the input gradient
    if (side % Form::kOutputs != 0 || side < Form::kLeastSide) return false;
  return true;
}

/// [kPoints][k / kBlock][c][kBlock]
template <class Form>
void lay_out_filter(const Problem& problem, const float* filter, AlignedVector<float>& points) {
  constexpr int64_t r = Form::kTaps;
  const int64_t c = problem.c, matrix = apart(c, problem.k);
  points.resize(std::size_t(kPoints<Form> * matrix));
  float* const blocks = at_least(scratch().gradient, problem.filter_size());  // [k / kBlock][r][r][c][kBlock]
  block_filter(problem, kBlock, filter, blocks);
  for (int64_t first_k = 0; first_k < problem.k; first_k += kBlock)
    for (int64_t at = 0; at < c * kBlock; at += kLanes) {
      const float* from = blocks + first_k * r * r * c + at;
      float* to = points.data() + first_k * c + at;
      transform<r, kSide<Form>, Form::filter>(
          [=](int64_t y, int64_t x) { return load<Lanes>(from + (r * y + x) * c * kBlock); },
          [=](int64_t y, int64_t x, Lanes value) { store(to + (y * kSide<Form> + x) * matrix, value); });
    }
}

template <class Form>
void forward(const Problem& problem, int64_t n, const float* x, const float* filter, const float* bias, bool relu, float* y) {
  const int64_t c = problem.c, k = problem.k, pitch = problem.q() * k;
  Strips<Form> strips(problem, n);
  const Problem product{1, strips.most(), c, k, 1, 1};
  float* const products = at_least(scratch().products, kPoints<Form> * apart(strips.most(), k) + kTile * k);
  std::vector<int64_t> offsets;
  for (int64_t i = 0; i < kTile; ++i) offsets.push_back(i * c);
  strips.for_each(x, [&](const float* patches, int64_t count, auto offset) {
    for (int64_t point = 0; point < kPoints<Form>; ++point)
      for (int64_t first_k = 0; first_k < k; first_k += kBlock)
        for (int64_t tile = 0; tile < count; tile += kTile) {
          // The last block overlaps. A strip shorter than a block spills into the next matrix, which is overwritten later.
          const int64_t first = std::max<int64_t>(0, std::min(tile, count - kTile));
          forward_block(product, patches + point * apart(count, c) + first * c, offsets.data(), 0,
                        filter + point * apart(c, k) + first_k * c, nullptr, false,
                        products + point * apart(count, k) + first * k + first_k);
        }
    for (int64_t patch = 0; patch < count; ++patch)
      for (int64_t lane = 0; lane < k; lane += kLanes) {
        const float* from = products + patch * k + lane;
        float* to = y + offset(patch) + lane;
        const Lanes shift = bias ? load<Lanes>(bias + lane) : Lanes{};
        transform<kSide<Form>, Form::kOutputs, Form::outputs>(
            [=, step = apart(count, k)](int64_t i, int64_t j) { return load<Lanes>(from + (i * kSide<Form> + j) * step); },
            [=](int64_t i, int64_t j, Lanes value) {
              value += shift;
              store(to + i * pitch + j * k, relu ? (value <= 0.0f ? Lanes{} : value) : value);  // NaN propagates
            });
      }
  });
}

template <class Form>
void backward_filter(const Problem& problem, int64_t n, const float* x, const float* dy, float* dfilter, float* dbias) {
  constexpr int64_t r = Form::kTaps;
  const int64_t c = problem.c, k = problem.k, pitch = problem.q() * k;
  Strips<Form> strips(problem, n);
  float* const slopes = at_least(scratch().products, kPoints<Form> * apart(strips.most(), k));
  float* const sums = at_least(scratch().sums, kPoints<Form> * apart(c, k));  // [kPoints][k / kBlock][c][kBlock]
  std::fill_n(sums, kPoints<Form> * apart(c, k), 0.0f);
  strips.for_each(x, [&](const float* patches, int64_t count, auto offset) {
    for (int64_t patch = 0; patch < count; ++patch)
      for (int64_t lane = 0; lane < k; lane += kLanes) {
        const float* from = dy + offset(patch) + lane;
        float* to = slopes + patch * k + lane;
        transform<Form::kOutputs, kSide<Form>, Form::slopes>(
            [=](int64_t i, int64_t j) { return load<Lanes>(from + i * pitch + j * k); },
            [=, step = apart(count, k)](int64_t i, int64_t j, Lanes value) { store(to + (i * kSide<Form> + j) * step, value); });
      }
    const Problem product{1, count, c, k, 1, 1};
    for (int64_t point = 0; point < kPoints<Form>; ++point)
      for (int64_t first_k = 0; first_k < k; first_k += kBlock)
        for (int64_t tile = 0; tile < c; tile += kTile) {
          const int64_t first = std::min(tile, c - kTile);  // the last tile skips channels that are already summed
          gradient_block(product, 1, patches + point * apart(count, c) + first, 0, slopes + point * apart(count, k) + first_k, tile - first,
                         sums + point * apart(c, k) + first_k * c + first * kBlock);
        }
  });
  AlignedVector<float> bias_gradient(static_cast<std::size_t>(k));
  if (dbias) add_bias_gradient(n * problem.p() * problem.q(), k, dy, bias_gradient.data());
  float* const gradient = at_least(scratch().gradient, problem.filter_size());  // [k / kBlock][r][r][c][kBlock]
  for (int64_t first_k = 0; first_k < k; first_k += kBlock)
    for (int64_t at = 0; at < c * kBlock; at += kLanes) {
      const float* from = sums + first_k * c + at;
      float* to = gradient + first_k * r * r * c + at;
      transform<kSide<Form>, r, Form::gradient>(
          [=, step = apart(c, k)](int64_t i, int64_t j) { return load<Lanes>(from + (i * kSide<Form> + j) * step); },
          [=](int64_t i, int64_t j, Lanes value) { store(to + (r * i + j) * c * kBlock, value); });
    }
  store_sums(problem, kBlock, gradient, bias_gradient.data(), dfilter, dbias);
}

template <class Form>
constexpr HostKernel kernel(const char* name, double error) {
  constexpr double kDirect = Form::kOutputs * Form::kTaps;  // products along one side of a patch
  return {name, takes<Form>, lay_out_filter<Form>, forward<Form>, backward_filter<Form>, true, error, kDirect * kDirect / kPoints<Form>};
}

}  // namespace

const HostKernel winograd_2x2 = kernel<TwoByThree>("winograd_2x2", 4);
const HostKernel winograd_4x4 = kernel<FourByThree>("winograd_4x4", 64);
const HostKernel winograd_4x4_5x5 = kernel<FourByFive>("winograd_4x4_5x5", 256);

}  // namespace skewbench::conv2d
