// The topology metadata in a result file.
#pragma once

#include "bench/train/io/result_file.h"
#include "comm/topology/topology.h"

namespace skewbench::train {

/// Returns the name, size, diameter, largest degree and spectrum. This may take a second or two.
TextPairs describe_topology(const topology::Topology& whole);

/// Returns rows of phase, lane, from and to. The edges of `complete` are implicit, and not stored.
std::vector<std::array<int32_t, 4>> edges_to_store(const topology::Topology& whole);

}  // namespace skewbench::train
