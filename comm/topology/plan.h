// A cost model that predicts the exchange time per step and the number of steps to consensus, for any number of workers.
//
// It is the model of comm/exchange/virtual_clock.h with identical links. A worker sends one message per receiver and step, one at a time.
// Each takes latency + bytes / bandwidth. Computation takes no time.
#pragma once

#include <optional>
#include <string>

#include "comm/topology/families.h"

namespace skewbench::topology {

struct Traffic {
  double messages = 0, bytes = 0;
};

/// Returns each worker's traffic per step, averaged over a period. Returns a single entry if all workers send the same.
std::vector<Traffic> traffic(const Outline& topology, double vector_bytes);

struct Links {
  double latency;    ///< seconds
  double bandwidth;  ///< bytes per second
  double seconds(const Traffic& sent) const { return sent.messages * latency + sent.bytes / bandwidth; }
};

/// Traffic per worker of a reduce-scatter and all-gather, on a ring or with the minimum number of messages.
Traffic ring_all_reduce(int workers, double vector_bytes);
Traffic shortest_all_reduce(int workers, double vector_bytes);

/// Returns the largest diameter over the lanes if all are trees. RelaySum reaches the mean after that many steps.
std::optional<int> tree_diameter(const Outline& topology);

/// Returns the spectrum of one period of gossip. Its values are NaN if a graph has no mixing weights.
Spectrum spectrum(const Outline& topology, const std::string& weights);

/// Returns an upper bound on the gossip steps, in whole periods, that shrink the 2-norm distance from the mean by the factor `accuracy`.
/// The result is infinite without convergence, and NaN if the spectrum is unresolved.
double gossip_steps(const Spectrum& period_spectrum, int period, double accuracy);

}  // namespace skewbench::topology
