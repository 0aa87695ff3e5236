// The transforms and buffers of Winograd's convolutions.
// conv2d_winograd.cc explains the algorithm and its matrices A, B and G.
#pragma once

#include "kernels/conv2d/conv2d_blocks.h"

namespace skewbench::conv2d::winograd {

using lanes::load;
using lanes::store;
using lanes::unrolled;

SKEWBENCH_INLINE Lanes fma(float factor, Lanes x, Lanes addend) {
  return lanes::fma(lanes::broadcast<Lanes>(factor), x, addend);
}

// One-dimensional transforms, named by outputs and taps.
// inputs() is B', outputs() is A', output_gradient() is A, filter() is G, and gradient() is G'.
// kError is HostKernel::error.
struct TwoByThree {  // points 0, 1, -1, so all factors are powers of two
  static constexpr int64_t kOutputs = 2, kTaps = 3, kPatches = 48, kMinSide = 2;
  static constexpr double kError = 4;
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    t[0] = x[0] - x[2];
    t[1] = x[1] + x[2];
    t[2] = x[2] - x[1];
    t[3] = x[1] - x[3];
  }
  SKEWBENCH_INLINE static void outputs(const Lanes* t, Lanes* y) {
    y[0] = (t[0] + t[1]) + t[2];
    y[1] = (t[1] - t[2]) - t[3];
  }
  SKEWBENCH_INLINE static void output_gradient(const Lanes* dy, Lanes* t) {
    t[0] = dy[0];
    t[1] = dy[0] + dy[1];
    t[2] = dy[0] - dy[1];
    t[3] = -dy[1];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes ends = 0.5f * (g[0] + g[2]), middle = 0.5f * g[1];
    t[0] = g[0];
    t[1] = ends + middle;
    t[2] = ends - middle;
    t[3] = g[2];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes both = 0.5f * (t[1] + t[2]);
    g[0] = t[0] + both;
    g[1] = 0.5f * (t[1] - t[2]);
    g[2] = both + t[3];
  }
};

struct FourByThree {  // points 0, p, -p, q, -q, chosen to minimise the error
  static constexpr int64_t kOutputs = 4, kTaps = 3, kPatches = 24, kMinSide = 4;
  static constexpr double kError = 64;
  static constexpr float p = 0.75f, q = 1.5f, pp = p * p, qq = q * q;
  static constexpr float scale_0 = 1 / (pp * qq), scale_p = 1 / (2 * pp * (pp - qq)),
                         scale_q = 1 / (2 * qq * (qq - pp));
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    const Lanes even_p = x[4] - qq * x[2], odd_p = x[3] - qq * x[1], even_q = x[4] - pp * x[2],
                odd_q = x[3] - pp * x[1];
    t[0] = pp * qq * x[0] + (x[4] - (pp + qq) * x[2]);
    t[1] = even_p + p * odd_p;
    t[2] = even_p - p * odd_p;
    t[3] = even_q + q * odd_q;
    t[4] = even_q - q * odd_q;
    t[5] = pp * qq * x[1] + (x[5] - (pp + qq) * x[3]);
  }
  SKEWBENCH_INLINE static void outputs(const Lanes* t, Lanes* y) {
    const Lanes even_p = t[1] + t[2], odd_p = t[1] - t[2], even_q = t[3] + t[4], odd_q = t[3] - t[4];
    y[0] = t[0] + (even_p + even_q);
    y[1] = p * odd_p + q * odd_q;
    y[2] = pp * even_p + qq * even_q;
    y[3] = t[5] + (p * pp * odd_p + q * qq * odd_q);
  }
  SKEWBENCH_INLINE static void output_gradient(const Lanes* dy, Lanes* t) {
    const Lanes even_p = dy[0] + pp * dy[2], odd_p = dy[1] + pp * dy[3], even_q = dy[0] + qq * dy[2],
                odd_q = dy[1] + qq * dy[3];
    t[0] = dy[0];
    t[1] = even_p + p * odd_p;
    t[2] = even_p - p * odd_p;
    t[3] = even_q + q * odd_q;
    t[4] = even_q - q * odd_q;
    t[5] = dy[3];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes even_p = scale_p * (g[0] + pp * g[2]), odd_p = scale_p * p * g[1],
                even_q = scale_q * (g[0] + qq * g[2]), odd_q = scale_q * q * g[1];
    t[0] = scale_0 * g[0];
    t[1] = even_p + odd_p;
    t[2] = even_p - odd_p;
    t[3] = even_q + odd_q;
    t[4] = even_q - odd_q;
    t[5] = g[2];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes even_p = scale_p * (t[1] + t[2]), odd_p = scale_p * (t[1] - t[2]), even_q = scale_q * (t[3] + t[4]),
                odd_q = scale_q * (t[3] - t[4]);
    g[0] = scale_0 * t[0] + (even_p + even_q);
    g[1] = p * odd_p + q * odd_q;
    g[2] = t[5] + (pp * even_p + qq * even_q);
  }
};

