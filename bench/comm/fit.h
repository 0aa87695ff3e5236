// Latency and bandwidth from the times of several sizes.
#pragma once

#include <span>

namespace skewbench::bench_comm {

struct Timing {
  double bytes, seconds;
};

/// The line seconds = latency + bytes / bandwidth.
struct Fit {
  double latency, bandwidth;  ///< seconds, bytes per second
  double worst_factor;        ///< by which a timing lies above or below the line

  double seconds(double bytes) const { return latency + bytes / bandwidth; }
};

/// Least squares on the logarithm of the time, so that a short message counts as much as a long one.
/// Needs positive times. Latency and bandwidth are positive, and found to half a percent.
Fit fit_line(std::span<const Timing> timings);

}  // namespace skewbench::bench_comm
