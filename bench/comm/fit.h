// Latency and bandwidth from the times of several sizes.
#pragma once

#include <span>

namespace skewbench::bench_comm {

struct Timing {
  double bytes, seconds;
};

/// The line seconds = latency + bytes / bandwidth.
struct LinearFit {
  double latency, bandwidth;  ///< seconds, bytes per second
  double worst_factor;        ///< largest ratio between a timing and the line, in either direction

  double seconds(double bytes) const { return latency + bytes / bandwidth; }
};

/// Least squares on the logarithm of the time, so that a short message counts as much as a long one.
/// Needs positive times. Latency and bandwidth are positive, and found to half a percent.
LinearFit fit_line(std::span<const Timing> timings);

}  // namespace skewbench::bench_comm
