#include "bench/harness/gpu_affinity.h"

#include <fmt/ranges.h>
#include <sched.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <sstream>
#include <vector>

#include "base/partial_file.h"

namespace skewbench::harness {
namespace {

constexpr const char* kDistantGpu = "distant_gpu";

/// Whether this thread may run on any CPU of a list such as "0-15,32-47". True if its affinity is unknown.
bool may_run_on_any(const std::string& cpu_list) {
  std::array<cpu_set_t, 8> mask{};  // 8,192 CPUs, the most that Linux can be built for
  if (sched_getaffinity(0, sizeof mask, mask.data()) != 0) return true;
  std::istringstream ranges(cpu_list);
  for (std::string range; std::getline(ranges, range, ',');) {
    const std::size_t last = std::stoul(range.substr(range.find('-') + 1));
    for (std::size_t cpu = std::stoul(range); cpu <= last; ++cpu)
      if (CPU_ISSET_S(cpu, sizeof mask, mask.data())) return true;
  }
  return false;
}

}  // namespace

exchange::Properties gpu_affinity(const std::string& pci_bus_id, const std::filesystem::path& devices) {
  const std::filesystem::path gpu = devices / (pci_bus_id + ".0");
  std::string cpus, node;
  std::ifstream(gpu / "local_cpulist") >> cpus;
  std::ifstream(gpu / "numa_node") >> node;
  if (cpus.empty() || may_run_on_any(cpus)) return {};
  return {{kDistantGpu,
           fmt::format("on {} has GPU {} on NUMA node {}, with CPUs {}", host_name(), pci_bus_id, node, cpus)}};
}

std::string gpu_affinity_warning(const exchange::PropertiesByRank& properties) {
  constexpr std::size_t kMaxListedRanks = 8;
  const auto found = properties.find(kDistantGpu);
  if (found == properties.end()) return "";
  const std::vector<std::string>& gpus = found->second;
  std::vector<std::size_t> ranks;
  for (std::size_t rank = 0; rank < gpus.size(); ++rank)
    if (!gpus[rank].empty()) ranks.push_back(rank);
  const std::size_t count = ranks.size();
  ranks.resize(std::min(count, kMaxListedRanks));
  return fmt::format(
      "ranks on another NUMA node than their GPU, which can slow copies and messages: {}{} ({} of {}); rank {} {}; "
      "docs/slurm.md explains the binding",
      fmt::join(ranks, ", "), count > ranks.size() ? ", ..." : "", count, gpus.size(), ranks[0], gpus[ranks[0]]);
}

}  // namespace skewbench::harness
