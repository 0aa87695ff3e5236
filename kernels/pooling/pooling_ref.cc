// Pooling in plain loops with double accumulators.
#include "base/error.h"
#include "kernels/pooling/pooling.h"

#include <algorithm>
#include <cmath>
#include <vector>

namespace skewbench::pooling {
namespace {

int64_t outputs(const Problem& problem, int64_t extent) {
  if (problem.kind == Kind::global_average) return 1;
  const int64_t travel = extent + 2 * problem.pad - problem.window;
  int64_t count = (travel + (problem.ceil ? problem.stride - 1 : 0)) / problem.stride + 1;
  // Ceil mode: drop a window that covers only padding.
  if ((count - 1) * problem.stride >= extent + problem.pad) --count;
  return count;
}

/// The image rows (or columns) [begin, end) that window `index` covers. Never empty.
struct Span {
  int64_t begin, end, start;  ///< start: where the window begins, padding included; begin = max(start, 0)
};
Span window_span(const Problem& problem, int64_t index, int64_t extent) {
  if (problem.kind == Kind::global_average) return {0, extent, 0};
  const int64_t start = index * problem.stride - problem.pad;
  return {std::max<int64_t>(start, 0), std::min(start + problem.window, extent), start};
}

void check(const Problem& problem, int64_t n) {
  problem.validate();
  REQUIRE(n > 0, "pooling: batch size {} must be positive", n);
}

}  // namespace

int64_t Problem::p() const { return outputs(*this, h); }
int64_t Problem::q() const { return outputs(*this, w); }

void Problem::validate() const {
  REQUIRE(h > 0 && w > 0 && c > 0, "pooling: extents must be positive, got h={} w={} c={}", h, w, c);
  if (kind == Kind::global_average) return;
  REQUIRE(window > 0 && stride > 0, "pooling: window={} and stride={} must be positive", window, stride);
  REQUIRE(pad >= 0 && pad < window, "pooling: pad={} must be at least 0 and below window={}", pad, window);
  REQUIRE(window <= h + 2 * pad && window <= w + 2 * pad,
          "pooling: window={} does not fit into a {}x{} image with pad={}", window, h, w, pad);
  REQUIRE(kind != Kind::max || window <= 15, "pooling: window={} of a maximum must be at most 15", window);
}

template <class T>
void run_ref(const BasicForward<T>& a) {
  const auto [problem, n_extent, x, y, workspace] = a;
  check(problem, n_extent);
  const auto& [kind, h, w, c, window, stride, pad, ceil] = problem;
  int64_t out = 0;
  for (int64_t n = 0; n < n_extent; ++n)
    for (int64_t p = 0; p < problem.p(); ++p)
      for (int64_t q = 0; q < problem.q(); ++q)
        for (int64_t ic = 0; ic < c; ++ic, ++out) {
          const Span rows = window_span(problem, p, h), columns = window_span(problem, q, w);
          double sum = 0, best = 0;
          int64_t argmax = -1;
          for (int64_t row = rows.begin; row < rows.end; ++row)
            for (int64_t column = columns.begin; column < columns.end; ++column) {
              const double value = x[((n * h + row) * w + column) * c + ic];
              sum += value;
              if (argmax < 0 || value > best || (std::isnan(value) && !std::isnan(best))) {
                best = value;
                argmax = (row - rows.start) * window + (column - columns.start);
              }
            }
          if (kind == Kind::max) {
            y[out] = T(best);
            if (workspace) workspace[out] = uint8_t(argmax);
          } else {
            y[out] = T(sum / double((rows.end - rows.begin) * (columns.end - columns.begin)));
          }
        }
}

template <class T>
void run_ref(const BasicBackward<T>& a) {
  const Problem& problem = a.problem;
  check(problem, a.n);
  const auto& [kind, h, w, c, window, stride, pad, ceil] = problem;
  std::vector<double> sum(static_cast<std::size_t>(problem.x_size(a.n)), 0.0);
  int64_t out = 0;
  for (int64_t n = 0; n < a.n; ++n)
    for (int64_t p = 0; p < problem.p(); ++p)
      for (int64_t q = 0; q < problem.q(); ++q)
        for (int64_t ic = 0; ic < c; ++ic, ++out) {
          const Span rows = window_span(problem, p, h), columns = window_span(problem, q, w);
          auto add = [&](int64_t row, int64_t column, double value) {
            sum[static_cast<std::size_t>(((n * problem.h + row) * problem.w + column) * problem.c + ic)] += value;
          };
          if (kind == Kind::max) {
            add(rows.start + a.workspace[out] / window, columns.start + a.workspace[out] % window, double(a.dy[out]));
            continue;
          }
          const double contribution =
              double(a.dy[out]) / double((rows.end - rows.begin) * (columns.end - columns.begin));
          for (int64_t row = rows.begin; row < rows.end; ++row)
            for (int64_t column = columns.begin; column < columns.end; ++column) add(row, column, contribution);
        }
  std::transform(sum.begin(), sum.end(), a.dx, [](double value) { return T(value); });
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackward);

}  // namespace skewbench::pooling
