// Helpers for the hand-written host convolutions: zero-padded images, filters blocked by output channel,
// and the bias gradient.
#pragma once

#include <algorithm>
#include <cstdint>

#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/conv2d/conv2d.h"

namespace skewbench::conv2d {

/// An image with explicit zero padding: [h + 2 pad][w + 2 pad][c].
class PaddedImage {
 public:
  explicit PaddedImage(const Problem& problem)
      : problem_(problem), pitch_((problem.w + 2 * problem.pad) * problem.c),
        values_(std::size_t((problem.h + 2 * problem.pad) * pitch_)) {}
  void fill(const float* x) {  // the padding is zero from the start and never written
    const int64_t row_size = problem_.w * problem_.c;
    for (int64_t row = 0; row < problem_.h; ++row)
      std::copy_n(x + row * row_size, row_size,
                  values_.data() + (row + problem_.pad) * pitch_ + problem_.pad * problem_.c);
  }
  int64_t pitch() const { return pitch_; }
  const float* data() const { return values_.data(); }

 private:
  Problem problem_;
  int64_t pitch_;
  AlignedVector<float> values_;
};

/// At stride 1, dx is the convolution of dy with the filter rotated by 180 degrees. Returns that problem.
inline Problem rotated_problem(const Problem& problem) {
  return {problem.p(), problem.q(), problem.k, problem.c, problem.r, problem.s, 1, problem.r - 1 - problem.pad};
}

inline constexpr int kLanes = lanes::kWidth;
using Lanes = lanes::Float<kLanes>;
inline constexpr int kBlock = 2 * kLanes;  // output channels
// Outputs or taps; 6 needs 12 + 2 + 1 of 16 registers (sums, filter, input).
inline constexpr int kTile = lanes::kHasAvx512 ? 8 : 6;

/// Computes kTile outputs x kBlock channels. `offsets` locates each output's first input in x.
/// `filter` is [r][s*c][kBlock]. `bias` and `y` point to the block's first channel.
inline void forward_block(const Problem& problem, const float* x, const int64_t* offsets, int64_t pitch,
                          const float* filter, const float* bias, bool relu, float* y) {
  const int64_t taps = problem.s * problem.c;
  constexpr int kSums = 2 * kTile;  // sum[2 * i + v]: output i, register v
  const float* from[kTile];
  Lanes sum[kSums];
  lanes::unrolled<kTile>([&](auto i) { from[i] = x + offsets[i]; });
  lanes::unrolled<kSums>([&](auto at) { sum[at] = bias ? lanes::load<Lanes>(bias + at % 2 * kLanes) : Lanes{}; });
  for (int64_t r = 0; r < problem.r; ++r) {
    for (int64_t tap = 0; tap < taps; ++tap, filter += kBlock) {
      const Lanes first = lanes::load<Lanes>(filter), second = lanes::load<Lanes>(filter + kLanes);
      lanes::unrolled<kTile>([&](auto i) {
        const Lanes value = lanes::broadcast<Lanes>(from[i][tap]);
        sum[2 * i] = lanes::fma(value, first, sum[2 * i]);
        sum[2 * i + 1] = lanes::fma(value, second, sum[2 * i + 1]);
      });
    }
    lanes::unrolled<kTile>([&](auto i) { from[i] += pitch; });
  }
  lanes::unrolled<kSums>([&](auto at) {
    const Lanes value = relu ? (sum[at] <= 0.0f ? Lanes{} : sum[at]) : sum[at];  // NaN propagates
    lanes::store(y + at / 2 * problem.k + at % 2 * kLanes, value);
  });
}

/// Accumulates dy times the kTile inputs at x, over `rows` output rows, into gradient [kTile][kBlock].
/// Skips taps below `begin`.
inline void gradient_block(const Problem& problem, int64_t rows, const float* x, int64_t pitch, const float* dy,
                           int64_t begin, float* gradient) {
  const int64_t q_extent = problem.q(), step = problem.c * problem.stride, k = problem.k;
  constexpr int kSums = 2 * kTile;  // sum[2 * tap + v]
  Lanes sum[kSums] = {};
  for (int64_t p = 0; p < rows; ++p, x += pitch * problem.stride) {
    const float* input = x;
    for (int64_t q = 0; q < q_extent; ++q, input += step, dy += k) {
      const Lanes first = lanes::load<Lanes>(dy), second = lanes::load<Lanes>(dy + kLanes);
      lanes::unrolled<kTile>([&](auto tap) {
        const Lanes value = lanes::broadcast<Lanes>(input[tap]);
        sum[2 * tap] = lanes::fma(value, first, sum[2 * tap]);
        sum[2 * tap + 1] = lanes::fma(value, second, sum[2 * tap + 1]);
      });
    }
  }
  lanes::unrolled<kSums>([&](auto at) {
    if (at / 2 >= begin) lanes::store(gradient + at * kLanes, lanes::load<Lanes>(gradient + at * kLanes) + sum[at]);
  });
}

/// to[column * to_pitch + row] = from[row * from_pitch + column]
inline void transpose(int64_t rows, int64_t columns, const float* from, int64_t from_pitch, float* to,
                      int64_t to_pitch) {
#ifdef __AVX2__
  if (rows >= 8 && columns >= 4) {
    for (int64_t i = 0; i < rows; i += 8)
      for (int64_t j = 0; j < columns; j += 4) {
        const int64_t row = std::min(i, rows - 8), column = std::min(j, columns - 4);  // the last block overlaps
        const float* const block = from + row * from_pitch + column;
        __m256 in[4];
        lanes::unrolled<4>(
            [&](auto r) { in[r] = _mm256_loadu2_m128(block + (r + 4) * from_pitch, block + r * from_pitch); });
        const __m256 a = _mm256_unpacklo_ps(in[0], in[1]), b = _mm256_unpacklo_ps(in[2], in[3]);
        const __m256 c = _mm256_unpackhi_ps(in[0], in[1]), d = _mm256_unpackhi_ps(in[2], in[3]);
        float* const out = to + column * to_pitch + row;
        lanes::store(out, _mm256_shuffle_ps(a, b, 0x44));
        lanes::store(out + to_pitch, _mm256_shuffle_ps(a, b, 0xEE));
        lanes::store(out + 2 * to_pitch, _mm256_shuffle_ps(c, d, 0x44));
        lanes::store(out + 3 * to_pitch, _mm256_shuffle_ps(c, d, 0xEE));
      }
    return;
  }
#endif
  for (int64_t row = 0; row < rows; ++row)
    for (int64_t column = 0; column < columns; ++column) to[column * to_pitch + row] = from[row * from_pitch + column];
}

/// filter [k][r*s*c] -> blocks [k / block][r*s*c][block]
inline void block_filter(const Problem& problem, int64_t block, const float* filter, float* blocks) {
  const int64_t taps = problem.r * problem.s * problem.c;
  for (int64_t first = 0; first < problem.k; first += block)
    transpose(block, taps, filter + first * taps, taps, blocks + first * taps, block);
}

/// Writes dfilter [k,r,s,c] and dbias [k] (may be null) from the blocked sums.
inline void store_sums(const Problem& problem, int64_t block, const float* gradient, const float* bias_gradient,
                       float* dfilter, float* dbias) {
  const int64_t taps = problem.r * problem.s * problem.c;
  for (int64_t first = 0; first < problem.k; first += block)
    transpose(taps, block, gradient + first * taps, block, dfilter + first * taps, taps);
  if (dbias)
    for (int64_t k = 0; k < problem.k; ++k) dbias[k] = bias_gradient[k];
}

/// Accumulates dy of `count` outputs into gradient [k]. k must be a multiple of 16.
inline void add_bias_gradient(int64_t count, int64_t k, const float* dy, float* gradient) {
  using Float = lanes::Float<lanes::kWidth>;
  for (int64_t first = 0; first < k; first += lanes::kWidth) {
    Float sum[4] = {};  // four chains hide the latency of the addition
    int64_t i = 0;
    for (; i + 4 <= count; i += 4)
      for (int chain = 0; chain < 4; ++chain) sum[chain] += lanes::load<Float>(dy + (i + chain) * k + first);
    for (; i < count; ++i) sum[0] += lanes::load<Float>(dy + i * k + first);
    lanes::store(gradient + first, lanes::load<Float>(gradient + first) + ((sum[0] + sum[1]) + (sum[2] + sum[3])));
  }
}

}  // namespace skewbench::conv2d
