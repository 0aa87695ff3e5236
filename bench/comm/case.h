// A benchmark case, its name (ring/n4/r2/host/auto/gossip/1MiB), and the checks whether it can run.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "comm/codec/codecs.h"
#include "comm/exchange/transport.h"
#include "comm/topology/topology.h"

namespace skewbench::bench_comm {

/// Accepted in place of a transport. Selects the implementations of baseline.cc.
inline constexpr const char* kBaseline = "baseline";

/// The rules by which a row is timed. docs/comm_benchmark.md compares them.
enum class TimingRules {
  standard,    ///< new inputs for every round; the slowest rank
  osu,         ///< untouched buffers; single calls between barriers; the mean over ranks
  nccl_tests,  ///< untouched buffers; calls queued back to back; the mean over ranks
};
inline const std::vector<std::string> kTimingNames = {"default", "osu", "nccl-tests"};  ///< in the order of TimingRules

/// Throws for an unknown name.
TimingRules parse_timing(const std::string& name);

struct Case {
  std::string topology = "ring";  ///< as in `train`, optionally with mixing weights: ring@lazy
  int workers = 1, ranks = 1;
  std::string memory = "host";       ///< or device
  std::string transport = "auto";    ///< from exchange::list_transports(), or kBaseline
  std::string operation = "gossip";  ///< NAME or NAME:CODEC, from operation_table(); gossip may add :group=G
  int64_t bytes = 1 << 20;           ///< size of a worker's vector
  int hosts = 1;                     ///< that its ranks are on; it depends on the job, so the name leaves it out
  bool may_reorder_ranks = true;     ///< not in the name either, so that `bench compare` can show the gain
  TimingRules timing = TimingRules::standard;  ///< any other ends the name: .../1MiB/osu

  bool operator==(const Case&) const = default;
  bool differs_only_in_size(Case other) const;

  std::string name() const;
  const std::string& timing_name() const { return kTimingNames[static_cast<std::size_t>(timing)]; }
  bool repeats_calls() const { return timing != TimingRules::standard; }  ///< on the same inputs
  bool is_baseline() const { return transport == kBaseline; }
  bool on_device() const { return memory == "device"; }
  bool has_codec() const;
  codec::Choice codec() const;  ///< requires has_codec()
  int group_size() const;       ///< of gossip between groups; otherwise 1
  int64_t count() const { return bytes / 4; }
  std::string graph_name() const { return topology.substr(0, topology.rfind('@')); }  ///< without the weights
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

/// Formats a size exactly, as briefly as possible: "4 KiB", "1 MB". So does size_text() of the Python package.
std::string size_text(int64_t bytes);

/// Throws if the case is invalid with `launched` ranks. Needs neither MPI nor a GPU.
void validate_case(const Case& config, int launched);

/// Collective. Returns the limit of MPI or of the machine that a case exceeds, or an empty string.
/// Allocates no vectors.
std::string exceeded_limit(const Case& config, const exchange::Communicator& communicator);

}  // namespace skewbench::bench_comm
