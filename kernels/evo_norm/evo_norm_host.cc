// EvoNorm on the CPU. Processes blocks of 16 channels over all pixels of a sample, with four pixels in flight.
// Each lane is one channel, so sums over pixels need no shuffles. Channels are combined into groups in double,
// once per pass. Leftover channels run through the same code one at a time.
// Backward computes the sigmoid once: its first pass leaves dy s'(x) in dx.
#include <algorithm>
#include <vector>

#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/evo_norm/evo_norm.h"

namespace skewbench::evo_norm {
namespace {

using lanes::broadcast;
using lanes::load;
using lanes::store;
template <int N>
using Float = lanes::Float<N>;

// e^x with x clamped to [-87, 88]. NaN propagates. Uses range reduction with a two-part ln 2, and a polynomial of
// degree 5 on |r| <= ln(2) / 2 with a relative error below 1e-7.
template <int N>
SKEWBENCH_INLINE Float<N> exponential(Float<N> x) {
  const auto all = [](float value) __attribute__((always_inline)) { return broadcast<Float<N>>(value); };
  x = lanes::lanewise_max(all(-87), lanes::lanewise_min(all(88), x));
  // Adding 1.5 * 2^23 leaves the rounded integer in the low bits, and 127 is the exponent's bias.
  constexpr float kMagic = 12582912 + 127;
  const Float<N> shifted = lanes::fma(x, all(1.44269504f), all(kMagic)), power_of_two = shifted - all(kMagic);
  Float<N> r = lanes::fma(power_of_two, all(-0.693359375f), x);
  r = lanes::fma(power_of_two, all(2.12194440e-4f), r);
  Float<N> sum = lanes::fma(all(0.00829028897f), r, all(0.0418981202f));
  sum = lanes::fma(sum, r, all(0.166676372f));
  sum = lanes::fma(sum, r, all(0.499991477f));
  sum = lanes::fma(sum, r, all(0.999999702f));
  sum = lanes::fma(sum, r, all(1.0f));
  return sum * reinterpret_cast<Float<N>>(reinterpret_cast<lanes::Int<N>>(shifted) << 23);
}

template <int N>
SKEWBENCH_INLINE Float<N> sigmoid(Float<N> x) {
  return broadcast<Float<N>>(1.0f) / (broadcast<Float<N>>(1.0f) + exponential<N>(-x));
}

// Sums kTerms terms of N channels over the pixels. term(pixel, sums) adds to sums[0 .. kTerms).
template <int kTerms, int N, class Term>
SKEWBENCH_INLINE void sum_pixels(int64_t pixels, const Term& term, Float<N>* total) {
  Float<N> sums[4][kTerms] = {};
  int64_t p = 0;
  for (; p + 4 <= pixels; p += 4)
#pragma GCC unroll 4
    for (int64_t row = 0; row < 4; ++row) term(p + row, sums[row]);
  for (; p < pixels; ++p) term(p, sums[0]);
  for (int t = 0; t < kTerms; ++t) total[t] = (sums[0][t] + sums[1][t]) + (sums[2][t] + sums[3][t]);
}

// Intermediate results between a sample's passes: per channel, and per group in double.
struct Scratch {
  explicit Scratch(const Problem& problem)
      : sums(static_cast<std::size_t>(2 * problem.c)), centre(static_cast<std::size_t>(problem.c)),
        scale(centre.size()), slope(centre.size()), groups(static_cast<std::size_t>(2 * problem.groups)) {
    for (int64_t g = 0; g < problem.groups; ++g)
      group_by_channel.insert(group_by_channel.end(), problem.c / problem.groups, g);
  }
  int64_t group_of(int64_t c) const { return group_by_channel[static_cast<std::size_t>(c)]; }

  // Clears the group sums, then calls value(channel, the two sums of its group) for every channel.
  template <class Value>
  void reduce_to_groups(const Problem& problem, Value value) {
    std::fill(groups.begin(), groups.end(), 0.0);
    for (int64_t c = 0; c < problem.c; ++c) value(c, &groups[static_cast<std::size_t>(2 * group_of(c))]);
  }
  float* channel_pointer(AlignedVector<float>& per_channel, int64_t c) { return per_channel.data() + c; }
  double group(int64_t g, int term) const { return groups[static_cast<std::size_t>(2 * g + term)]; }

