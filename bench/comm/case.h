// A benchmark case, its name (ring/n16/r2/host/auto/gossip/1MB), and the checks whether it can run.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "comm/exchange/transport.h"
#include "comm/topology/topology.h"

namespace skewbench::bench_comm {

/// Accepted in place of a transport. Selects the implementations of baseline.cc.
inline constexpr const char* kBaseline = "baseline";

struct Case {
  std::string topology = "ring";  ///< as in `train`, optionally with mixing weights: ring@lazy
  int workers = 16, ranks = 1;
  std::string memory = "host";       ///< or device
  std::string transport = "auto";    ///< from exchange::list_transports(), or kBaseline
  std::string operation = "gossip";  ///< from list_operations()
  int64_t bytes = 1'000'000;         ///< size of a worker's vector

  std::string heading() const;  ///< the name without operation and size
  std::string label() const;    ///< operation and size for the table, in binary units unless decimal ones are shorter
  std::string name() const;     ///< always in decimal units
  bool is_baseline() const { return transport == kBaseline; }
  int64_t count() const { return bytes / 4; }
  topology::Topology make_topology() const;
};

/// Returns 16 hex digits that identify a topology's edges. The name of an edge list does not.
std::string graph_checksum(const topology::Topology& topology);

/// Parses a case name. Throws if it is malformed.
Case parse_case(const std::string& name);

/// Parses a size, or a range MIN:MAX[:FACTOR] whose factor defaults to 2, into bytes. A plain number is bytes.
/// kB or KB, MB and GB are decimal. KiB, MiB, GiB and a single letter in either case are binary.
/// Throws unless the sizes are positive multiples of 4 B.
std::vector<int64_t> parse_sizes(const std::string& text);

/// expand_cases() returns every combination, with sizes innermost.
/// all_reduce has no topology and appears once, under `complete`.
struct Axes {
  std::vector<std::string> topologies = {"ring"};
  std::vector<int> workers = {16}, ranks = {1};
  std::vector<std::string> memory = {"host"}, transports = {"auto"}, operations = {"gossip"}, sizes = {"1MB"};
  bool has_default_workers = false;  ///< if true, a graph of fixed size sets the number of workers
};
std::vector<Case> expand_cases(const Axes& axes);

/// The default cases for `ranks` ranks with vectors in `memory`: sizes, transports, topologies, operations and codecs.
/// On a device, they time both MPI and NCCL.
std::vector<Case> survey_cases(int ranks, const std::string& memory);

/// Returns `count` of the `launched` ranks in ascending order, from 0: evenly spaced if `is_spread`, else the first.
std::vector<int> choose_ranks(int count, int launched, bool is_spread);

/// Throws if the case is invalid with `launched` ranks. Does not communicate.
void validate_case(const Case& config, int launched);

/// Collective. Returns the limit of MPI or of the machine that a case exceeds, or an empty string.
/// Allocates no vectors.
std::string exceeded_limit(const Case& config, const exchange::Communicator& communicator, Memory memory);

}  // namespace skewbench::bench_comm
