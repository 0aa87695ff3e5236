#include <algorithm>
#include <cmath>

#include "base/error.h"
#include "kernels/local_response_norm/local_response_norm.h"

namespace skewbench::local_response_norm {

void check(const Problem& problem) {
  REQUIRE(problem.h > 0 && problem.w > 0 && problem.c > 0,
          "local response norm of {} x {} x {}: extents must be positive", problem.h, problem.w, problem.c);
  REQUIRE(problem.size > 0 && problem.size % 2 == 1, "local response norm over {}: the size must be odd and positive",
          problem.size);
}

namespace {

// Sums value(element) over the window around (row, column, channel). `element` is an index within the sample.
template <class Value>
double window_sum(const Problem& problem, int64_t row, int64_t column, int64_t channel, Value value) {
  const int64_t radius = (problem.size - 1) / 2;
  const bool within = problem.form == Form::within_channel;
  const int64_t row_radius = within ? radius : 0, column_radius = within ? radius : 0,
                channel_radius = within ? 0 : radius;
  double sum = 0;
  for (int64_t h = std::max<int64_t>(row - row_radius, 0); h <= std::min(row + row_radius, problem.h - 1); ++h)
    for (int64_t w = std::max<int64_t>(column - column_radius, 0); w <= std::min(column + column_radius, problem.w - 1);
         ++w)
      for (int64_t c = std::max<int64_t>(channel - channel_radius, 0);
           c <= std::min(channel + channel_radius, problem.c - 1); ++c)
        sum += value((h * problem.w + w) * problem.c + c);
  return sum;
}

double alpha_per_element(const Problem& problem) {
  const auto size = static_cast<double>(problem.size);
  return problem.alpha / (problem.form == Form::within_channel ? size * size : size);
}

}  // namespace

template <class T>
void run_ref(const BasicForward<T>& a) {
  const auto [problem, n, x, y, scale] = a;
  check(problem);
  const int64_t sample = problem.h * problem.w * problem.c;
  for (int64_t i = 0; i < n; ++i)
    for (int64_t h = 0; h < problem.h; ++h)
      for (int64_t w = 0; w < problem.w; ++w)
        for (int64_t c = 0; c < problem.c; ++c) {
          const T* const from = x + i * sample;
          const double sum =
              window_sum(problem, h, w, c, [from](int64_t e) { return static_cast<double>(from[e]) * from[e]; });
          const int64_t at = i * sample + (h * problem.w + w) * problem.c + c;
          const double s = 1 + alpha_per_element(problem) * sum;
          scale[at] = static_cast<T>(s);
          y[at] = static_cast<T>(x[at] * std::pow(s, -static_cast<double>(problem.beta)));
        }
}

template <class T>
void run_ref(const BasicBackward<T>& a) {
  check(a.problem);
  const int64_t sample = a.problem.h * a.problem.w * a.problem.c;
  const double beta = a.problem.beta, factor = 2 * beta * alpha_per_element(a.problem);
  for (int64_t i = 0; i < a.n; ++i)
    for (int64_t h = 0; h < a.problem.h; ++h)
      for (int64_t w = 0; w < a.problem.w; ++w)
        for (int64_t c = 0; c < a.problem.c; ++c) {
          const int64_t begin = i * sample, at = begin + (h * a.problem.w + w) * a.problem.c + c;
          const double sum = window_sum(a.problem, h, w, c, [&](int64_t e) {
            return static_cast<double>(a.dy[begin + e]) * a.y[begin + e] / a.scale[begin + e];
          });
          a.dx[at] =
              static_cast<T>(a.dy[at] * std::pow(static_cast<double>(a.scale[at]), -beta) - factor * a.x[at] * sum);
        }
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicForward);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicBackward);

}  // namespace skewbench::local_response_norm
