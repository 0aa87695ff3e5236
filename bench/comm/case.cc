#include "bench/comm/case.h"

#include <algorithm>
#include <cmath>
#include <set>

#include "base/compare.h"
#include "base/error.h"
#include "base/host_memory.h"
#include "base/names.h"
#include "bench/comm/codec_check.h"
#include "bench/comm/limits.h"
#include "bench/comm/operation.h"
#include "comm/exchange/placement.h"

namespace skewbench::bench_comm {
namespace {

/// Of two texts of the same length, size_text() takes the one whose unit comes first.
constexpr Unit kPrintedSizes[] = {{"GiB", 0x1p30}, {"MiB", 0x1p20}, {"KiB", 0x1p10}, {"GB", 1e9},
                                  {"MB", 1e6},     {"KB", 1e3},     {"B", 1}};
/// A single letter is binary, as in nccl-tests.
constexpr Unit kTypedSizes[] = {{"B", 1},      {"KB", 1e3},     {"MB", 1e6},     {"GB", 1e9},     {"TB", 1e12},
                                {"PB", 1e15},  {"KiB", 0x1p10}, {"MiB", 0x1p20}, {"GiB", 0x1p30}, {"K", 0x1p10},
                                {"M", 0x1p20}, {"G", 0x1p30},   {"k", 0x1p10},   {"m", 0x1p20},   {"g", 0x1p30}};

int64_t parse_bytes(const std::string& text) {
  const bool is_plain_number = !text.empty() && text.find_first_not_of("0123456789") == std::string::npos;
  const double typed = parse_quantity(is_plain_number ? text + "B" : text, "a vector's size", kTypedSizes);
  const double bytes = std::round(typed);  // 4.1 * 1e9 is inexact
  REQUIRE(
      bytes >= 4 && bytes < 1e15 && static_cast<int64_t>(bytes) % 4 == 0 && std::fabs(typed - bytes) <= 1e-15 * bytes,
      "a vector's size must be a positive multiple of 4 B, not {}", text);
  return static_cast<int64_t>(bytes);
}

int parse_count(const std::string& text, char letter, const std::string& name) {
  REQUIRE(text.size() > 1 && text[0] == letter,
          "a case is written TOPOLOGY/nWORKERS/rRANKS/MEMORY/TRANSPORT/OPERATION/SIZE, not {}", name);
  return static_cast<int>(std::clamp<int64_t>(parse_integer(text.substr(1), name), 0, 1 << 30));
}

struct GroupedOperation {
  std::string operation;
  int group_size = 1;
};

/// "gossip:int8:group=4" -> "gossip:int8" and 4. The group of an all-reduce is a parameter of its codec, and stays.
GroupedOperation split_group(const std::string& operation) {
  constexpr std::string_view kKey = ":group=";
  const std::size_t at = operation.find(kKey);
  if (at == std::string::npos || !find_operation(operation).supports_groups) return {operation};
  const int64_t size = parse_integer(operation.substr(at + kKey.size()), "the group of " + operation);
  REQUIRE(size >= 1 && size <= topology::kMaxWorkers, "a group has 1 to {} workers, not {}", topology::kMaxWorkers,
          size);
  return {operation.substr(0, at), static_cast<int>(size)};
}

/// A lower bound on the number of vectors that this rank keeps in host memory.
int64_t min_host_vectors(const Case& config, const exchange::Placement& placement, const topology::Graph& graph) {
  const OperationEntry& entry = find_operation(config.operation);
  const bool is_compressed = config.has_codec() && !config.codec().is_low_precision();
  const int residuals = is_compressed && config.codec().has_feedback() ? placement.local() : 0;
  int64_t vectors = is_compressed ? 2 + residuals : 0;  // CompressedCheck
  if (config.on_device()) return vectors + 1;           // a downloaded result
  vectors += entry.vectors_per_worker * placement.local() + residuals;
  if (config.has_codec() && !is_compressed && entry.vectors_per_edge == 0)
    vectors += 2 * placement.local();  // estimates and corrections, or the messages and result of an all-reduce
  if (entry.graphs == Graphs::complete) return vectors;  // it receives slices

  const bool packs_all_edges = config.is_baseline() && entry.baseline.edges == NeighbourAlltoallv::Edges::all;
  const int per_edge = packs_all_edges ? 2 : entry.vectors_per_edge;
  std::set<int> remote_senders;
  for (const auto& [from, to] : graph.edges()) {
    if (!placement.hosts(to)) continue;
    vectors += per_edge;
    if (per_edge == 0 && !placement.hosts(from)) remote_senders.insert(from);
  }
  const bool reads_in_place = !config.is_baseline() && exchange::uses_arena(config.transport);
  return vectors + (reads_in_place || config.has_codec() ? 0 : std::ssize(remote_senders));
}

}  // namespace

bool Case::differs_only_in_size(Case other) const {
  other.bytes = bytes;
  return other == *this;
}

bool Case::has_codec() const { return split_argument(split_group(operation).operation).has_argument; }

codec::Choice Case::codec() const { return codec::Choice(split_argument(split_group(operation).operation).argument); }

int Case::group_size() const { return split_group(operation).group_size; }

std::string Case::name() const {
  std::string size = size_text(bytes);
  std::erase(size, ' ');
  return fmt::format("{}/n{}/r{}/{}/{}/{}/{}{}", topology, workers, ranks, memory, transport, operation, size,
                     repeats_calls() ? "/" + timing_name() : "");
}

topology::Topology Case::make_topology() const {
  const std::size_t at = topology.rfind('@');
  return at == std::string::npos
             ? topology::make_grouped_topology(topology, workers, group_size())
             : topology::make_grouped_topology(graph_name(), workers, group_size(), topology.substr(at + 1));
}

std::string graph_checksum(const topology::Topology& topology) {
  if (topology.name == "complete") return fmt::format("{:016x}", topology.workers);  // without listing all pairs
  uint64_t sum = 0;
  for (const topology::Graph& graph : topology.graphs) {
    const auto& edges = graph.edges();
    sum = sum * 31 + fingerprint(std::as_bytes(std::span(edges)));
  }
  return fmt::format("{:016x}", sum);
}

TimingRules parse_timing(const std::string& name) {
  const auto found = std::ranges::find(kTimingNames, name);
  if (found == kTimingNames.end()) fail_unknown("timing", name, kTimingNames);
  return static_cast<TimingRules>(found - kTimingNames.begin());
}

Case parse_case(const std::string& name) {
  for (const std::string& timing : kTimingNames) {
    if (!name.ends_with("/" + timing)) continue;
    Case config = parse_case(name.substr(0, name.rfind('/')));
    config.timing = parse_timing(timing);
    return config;
  }
  std::string parts[7];  // parsed from the end, because a topology may be a path
  std::size_t end = name.size();
  for (int k = 6; k > 0; --k) {
    const std::size_t slash = end == 0 ? std::string::npos : name.rfind('/', end - 1);
    REQUIRE(slash != std::string::npos,
            "a case is written TOPOLOGY/nWORKERS/rRANKS/MEMORY/TRANSPORT/OPERATION/SIZE, not {}", name);
    parts[k] = name.substr(slash + 1, end - slash - 1);
    end = slash;
  }
  parts[0] = name.substr(0, end);
  return {parts[0],
          parse_count(parts[1], 'n', name),
          parse_count(parts[2], 'r', name),
          parts[3],
          parts[4],
          parts[5],
          parse_bytes(parts[6])};
}

std::vector<int64_t> parse_sizes(const std::string& text) {
  const NameWithArgument from = split_argument(text);
  if (!from.has_argument) return {parse_bytes(text)};
  const NameWithArgument to = split_argument(from.argument);
  const int64_t min_bytes = parse_bytes(from.name), max_bytes = parse_bytes(to.name);
  const int64_t factor = to.has_argument ? parse_integer(to.argument, "the factor of a range of sizes") : 2;
  REQUIRE(min_bytes <= max_bytes && factor >= 2,
          "a range of sizes is MIN:MAX[:FACTOR], with MIN <= MAX and FACTOR >= 2, not {}", text);
  std::vector<int64_t> sizes = {min_bytes};
  while (sizes.back() <= max_bytes / factor) sizes.push_back(sizes.back() * factor);
  return sizes;
}

std::string size_text(int64_t bytes) {
  std::string shortest;
  for (const Unit& unit : kPrintedSizes) {
    const auto size = static_cast<int64_t>(unit.size);
    const std::string text = fmt::format("{} {}", bytes / size, unit.name);
    if (bytes % size == 0 && (shortest.empty() || text.size() < shortest.size())) shortest = text;
  }
  return shortest;
}

void validate_case(const Case& config, int launched) {
  REQUIRE(config.ranks >= 1 && config.ranks <= launched, "the case needs {} ranks, but {} were started", config.ranks,
          launched);
  exchange::Placement(config.workers, config.ranks, 0);
  if (config.memory != "host" && config.memory != "device") fail_unknown("memory", config.memory, {"host", "device"});
  if (config.is_baseline())
    REQUIRE(!config.on_device(), "the baseline needs vectors on the host");
  else
    exchange::require_transport(config.transport, config.on_device());
  const topology::Topology topology = config.make_topology();
  require_compatible(config, topology);
  REQUIRE(config.count() >= topology.lanes, "{} splits a vector over {} graphs, so it needs at least {} B, not {} B",
          topology.name, topology.lanes, 4 * topology.lanes, config.bytes);
}

std::string exceeded_limit(const Case& config, const exchange::Communicator& communicator) {
  const exchange::Placement placement(config.workers, communicator.size(), communicator.rank());
  const topology::Graph graph = config.make_topology().graph(0);
  const exchange::Communicator& host = communicator.host();
  const int64_t vectors =
      std::max(min_host_vectors(config, placement, graph), config.has_codec() ? kCodecCheckVectors : 0);
  const double own = static_cast<double>(vectors) * static_cast<double>(config.bytes);
  double needed = 0;
  MPI_CALL(MPI_Allreduce(&own, &needed, 1, MPI_DOUBLE, MPI_SUM, host.handle()));
  try {
    exchange::agree(communicator, [&] {
      if (config.is_baseline())
        NeighbourAlltoallv::require_sizes(placement, graph, config.count(),
                                          find_operation(config.operation).baseline.edges);
      const double available = free_on_host(Swap::excluded).bytes;
      REQUIRE(needed <= available, "the case needs at least {} of memory on one host, and {} are available",
              quantity_text(needed, kSizes), quantity_text(available, kSizes));
      // With a margin, because a rank that runs out of memory alone ends the whole benchmark.
      const double within_ulimit = free_within_ulimit().bytes;
      REQUIRE(2 * own <= within_ulimit, "a rank may need {} of memory, and ulimit leaves it {}",
              quantity_text(2 * own, kSizes), quantity_text(within_ulimit, kSizes));
    });
  } catch (const Error& limit) {
    return limit.what();
  }
  return "";
}

}  // namespace skewbench::bench_comm
