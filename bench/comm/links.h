// Measures the links between the hosts of a run, and writes them as a network for --network
// (docs/networks.md).
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "comm/exchange/mpi_support.h"
#include "comm/topology/network.h"

namespace skewbench::bench_comm {

using RankPair = std::pair<int, int>;

/// Returns the ranks of each host. Hosts are in the order of their first ranks. `hosts` has the host name of each rank.
std::vector<std::vector<int>> ranks_by_host(const std::vector<std::string>& hosts);

/// Returns a link's bytes per second. `time_message` returns the seconds until a message of that size is acknowledged,
/// including two latencies. The message grows until bursts and TCP slow start are negligible.
double estimate_bandwidth(double latency, const std::function<double(int64_t bytes)>& time_message);

/// Collective over at least two ranks. Measures the link from the first to the last.
topology::Link measure_link(const exchange::Communicator& communicator);

/// Returns rounds of pairs of ranks: one pair for any two hosts, and one within each host that has two ranks. A host
/// occurs at most once in a round, and there are as many rounds as hosts. `hosts` has the host name of each rank.
std::vector<std::vector<RankPair>> schedule_pairs(const std::vector<std::string>& hosts);

/// Collective. Measures the link of each of those pairs, and returns the text of a network file
/// with a node for each host.
std::string measure_links(const exchange::Communicator& all, const std::vector<std::string>& hosts);

/// Returns rounds of pairs in which every rank meets a rank of the previous and of the next host, or two ranks of the
/// only other host. A rank's own adapter is slow if both links are. A host occurs at most once in a round.
/// There are no rounds unless there are several hosts, and one has several ranks.
std::vector<std::vector<RankPair>> schedule_rank_pairs(const std::vector<std::string>& hosts);

/// Collective. Measures the links of those pairs, and returns them in the columns of a network file, or "" if there are
/// none. Each end is HOST:LOCAL_RANK.
std::string measure_rank_links(const exchange::Communicator& all, const std::vector<std::string>& hosts);

/// Writes STEM.KIND.csv, or STEM.KIND-2.csv and so on if that exists: a case may name it by its hash.
/// Returns the name without its folder.
std::string write_links(const std::string& stem, const std::string& kind, const std::string& text);

}  // namespace skewbench::bench_comm
