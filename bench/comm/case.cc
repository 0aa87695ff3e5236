#include "bench/comm/case.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cmath>

#include "bench/comm/operation.h"
#include "comm/exchange/placement.h"
#include "kernels/base/error.h"
#include "kernels/base/names.h"
#include "kernels/device/device.h"

namespace skewbench::bench_comm {
namespace {

int64_t parse_bytes(const std::string& text) {
  const double typed = parse_quantity(text, "a vector's size", kSizes), bytes = std::round(typed);  // 4.1 * 1e9 is no whole double
  REQUIRE(bytes >= 4 && bytes < 1e15 && static_cast<int64_t>(bytes) % 4 == 0 && std::fabs(typed - bytes) <= 1e-15 * bytes,
          "a vector has whole numbers of 4 B and one at least, so it cannot have {}", text);
  return static_cast<int64_t>(bytes);
}

/// In the largest unit of which it is a multiple.
std::string exact_size(int64_t bytes) {
  const Unit* unit = std::end(kSizes) - 1;
  while (bytes % static_cast<int64_t>(unit->size) != 0) --unit;
  return fmt::format("{}{}", bytes / static_cast<int64_t>(unit->size), unit->name);
}

int parse_count(const std::string& text, char letter, const std::string& name) {
  REQUIRE(text.size() > 1 && text[0] == letter, "a case is written TOPOLOGY/nWORKERS/rRANKS/MEMORY/WAY/OPERATION/SIZE, not {}", name);
  return static_cast<int>(std::clamp<int64_t>(parse_integer(text.substr(1), name), 0, 1 << 30));
}

}  // namespace

std::string Case::place() const { return fmt::format("{}/n{}/r{}/{}/{}", topology, workers, ranks, memory, way); }
std::string Case::what() const { return fmt::format("{}/{}", operation, exact_size(bytes)); }

topology::Topology Case::make_topology() const {
  const std::size_t at = topology.rfind('@');
  return at == std::string::npos ? topology::make_topology(topology, workers)
                                 : topology::make_topology(topology.substr(0, at), workers, topology.substr(at + 1));
}

Case parse_case(const std::string& name) {
  std::string parts[7];  // from the end, as a topology may be a path
  std::size_t end = name.size();
  for (int k = 6; k > 0; --k) {
    const std::size_t slash = end == 0 ? std::string::npos : name.rfind('/', end - 1);
    REQUIRE(slash != std::string::npos, "a case is written TOPOLOGY/nWORKERS/rRANKS/MEMORY/WAY/OPERATION/SIZE, not {}", name);
    parts[k] = name.substr(slash + 1, end - slash - 1);
    end = slash;
  }
  parts[0] = name.substr(0, end);
  return {
      parts[0], parse_count(parts[1], 'n', name), parse_count(parts[2], 'r', name), parts[3], parts[4], parts[5], parse_bytes(parts[6])};
}

std::vector<Case> cases_of(const Axes& axes) {
  std::vector<Case> cases;
  for (const int workers : axes.workers)
    for (const int ranks : axes.ranks)
      for (const std::string& memory : axes.memory)
        for (const std::string& topology : axes.topologies)
          for (const std::string& way : axes.ways)
            for (const std::string& operation : axes.operations)
              for (const std::string& size : axes.sizes) {
                const Case each{
                    operation == "all_reduce" ? "complete" : topology, workers, ranks, memory, way, operation, parse_bytes(size)};
                if (std::ranges::find(cases, each.name(), &Case::name) == cases.end()) cases.push_back(each);
              }
  std::stable_partition(cases.begin(), cases.end(),
                        [](const Case& each) { return each.operation != "all_reduce"; });  // rows of one place stand together
  return cases;
}

void require_possible(const Case& each, int launched) {
  REQUIRE(each.ranks >= 1 && each.ranks <= launched, "{} ranks are asked for, and {} were started", each.ranks, launched);
  exchange::Placement(each.workers, each.ranks, 0);
  if (each.memory != "host" && each.memory != "device") fail_unknown("memory", each.memory, {"host", "device"});
  const std::string no_device = each.memory == "device" ? device::why_unusable() : "";
  REQUIRE(no_device.empty(), "no vectors in a device's memory: {}", no_device);
  const std::vector<std::string> ways = each.memory == "host" ? std::vector<std::string>{"auto", "shared", "mpi", "neighbours", "baseline"}
                                                              : std::vector<std::string>{"auto", "mpi", "staged", "nccl"};
  REQUIRE(std::ranges::find(ways, each.way) != ways.end(), "vectors in a {}'s memory travel by one of the ways {}, not by {}", each.memory,
          fmt::join(ways, ", "), each.way);
  require_fit(each, each.make_topology());
}

}  // namespace skewbench::bench_comm
