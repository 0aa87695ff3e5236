// Measures the links between the hosts of a run, and writes them as a network for --network
// (comm/topology/networks.md).
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "comm/exchange/mpi_support.h"

namespace skewbench::bench_comm {

using RankPair = std::pair<int, int>;

/// Returns rounds of pairs of ranks: one pair for any two hosts, and one within each host that has two ranks. A host
/// occurs at most once in a round, and there are as many rounds as hosts. `hosts` has the host name of each rank.
std::vector<std::vector<RankPair>> rounds_of_pairs(const std::vector<std::string>& hosts);

/// Collective. Times a ping-pong for each of those pairs, and returns the text of a network file
/// with one site per host.
std::string measure_links(const exchange::Communicator& all, const std::vector<std::string>& hosts);

/// Writes STEM.network.csv, or STEM.network-2.csv and so on if that exists: a case may name it by its hash.
/// Returns the name without its folder.
std::string write_network(const std::string& stem, const std::string& text);

}  // namespace skewbench::bench_comm
