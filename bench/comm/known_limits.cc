#include "bench/comm/known_limits.h"

#include <algorithm>
#include <cmath>
#include <fstream>
#include <set>

#include "bench/comm/limits.h"
#include "kernels/base/names.h"

namespace skewbench::bench_comm {
namespace {

/// Bytes of available memory, within a container's limit.
double available_memory() {
  double bytes = INFINITY, value = 0;
  std::ifstream meminfo("/proc/meminfo");
  for (std::string word; meminfo >> word;)
    if (word == "MemAvailable:" && meminfo >> value) bytes = 1024 * value;
  for (const char* limit : {"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"})
    if (std::ifstream(limit) >> value) bytes = std::min(bytes, value);
  return bytes;
}

/// A lower bound of the vectors that this rank keeps in host memory.
int64_t least_host_vectors(const Case& each, const exchange::Placement& placement, const topology::Graph& graph) {
  const bool has_codec = split_argument(each.operation).has_argument;
  int64_t vectors = 1 + (has_codec ? 2 * each.workers : 0);  // the input sequence; a codec's reference
  if (each.memory == "device") return vectors;
  vectors += (each.operation == "exchange" || each.operation == "all_reduce" ? 1 : 2) * placement.local();  // sources, results
  std::set<int> remote_senders;
  for (const auto& [from, to] : graph.edges()) {
    if (!placement.hosts(to)) continue;
    if (each.operation == "relay_sum" || (each.way == "baseline" && each.operation == "gossip")) vectors += 2;
    else if (!placement.hosts(from)) remote_senders.insert(from);
  }
  const bool copies_vectors = each.way != "auto" && each.way != "shared" && !has_codec && each.operation != "all_reduce";
  return vectors + (copies_vectors ? std::ssize(remote_senders) : 0);
}

}  // namespace

std::string exceeded_limit(const Case& each, const exchange::Communicator& communicator, Memory memory) {
  using Edges = NeighbourAlltoallv::Edges;
  const exchange::Placement placement(each.workers, communicator.size(), communicator.rank());
  const topology::Graph graph = each.make_topology().graph(0);
  const exchange::Communicator host(communicator.handle(), exchange::Ranks::of_this_host);
  double needed = static_cast<double>(least_host_vectors(each, placement, graph)) * static_cast<double>(each.bytes);
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &needed, 1, MPI_DOUBLE, MPI_SUM, host.handle()));
  try {
    exchange::agree(communicator, [&] {
      if (each.way == "baseline")
        NeighbourAlltoallv::require_sizes(placement, graph, each.count(), each.operation == "exchange" ? Edges::between_ranks : Edges::all);
      const double available = available_memory();
      REQUIRE(needed <= available, "the case needs at least {} of memory on one host, and {} are available", quantity_text(needed, kSizes),
              quantity_text(available, kSizes));
    });
    // Only an attempt shows whether the system lets ranks read each other's memory.
    if (const auto arena = each.way == "shared" ? exchange::make_arena(communicator, each.way) : nullptr)
      exchange::make_transport(communicator, Memory(*arena), each.way);
  } catch (const Error& limit) {
    return limit.what();
  }
  return each.way == "nccl" ? exchange::why_no_nccl(communicator, memory) : "";
}

}  // namespace skewbench::bench_comm