  AlignedVector<float> sums, centre, scale, slope;  // `sums` is stored term by term
  std::vector<double> groups;
  std::vector<int64_t> group_by_channel;  // divisions would take as long as the passes over a small image
};

// Sums kTerms terms per channel over a sample's pixels into scratch.sums.
// In term(width, at, sums, first), `at` is the offset of the pixel's channel `first`.
template <int kTerms, class Term>
void sum_channels(const Problem& problem, Scratch& scratch, const Term& term) {
  const int64_t c = problem.c;
  lanes::for_each_block(c, [&](int64_t first, auto width) {
    Float<width> total[kTerms];
    sum_pixels<kTerms, width>(
        problem.pixels,
        [&](int64_t p, auto* sums) __attribute__((always_inline)) { term(width, p * c + first, sums, first); }, total);
    for (int t = 0; t < kTerms; ++t) store(scratch.sums.data() + t * c + first, total[t]);
  });
}

// Two passes. The second centres on the mean rounded to float and corrects for that rounding.
void statistics(const Problem& problem, Scratch& scratch, const float* x, float* mean, float* rstd) {
  const auto size = static_cast<double>(problem.group_size());
  const auto add_sums = [&](int64_t c, double* group) {
    group[0] += scratch.sums[static_cast<std::size_t>(c)];
    group[1] += scratch.sums[static_cast<std::size_t>(problem.c + c)];
  };
  std::fill(scratch.sums.begin(), scratch.sums.end(), 0.0f);
  sum_channels<1>(problem, scratch, [x](auto width, int64_t at, auto* sums, int64_t) __attribute__((always_inline)) {
    sums[0] += load<Float<width>>(x + at);
  });
  scratch.reduce_to_groups(problem, add_sums);
  for (int64_t g = 0; g < problem.groups; ++g) mean[g] = static_cast<float>(scratch.group(g, 0) / size);
  for (int64_t c = 0; c < problem.c; ++c) *scratch.channel_pointer(scratch.centre, c) = mean[scratch.group_of(c)];

  sum_channels<2>(problem, scratch,
                  [&, x](auto width, int64_t at, auto* sums, int64_t first) __attribute__((always_inline)) {
                    const auto centred = load<Float<width>>(x + at) - load<Float<width>>(scratch.centre.data() + first);
                    sums[0] += centred;
                    sums[1] += centred * centred;
                  });
  scratch.reduce_to_groups(problem, add_sums);
  for (int64_t g = 0; g < problem.groups; ++g) {
    const double offset = scratch.group(g, 0) / size,
                 variance = (scratch.group(g, 1) - offset * offset * size) / (size - 1);
    mean[g] = static_cast<float>(mean[g] + offset);
    // Rounding can make a zero variance negative. Clamp it, but preserve NaN.
    rstd[g] = static_cast<float>(1 / std::sqrt((variance < 0 ? 0 : variance) + problem.eps));
  }
}

// Calls body(at) with the offset of channel `first` in every pixel of a sample.
template <class Body>
SKEWBENCH_INLINE void for_pixels(const Problem& problem, int64_t first, Body body) {
  const int64_t c = problem.c, end = problem.pixels * c;
#pragma GCC unroll 2
  for (int64_t at = first; at < end; at += c) body(at);
}

}  // namespace

void run_host(const Forward& a) {
  const Problem& problem = a.problem;
  const float* x = a.x;
  const float* beta = a.beta;
  float* y = a.y;
  float* mean = a.mean;
  float* rstd = a.rstd;
  check(problem);
  Scratch scratch(problem);
  for (int64_t i = 0; i < a.n; ++i, x += problem.pixels * problem.c, y += problem.pixels * problem.c,
               mean += problem.groups, rstd += problem.groups) {
    statistics(problem, scratch, x, mean, rstd);
    for (int64_t c = 0; c < problem.c; ++c)
      *scratch.channel_pointer(scratch.scale, c) = a.gamma[c] * rstd[scratch.group_of(c)];
    lanes::for_each_block(problem.c, [&](int64_t first, auto width) {
      using Block = Float<width>;
      const Block scale = load<Block>(scratch.scale.data() + first), shift = load<Block>(beta + first);
      for_pixels(problem, first, [=](int64_t at) {
        const Block value = load<Block>(x + at);
        store(y + at, lanes::fma(value * sigmoid<sizeof(Block) / sizeof(float)>(value), scale, shift));
      });
    });
  }
}

void run_host(const Backward& a) {
  const Problem& problem = a.problem;
  const float* x = a.x;
  const float* dy = a.dy;
  const float* mean = a.mean;
  const float* rstd = a.rstd;
  float* dx = a.dx;
  check(problem);
  Scratch scratch(problem);
  const int64_t sample = problem.pixels * problem.c;
  const auto size = static_cast<double>(problem.group_size());
  if (a.dgamma) {
    std::fill_n(a.dgamma, problem.c, 0.0f);
    std::fill_n(a.dbeta, problem.c, 0.0f);
  }
  for (int64_t i = 0; i < a.n;
       ++i, x += sample, dy += sample, dx += sample, mean += problem.groups, rstd += problem.groups) {
    // Sum dy and dy * s over the pixels.
    sum_channels<2>(problem, scratch,
                    [x, dy, dx](auto width, int64_t at, auto* sums, int64_t) __attribute__((always_inline)) {
                      const auto value = load<Float<width>>(x + at), gradient = load<Float<width>>(dy + at);
                      const auto sigma = sigmoid<width>(value), s = value * sigma;
                      sums[0] += gradient;
                      sums[1] = lanes::fma(gradient, s, sums[1]);
                      store(dx + at, gradient * lanes::fma(s, 1.0f - sigma, sigma));
                    });
    scratch.reduce_to_groups(problem, [&](int64_t c, double* group) {
      const float dbeta_c = scratch.sums[static_cast<std::size_t>(c)],
                  sum = scratch.sums[static_cast<std::size_t>(problem.c + c)];
      group[0] += static_cast<double>(a.gamma[c]) * sum;
      if (!a.dgamma) return;
      a.dgamma[c] += sum * rstd[scratch.group_of(c)];
      a.dbeta[c] += dbeta_c;
    });
    for (int64_t c = 0; c < problem.c; ++c) {
      const double r = rstd[scratch.group_of(c)];
      *scratch.channel_pointer(scratch.centre, c) = mean[scratch.group_of(c)];
      *scratch.channel_pointer(scratch.scale, c) = static_cast<float>(a.gamma[c] * r);
      *scratch.channel_pointer(scratch.slope, c) =
          static_cast<float>(r * r * r / (size - 1) * scratch.group(scratch.group_of(c), 0));
    }
    lanes::for_each_block(problem.c, [&](int64_t first, auto width) {
      using Block = Float<width>;
      const Block centre = load<Block>(scratch.centre.data() + first),
                  scale = load<Block>(scratch.scale.data() + first), slope = load<Block>(scratch.slope.data() + first);
      for_pixels(problem, first, [=](int64_t at) {
        store(dx + at, lanes::fma(load<Block>(dx + at), scale, (centre - load<Block>(x + at)) * slope));
      });
    });
  }
}

}  // namespace skewbench::evo_norm
