// Predicts the bytes and time of a step and the number of steps to consensus, for any number of workers,
// without listing their edges.
#pragma once

#include <optional>
#include <string>

#include "comm/topology/families.h"
#include "comm/topology/network.h"

namespace skewbench::topology {

/// Returns the bytes that each worker sends per step, averaged over a period.
/// Returns a single entry if all workers send the same.
std::vector<double> bytes_sent(const CompactTopology& topology, double vector_bytes);

/// The step_seconds() of timing.h without computation, on a homogeneous network.
/// Every phase then takes the latency and the bytes of its busiest worker.
/// Where the busiest workers do not wait for each other, this is an upper bound.
double exchange_seconds(const CompactTopology& topology, double vector_bytes, Link link);

/// Returns the largest diameter over the lanes if all are trees. RelaySum reaches the mean after that many steps.
std::optional<int> tree_diameter(const CompactTopology& topology);

/// Returns the spectrum of one period of gossip. Its values are NaN if a graph has no mixing weights.
Spectrum spectrum(const CompactTopology& topology, const std::string& weights);

/// Returns an upper bound on the gossip steps, in whole periods, that shrink the 2-norm distance from the mean by the
/// factor `accuracy`. The result is infinite without convergence, and NaN if the spectrum is unresolved.
double gossip_steps(const Spectrum& period_spectrum, int period, double accuracy);

}  // namespace skewbench::topology