struct FourByFive {  // points 0, 1, -1, 2, -2, 1/2, -1/2
  static constexpr int64_t kOutputs = 4, kTaps = 5, kPatches = 24, kMinSide = 8;
  static constexpr double kError = 256;
  static constexpr float scale_1 = -2.0f / 9, scale_2 = 1.0f / 90, scale_half = 32.0f / 45;
  SKEWBENCH_INLINE static void inputs(const Lanes* x, Lanes* t) {
    const Lanes even_1 = fma(-4.25f, x[4], x[6] + x[2]), odd_1 = fma(-4.25f, x[3], x[5] + x[1]);
    const Lanes even_2 = fma(0.25f, x[2], fma(-1.25f, x[4], x[6])), odd_2 = fma(0.25f, x[1], fma(-1.25f, x[3], x[5]));
    const Lanes even_half = fma(4, x[2], fma(-5, x[4], x[6])), odd_half = fma(4, x[1], fma(-5, x[3], x[5]));
    t[0] = fma(5.25f, x[4] - x[2], x[0] - x[6]);
    t[1] = even_1 + odd_1;
    t[2] = even_1 - odd_1;
    t[3] = fma(2, odd_2, even_2);
    t[4] = fma(-2, odd_2, even_2);
    t[5] = fma(0.5f, odd_half, even_half);
    t[6] = fma(-0.5f, odd_half, even_half);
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
  SKEWBENCH_INLINE static void output_gradient(const Lanes* dy, Lanes* t) {
    const Lanes even_1 = dy[0] + dy[2], even_2 = fma(4, dy[2], dy[0]), even_half = fma(0.25f, dy[2], dy[0]);
    const Lanes odd_1 = dy[1] + dy[3], odd_2 = fma(4, dy[3], dy[1]), odd_half = fma(0.25f, dy[3], dy[1]);
    t[0] = dy[0];
    t[1] = even_1 + odd_1;
    t[2] = even_1 - odd_1;
    t[3] = fma(2, odd_2, even_2);
    t[4] = fma(-2, odd_2, even_2);
    t[5] = fma(0.5f, odd_half, even_half);
    t[6] = fma(-0.5f, odd_half, even_half);
    t[7] = dy[3];
  }
  SKEWBENCH_INLINE static void filter(const Lanes* g, Lanes* t) {
    const Lanes even_1 = (g[0] + g[2]) + g[4], odd_1 = g[1] + g[3];
    const Lanes even_2 = fma(16, g[4], fma(4, g[2], g[0])), odd_2 = fma(4, g[3], g[1]);
    const Lanes even_half = fma(0.0625f, g[4], fma(0.25f, g[2], g[0])), odd_half = fma(0.25f, g[3], g[1]);
    t[0] = g[0];
    t[1] = scale_1 * (even_1 + odd_1);
    t[2] = scale_1 * (even_1 - odd_1);
    t[3] = scale_2 * fma(2, odd_2, even_2);
    t[4] = scale_2 * fma(-2, odd_2, even_2);
    t[5] = scale_half * fma(0.5f, odd_half, even_half);
    t[6] = scale_half * fma(-0.5f, odd_half, even_half);
    t[7] = g[4];
  }
  SKEWBENCH_INLINE static void gradient(const Lanes* t, Lanes* g) {
    const Lanes even_1 = scale_1 * (t[1] + t[2]), even_2 = scale_2 * (t[3] + t[4]),
                even_half = scale_half * (t[5] + t[6]);
    const Lanes odd_1 = scale_1 * (t[1] - t[2]), odd_2 = scale_2 * (t[3] - t[4]), odd_half = scale_half * (t[5] - t[6]);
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
/// The direct algorithm's products divided by the form's.
template <class Form>
constexpr double kFlopReduction = double{Form::kOutputs * Form::kTaps * Form::kOutputs * Form::kTaps} / kPoints<Form>;

/// Whether the filter has the form's taps, and whole patches cover the images.
template <class Form>
bool fits(const Problem& problem) {
  if (problem.r != Form::kTaps || problem.s != Form::kTaps || problem.stride != 1) return false;
  for (const int64_t side :
       {problem.p(), problem.q(), problem.h, problem.w})  // h and w are the outputs of the input gradient
    if (side % Form::kOutputs != 0 || side < Form::kMinSide) return false;
  return true;
}

template <class Form>
int64_t count_patches(const Problem& problem, int64_t n) {
  return n * (problem.p() / Form::kOutputs) * (problem.q() / Form::kOutputs);
}

/// Transforms the rows, then the columns of a square.
/// Reads get(i, j) for i, j < kFrom and calls put(i, j, vector) for i, j < kTo.
template <int kFrom, int kTo, void (*kAlong)(const Lanes*, Lanes*), class Get, class Put>
SKEWBENCH_INLINE void transform(Get get, Put put) {
  Lanes intermediate[kTo * kFrom];
  unrolled<kFrom>([&](auto j) {
    Lanes column[kFrom], transformed[kTo];
    unrolled<kFrom>([&](auto i) { column[i] = get(i, j); });
    kAlong(column, transformed);
    unrolled<kTo>([&](auto i) { intermediate[i * kFrom + j] = transformed[i]; });
  });
  unrolled<kTo>([&](auto i) {
    Lanes transformed[kTo];
    kAlong(intermediate + i * kFrom, transformed);
    unrolled<kTo>([&](auto j) { put(i, j, transformed[j]); });
  });
}

inline constexpr int64_t kLine = kAlignment / sizeof(float);  ///< floats in a cache line

/// Distance between matrices in floats. The extra cache line keeps a patch's points from mapping to the same cache set.
constexpr int64_t matrix_stride(int64_t rows, int64_t columns) { return rows * columns + kLine; }

/// Per-thread buffers, reused across calls. Page faults on a fresh allocation would cost more than a small convolution.
struct Scratch {
  AlignedVector<float> patches, products, sums, gradient;
};
inline Scratch& scratch() {
  thread_local Scratch buffers;
  return buffers;
}
inline float* ensure_size(AlignedVector<float>& values, int64_t size) {
  if (std::ssize(values) < size) values.resize(std::size_t(size));
  return values.data();
}

/// For each block of channels and each point, a matrix [rows][kChannels]. Padding rows fill its last tile of kRows.
template <class Form, int64_t kChannels, int kRows>
class BlockedMatrices {
 public:
  BlockedMatrices(AlignedVector<float>& buffer, int64_t blocks, int64_t rows)
      : step_(matrix_stride(ceil_div(rows, int64_t{kRows}) * kRows, kChannels)),
        values_(ensure_size(buffer, blocks * kPoints<Form> * step_)) {}
  int64_t step() const { return step_; }  ///< floats from a matrix to the next
  int64_t block_step() const { return kPoints<Form> * step_; }
  float* matrix(int64_t block, int64_t point) const { return values_ + (block * kPoints<Form> + point) * step_; }

  /// The arguments of transform() that read and write the points of one row, at a register of channels.
  auto reader(int64_t row, int64_t channel) const {
    return [from = at(row, channel), step = step_](int64_t i, int64_t j) {
      return load<Lanes>(from + (i * kSide<Form> + j) * step);
    };
  }
  auto writer(int64_t row, int64_t channel) const {
    return [to = at(row, channel), step = step_](int64_t i, int64_t j, Lanes value) {
      store(to + (i * kSide<Form> + j) * step, value);
    };
  }

 private:
  float* at(int64_t row, int64_t channel) const {
    return matrix(channel / kChannels, 0) + row * kChannels + channel % kChannels;
  }
  int64_t step_;
  float* values_;
};

}  // namespace skewbench::conv2d::winograd
