#include "bench/comm/case.h"

#include <sys/resource.h>

#include <algorithm>
#include <cmath>
#include <fstream>
#include <set>

#include "bench/comm/limits.h"
#include "bench/comm/operation.h"
#include "comm/exchange/placement.h"
#include "kernels/base/compare.h"
#include "kernels/base/error.h"
#include "kernels/base/names.h"
#include "kernels/device/device.h"

namespace skewbench::bench_comm {
namespace {

bool is_all_reduce(const std::string& operation) { return operation.starts_with("all_reduce"); }

constexpr Unit kBinarySizes[] = {{"B", 1}, {"KiB", 0x1p10}, {"MiB", 0x1p20}, {"GiB", 0x1p30}};
/// A single letter is binary, as in nccl-tests and OSU.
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

/// Formats a size in the largest unit that divides it.
std::string exact_size(int64_t bytes, std::span<const Unit> units) {
  const Unit* unit = &units.back();
  while (bytes % static_cast<int64_t>(unit->size) != 0) --unit;
  return fmt::format("{}{}", bytes / static_cast<int64_t>(unit->size), unit->name);
}

int parse_count(const std::string& text, char letter, const std::string& name) {
  REQUIRE(text.size() > 1 && text[0] == letter,
          "a case is written TOPOLOGY/nWORKERS/rRANKS/MEMORY/TRANSPORT/OPERATION/SIZE, not {}", name);
  return static_cast<int>(std::clamp<int64_t>(parse_integer(text.substr(1), name), 0, 1 << 30));
}

/// Reads an entry in kB from a file of /proc. Returns `otherwise` if there is none.
double bytes_in(const char* path, const char* key, double otherwise = 0) {
  std::ifstream file(path);
  double value = 0;
  for (std::string word; file >> word;)
    if (word == key && file >> value) return 1024 * value;
  return otherwise;
}

/// Bytes of available memory, within a container's limit.
double available_memory() {
  double bytes = bytes_in("/proc/meminfo", "MemAvailable:", INFINITY), value = 0;
  for (const char* limit : {"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"})
    if (std::ifstream(limit) >> value) bytes = std::min(bytes, value);
  return bytes;
}

/// Bytes that `ulimit -v` and `ulimit -d` leave to this process.
double memory_within_ulimit() {
  rlimit addresses{}, data{};
  getrlimit(RLIMIT_AS, &addresses);
  getrlimit(RLIMIT_DATA, &data);
  return std::min(static_cast<double>(addresses.rlim_cur) - bytes_in("/proc/self/status", "VmSize:"),
                  static_cast<double>(data.rlim_cur) - bytes_in("/proc/self/status", "VmData:"));
}

/// A lower bound on the number of vectors that this rank keeps in host memory.
int64_t min_host_vectors(const Case& config, const exchange::Placement& placement, const topology::Graph& graph) {
  const bool has_codec = split_argument(config.operation).has_argument;
  int64_t vectors = 1 + (has_codec ? 2 * config.workers : 0);  // the input sequence; a codec's reference
  if (config.memory == "device") return vectors;
  const bool only_sends = config.operation == "exchange" || config.operation == kOverlap;
  vectors += (only_sends || is_all_reduce(config.operation) ? 1 : 2) * placement.local();  // sources, results
  std::set<int> remote_senders;
  for (const auto& [from, to] : graph.edges()) {
    if (!placement.hosts(to)) continue;
    if (config.operation == "relay_sum" || (config.is_baseline() && config.operation == "gossip"))
      vectors += 2;
    else if (!placement.hosts(from))
      remote_senders.insert(from);
  }
  const bool reads_in_place = !config.is_baseline() && exchange::uses_arena(config.transport);
  const bool copies_vectors = !reads_in_place && !has_codec && !is_all_reduce(config.operation);
  return vectors + (copies_vectors ? std::ssize(remote_senders) : 0);
}

}  // namespace

std::string Case::heading() const {
  return fmt::format("{}/n{}/r{}/{}/{}", topology, workers, ranks, memory, transport);
}
std::string Case::name() const { return fmt::format("{}/{}/{}", heading(), operation, exact_size(bytes, kSizes)); }

std::string Case::label() const {
  const std::string decimal = exact_size(bytes, kSizes), binary = exact_size(bytes, kBinarySizes);
  return fmt::format("{}/{}", operation, binary.size() <= decimal.size() ? binary : decimal);
}

topology::Topology Case::make_topology() const {
  const std::size_t at = topology.rfind('@');
  return at == std::string::npos ? topology::make_topology(topology, workers)
                                 : topology::make_topology(topology.substr(0, at), workers, topology.substr(at + 1));
}

std::string graph_checksum(const topology::Topology& topology) {
  uint64_t sum = 0;
  for (const topology::Graph& graph : topology.graphs) {
    const auto& edges = graph.edges();
    sum = sum * 31 + fingerprint(std::as_bytes(std::span(edges)));
  }
  return fmt::format("{:016x}", sum);
}

Case parse_case(const std::string& name) {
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

std::vector<Case> expand_cases(const Axes& axes) {
  std::vector<int64_t> sizes;
  for (const std::string& text : axes.sizes)
    for (const int64_t bytes : parse_sizes(text)) sizes.push_back(bytes);
  std::vector<Case> cases;
  for (const int workers : axes.workers)
    for (const int ranks : axes.ranks)
      for (const std::string& memory : axes.memory)
        for (const std::string& topology : axes.topologies)
          for (const std::string& transport : axes.transports)
            for (const std::string& operation : axes.operations)
              for (const int64_t size : sizes) {
                Case config{is_all_reduce(operation) ? "complete" : topology,
                            workers,
                            ranks,
                            memory,
                            transport,
                            operation,
                            size};
                if (axes.has_default_workers)
                  config.workers = topology::fixed_size(topology.substr(0, topology.rfind('@'))).value_or(workers);
                if (std::ranges::find(cases, config.name(), &Case::name) == cases.end()) cases.push_back(config);
              }
  // Keep the rows of one heading together.
  std::stable_partition(cases.begin(), cases.end(),
                        [](const Case& config) { return !is_all_reduce(config.operation); });
  return cases;
}

std::vector<Case> survey_cases(int ranks, const std::string& memory) {
  using Names = std::vector<std::string>;
  // With a codec or on the complete graph, each rank's memory grows with the number of all workers.
  constexpr int kMaxCostlyWorkers = 32;
  const int workers = std::max(Case().workers, ranks);
  const int capped_workers = std::min(workers, kMaxCostlyWorkers);
  const bool on_device = memory == "device";
  // CUDA-aware MPI may crash on device memory in neighbour collectives, so only `auto` uses those.
  const Names transports = on_device ? Names{"mpi", "nccl"} : Names{"auto"};

  std::vector<Case> cases;
  const auto add = [&](Axes axes) {
    axes.memory = {memory};
    for (const Case& config : expand_cases(axes))
      if (std::ranges::find(cases, config.name(), &Case::name) == cases.end()) cases.push_back(config);
  };
  const auto make_axes = [&](const std::string& topology, int count, const Names& operations) {
    return Axes{.topologies = {topology},
                .workers = {count},
                .ranks = {std::min(count, ranks)},
                .transports = transports,
                .operations = operations};
  };

  Axes by_size = make_axes("ring", workers, {"gossip", "all_reduce", "all_reduce_library"});
  by_size.sizes = {"4B", "4KB", "64KB", "1MB", "16MB"};
  add(by_size);
  by_size.operations = {"gossip"};
  by_size.transports = on_device ? Names{"auto"} : Names{"neighbours", "mpi", kBaseline};
  add(by_size);

  add(make_axes("ring", workers, {"exchange", "push_sum"}));
  add(make_axes("social_network", *topology::fixed_size("social_network"), {"gossip"}));
  add(make_axes("binary_tree", workers, {"gossip", "relay_sum"}));
  add(make_axes("exponential", workers, {"gossip"}));
  add(make_axes("complete", capped_workers, {"gossip"}));
  if (!on_device) {
    Axes overlap = make_axes("ring", workers, {"exchange", kOverlap});
    overlap.transports = {"neighbours", "mpi"};
    add(overlap);
  }

  const std::pair<const char*, const char*> schemes[] = {
      {"ring", "gossip"}, {"binary_tree", "relay_sum"}, {"complete", "all_reduce"}};
  for (const auto& [topology, operation] : schemes) {
    const Names operations = with_codecs(operation);
    if (operations.size() == 1) continue;
    add(make_axes(topology, capped_workers, operations));
    // One rank shows the computation alone. A device has no phase times, so its codec times come from these rows.
    add({.topologies = {topology},
         .workers = {capped_workers},
         .operations = on_device ? operations : Names{operation}});
  }

  Names headings;  // in the order of their first rows
  for (const Case& config : cases) headings.push_back(config.heading());
  std::ranges::stable_sort(cases, {},
                           [&](const Case& config) { return std::ranges::find(headings, config.heading()); });
  return cases;
}

std::vector<int> choose_ranks(int count, int launched, bool is_spread) {
  std::vector<int> ranks;
  for (int k = 0; k < count; ++k) ranks.push_back(is_spread ? static_cast<int>(int64_t{k} * launched / count) : k);
  return ranks;
}

void validate_case(const Case& config, int launched) {
  REQUIRE(config.ranks >= 1 && config.ranks <= launched, "the case needs {} ranks, but {} were started", config.ranks,
          launched);
  exchange::Placement(config.workers, config.ranks, 0);
  if (config.memory != "host" && config.memory != "device") fail_unknown("memory", config.memory, {"host", "device"});
  const std::string no_device = config.memory == "device" ? device::why_unusable() : "";
  REQUIRE(no_device.empty(), "cannot use device memory: {}", no_device);
  if (config.is_baseline())
    REQUIRE(config.memory == "host", "the baseline needs vectors on the host");
  else
    exchange::require_transport(config.transport, config.memory == "device");
  REQUIRE(!is_all_reduce(config.operation) || config.topology == "complete",
          "an all-reduce runs on the topology complete, not {}", config.topology);
  const topology::Topology topology = config.make_topology();
  require_compatible(config, topology);
  REQUIRE(config.count() >= topology.lanes || is_all_reduce(config.operation),
          "{} splits a vector over {} graphs, so it needs at least {} B, not {} B", topology.name, topology.lanes,
          4 * topology.lanes, config.bytes);
}

std::string exceeded_limit(const Case& config, const exchange::Communicator& communicator, Memory memory) {
  using Edges = NeighbourAlltoallv::Edges;
  const exchange::Placement placement(config.workers, communicator.size(), communicator.rank());
  const topology::Graph graph = config.make_topology().graph(0);
  const exchange::Communicator& host = communicator.host();
  const double own =
      static_cast<double>(min_host_vectors(config, placement, graph)) * static_cast<double>(config.bytes);
  double needed = 0;
  MPI_CALL(MPI_Allreduce(&own, &needed, 1, MPI_DOUBLE, MPI_SUM, host.handle()));
  try {
    exchange::agree(communicator, [&] {
      if (config.is_baseline())
        NeighbourAlltoallv::require_sizes(placement, graph, config.count(),
                                          config.operation == "exchange" ? Edges::between_ranks : Edges::all);
      const double available = available_memory();
      REQUIRE(needed <= available, "the case needs at least {} of memory on one host, and {} are available",
              quantity_text(needed, kSizes), quantity_text(available, kSizes));
      // With a margin, because a rank that runs out of memory alone ends the whole benchmark.
      REQUIRE(2 * own <= memory_within_ulimit(), "a rank may need {} of memory, and ulimit leaves it {}",
              quantity_text(2 * own, kSizes), quantity_text(memory_within_ulimit(), kSizes));
    });
  } catch (const Error& limit) {
    return limit.what();
  }
  return config.is_baseline() ? "" : exchange::why_unavailable(communicator, memory, config.transport);
}

}  // namespace skewbench::bench_comm
