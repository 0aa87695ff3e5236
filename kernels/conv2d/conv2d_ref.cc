// Reference convolution with double accumulators. All other versions are tested against it.
#include "base/error.h"
#include "kernels/conv2d/conv2d.h"

#include <algorithm>
#include <vector>

namespace skewbench::conv2d {

double Problem::flops_forward(int64_t n) const {
  return 2.0 * double(n) * double(p()) * double(q()) * double(filter_size());
}

double Problem::min_flops_forward(int64_t n) const {
  // Counts the in-bounds (output, tap) pairs on one axis.
  const auto on_image = [this](int64_t outputs, int64_t taps, int64_t extent) {
    int64_t pairs = 0;
    for (int64_t i = 0; i < outputs; ++i) {
      const int64_t first = i * stride - pad;
      pairs += std::min(first + taps, extent) - std::max<int64_t>(first, 0);
    }
    return double(pairs);
  };
  return 2.0 * double(n) * on_image(p(), r, h) * on_image(q(), s, w) * double(c) * double(k);
}

void Problem::validate() const {
  REQUIRE(h > 0 && w > 0 && c > 0 && k > 0 && r > 0 && s > 0 && stride > 0,
          "convolution: extents must be positive, got h={} w={} c={} k={} r={} s={} stride={}", h, w, c, k, r, s,
          stride);
  REQUIRE(pad >= 0 && pad < std::min(r, s),
          "convolution: pad={} must be at least 0 and below the filter's r={} and s={}", pad, r, s);
  constexpr int64_t kLimit = int64_t{1} << 31;
  for (int64_t extent : {h, w, c, k, stride})
    REQUIRE(extent < kLimit, "convolution: extent {} is not below 2^31", extent);
  REQUIRE(r <= h + 2 * pad && s <= w + 2 * pad,
          "convolution: a {}x{} filter does not fit into a {}x{} image with pad={}", r, s, h, w, pad);
  REQUIRE(double(h) * double(w) * double(c) < kLimit && double(p()) * double(q()) * double(k) < kLimit &&
              double(k) * double(r) * double(s) * double(c) < kLimit,
          "convolution: an image or the filter has 2^31 elements or more (h={} w={} c={} k={} r={} s={})", h, w, c, k,
          r, s);
}

namespace {

/// Calls tap(output index, filter index, input index) for every product whose input is inside the image,
/// in ascending order of n, p, q, k, r, s, c.
template <class Tap>
void for_each_tap(const Problem& problem, int64_t n_extent, Tap tap) {
  const auto [h, w, c, k, r, s, stride, pad] = problem;
  int64_t y_index = 0;
  for (int64_t n = 0; n < n_extent; ++n)
    for (int64_t p = 0; p < problem.p(); ++p)
      for (int64_t q = 0; q < problem.q(); ++q)
        for (int64_t ik = 0; ik < k; ++ik, ++y_index)
          for (int64_t ir = 0; ir < r; ++ir)
            for (int64_t is = 0; is < s; ++is) {
              const int64_t row = p * stride - pad + ir, column = q * stride - pad + is;
              if (row < 0 || row >= h || column < 0 || column >= w) continue;
              for (int64_t ic = 0; ic < c; ++ic)
                tap(y_index, ((ik * r + ir) * s + is) * c + ic, ((n * h + row) * w + column) * c + ic);
            }
}

std::size_t count(int64_t size) { return static_cast<std::size_t>(size); }

void check(const Problem& problem, int64_t n) {
  problem.validate();
  REQUIRE(n > 0, "convolution: batch size {} must be positive", n);
}

}  // namespace

template <class T>
void run_ref(const BasicForward<T>& a) {
  check(a.problem, a.n);
  std::vector<double> sum(count(a.problem.y_size(a.n)), 0.0);
  if (a.bias)
    for (std::size_t i = 0; i < sum.size(); ++i) sum[i] = a.bias[i % count(a.problem.k)];
  for_each_tap(a.problem, a.n,
               [&](int64_t iy, int64_t jf, int64_t jx) { sum[count(iy)] += double(a.x[jx]) * double(a.filter[jf]); });
  std::transform(sum.begin(), sum.end(), a.y, [&](double value) { return a.relu && T(value) < 0 ? T(0) : T(value); });
}

template <class T>
void run_ref(const BasicBackwardInput<T>& a) {
  check(a.problem, a.n);
  std::vector<double> sum(count(a.problem.x_size(a.n)), 0.0);
  for_each_tap(a.problem, a.n,
               [&](int64_t iy, int64_t jf, int64_t jx) { sum[count(jx)] += double(a.dy[iy]) * double(a.filter[jf]); });
  for (std::size_t i = 0; i < sum.size(); ++i) a.dx[i] = a.accumulate ? a.dx[i] + T(sum[i]) : T(sum[i]);
}

template <class T>
void run_ref(const BasicBackwardFilter<T>& a) {
  check(a.problem, a.n);
  std::vector<double> sum(count(a.problem.filter_size()), 0.0), bias_sum(count(a.problem.k), 0.0);
  for_each_tap(a.problem, a.n,
               [&](int64_t iy, int64_t jf, int64_t jx) { sum[count(jf)] += double(a.dy[iy]) * double(a.x[jx]); });
  for (int64_t i = 0; i < a.problem.y_size(a.n); ++i) bias_sum[count(i % a.problem.k)] += double(a.dy[i]);
  for (std::size_t i = 0; i < sum.size(); ++i) a.dfilter[i] = T(sum[i]);
  if (a.dbias)
    for (std::size_t i = 0; i < bias_sum.size(); ++i) a.dbias[i] = T(bias_sum[i]);
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackwardInput);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackwardFilter);

}  // namespace skewbench::conv2d
