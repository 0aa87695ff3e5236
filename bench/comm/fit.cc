#include "bench/comm/fit.h"

#include <algorithm>
#include <cmath>
#include <limits>

namespace skewbench::bench_comm {
namespace {

/// The best line among those that reach half of their bandwidth at `half_size` bytes, which is latency times bandwidth.
LinearFit line_with_half_size(std::span<const Timing> timings, double half_size) {
  double sum_of_logarithms = 0;
  for (const auto& [bytes, seconds] : timings) sum_of_logarithms += std::log((half_size + bytes) / seconds);
  const double bandwidth = std::exp(sum_of_logarithms / static_cast<double>(timings.size()));
  return {half_size / bandwidth, bandwidth, 1};
}

}  // namespace

LinearFit fit_line(std::span<const Timing> timings) {
  LinearFit best{};
  double least_squares = std::numeric_limits<double>::infinity();
  for (double half_size = 1e-2; half_size < 1e12; half_size *= 1.005) {
    LinearFit line = line_with_half_size(timings, half_size);
    double squares = 0;
    for (const auto& [bytes, seconds] : timings) {
      const double ratio = line.seconds(bytes) / seconds;
      squares += std::log(ratio) * std::log(ratio);
      line.worst_factor = std::max({line.worst_factor, ratio, 1 / ratio});
    }
    if (squares < least_squares) {
      least_squares = squares;
      best = line;
    }
  }
  return best;
}

}  // namespace skewbench::bench_comm
