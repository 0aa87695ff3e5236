// The table of transports, and the selection of one by name.
#include "comm/exchange/transport.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <map>
#include <set>

#include "base/partial_file.h"
#include "comm/exchange/reordering.h"
#include "kernels/device/device.h"

namespace skewbench::exchange {

int64_t& chunk_bytes() {
  static int64_t bytes = kDefaultChunkBytes;
  return bytes;
}

int64_t Transport::await(int64_t bytes) {
  end_overlap();
  int64_t here = 0;
  const auto has_more = [&] {
    here = progress();
    return here > bytes;
  };
  wait_until(has_more, [this] { return missing(); });
  return here;
}

void Transport::await_release() {
  wait_until([this] { return release(); }, [this] { return missing(); });
}

namespace {

/// CUDA-aware MPI cannot read the memory of an emulated device.
bool needs_staging(Memory memory) {
  return memory.on_device() && (!mpi_reads_device_memory() || device::properties().is_on_cpu);
}

std::unique_ptr<Transport> make_mpi(const Communicator& communicator, Memory memory) {
  return make_mpi_transport(communicator, memory, needs_staging(memory));
}

std::unique_ptr<Transport> make_neighbours(const Communicator& communicator, Memory memory) {
  return make_neighbours_transport(communicator, memory, needs_staging(memory));
}

std::unique_ptr<Transport> make_staged(const Communicator& communicator, Memory memory) {
  return make_mpi_transport(communicator, memory, /*is_staged=*/true);
}

std::unique_ptr<Transport> make_shared_memory(const Communicator& communicator, Memory memory) {
  if (!memory.arena() || communicator.size() == 1) return make_mpi(communicator, memory);
  return make_shared_transport(communicator, memory, communicator.host());
}

std::unique_ptr<Transport> make_auto(const Communicator& communicator, Memory memory) {
  if (communicator.size() == 1) return make_mpi(communicator, memory);
  if (memory.on_device()) {
    if (!device::properties().is_on_cpu && prefers_nccl(communicator, memory, communicator.host()))
      return make_nccl_transport(communicator, memory);
    // Even CUDA-aware Open MPI does not promise that neighbour collectives accept device memory.
    return make_neighbours_transport(communicator, memory, /*is_staged=*/true, communicator.hosts());
  }
  try {
    if (memory.arena()) return make_shared_memory(communicator, memory);
  } catch (const Error&) {  // thrown on every rank, so all fall back together
  }
  return make_neighbours_transport(communicator, memory, /*is_staged=*/false, communicator.hosts());
}

enum class Supports { host, device, both };
enum class ArenaUse { none, optional, required };

struct TransportEntry {
  const char* name;
  const char* description;
  Supports memory;
  ArenaUse arena;
  std::unique_ptr<Transport> (*make)(const Communicator&, Memory);
  std::string (*why_not)(const Communicator&, Memory) = nullptr;

  bool supports(bool on_device) const { return memory != (on_device ? Supports::host : Supports::device); }
};

// To add a transport, implement Transport in a file of its own and add a line here.
constexpr TransportEntry kTransports[] = {
    {"auto", "Shared memory or NCCL on one host, neighbours between hosts", Supports::both, ArenaUse::optional,
     make_auto},
    {"shared", "Shared memory within a host, neighbours between hosts (host only)", Supports::host, ArenaUse::required,
     make_shared_memory},
    {"neighbours", "MPI neighbour collectives, CUDA-aware if available (or neighbors)", Supports::both, ArenaUse::none,
     make_neighbours},
    {"mpi", "MPI point-to-point messages, CUDA-aware if available", Supports::both, ArenaUse::none, make_mpi},
    {"staged", "MPI through page-locked host copies (device only)", Supports::device, ArenaUse::none, make_staged},
    {"nccl", "NCCL, with one GPU per rank (device only)", Supports::device, ArenaUse::none, make_nccl_transport,
     why_no_nccl},
};

const TransportEntry& find_transport(const std::string& name) {
  if (name == "neighbors") return find_transport("neighbours");
  std::vector<std::string> known;
  for (const TransportEntry& entry : kTransports) {
    if (entry.name == name) return entry;
    known.emplace_back(entry.name);
  }
  fail_unknown("transport", name, known);
}

}  // namespace

std::vector<Named> list_transports() {
  std::vector<Named> list;
  for (const TransportEntry& entry : kTransports) list.push_back({entry.name, entry.description});
  return list;
}

std::vector<std::string> transport_names(bool on_device) {
  std::vector<std::string> names;
  for (const TransportEntry& entry : kTransports)
    if (entry.make != make_auto && entry.supports(on_device)) names.emplace_back(entry.name);
  return names;
}

void require_transport(const std::string& name, bool on_device) {
  REQUIRE(find_transport(name).supports(on_device), "transport {} needs vectors on {}; otherwise use {} or auto", name,
          on_device ? "the host" : "a CUDA device", fmt::join(transport_names(on_device), ", "));
}

bool uses_arena(const std::string& name) { return find_transport(name).arena != ArenaUse::none; }

bool forwards_within_hosts(const std::string& name) {
  const TransportEntry& entry = find_transport(name);
  return entry.make == make_auto || entry.make == make_shared_memory;
}

std::unique_ptr<Arena> make_arena(const Communicator& communicator, const std::string& name) {
  const ArenaUse use = find_transport(name).arena;
  if (communicator.size() == 1 || use == ArenaUse::none) return nullptr;
  const std::set<int> hosts(communicator.hosts().begin(), communicator.hosts().end());
  if (use == ArenaUse::optional && std::ssize(hosts) == communicator.size()) return nullptr;
  const int ranks = communicator.host().size();  // each rank maps all their arenas
  std::unique_ptr<Arena> arena;
  try {
    agree(communicator,
          [&] { arena = std::make_unique<Arena>(2 * sysconf(_SC_PHYS_PAGES) / ranks * sysconf(_SC_PAGESIZE)); });
  } catch (const Error&) {
    if (use == ArenaUse::required) throw;
    arena = nullptr;
  }
  return arena;
}

std::unique_ptr<Transport> make_transport(const Communicator& communicator, Memory memory, const std::string& name) {
  require_transport(name, memory.on_device());
  const TransportEntry& entry = find_transport(name);
  const std::string reason = entry.why_not ? entry.why_not(communicator, memory) : "";
  REQUIRE(reason.empty(), "{}", reason);
  return entry.make(communicator, memory);
}

std::string why_unavailable(const Communicator& communicator, Memory memory, const std::string& name) {
  const TransportEntry& entry = find_transport(name);
  try {  // only an attempt shows whether the system lets ranks read each other's memory
    const auto arena = entry.arena == ArenaUse::required ? make_arena(communicator, name) : nullptr;
    if (arena) entry.make(communicator, Memory(*arena));
  } catch (const Error& error) {
    return error.what();
  }
  return entry.why_not ? entry.why_not(communicator, memory) : "";
}

bool prefers_nccl(const Communicator& communicator, Memory memory, const Communicator& host) {
  return host.size() == communicator.size() && why_no_nccl(communicator, memory).empty();
}

std::string find_shared_gpu(const Communicator& communicator, std::string (*gpu_id)()) {
  const auto own_gpu = [&] { return Properties{{"gpu", gpu_id() + " of " + host_name()}}; };
  const std::vector<std::string> gpus = gather_in_world_order(communicator, own_gpu).at("gpu");
  std::map<std::string, std::size_t> rank_of;
  for (std::size_t rank = 0; rank < gpus.size(); ++rank) {
    const auto [other, is_first] = rank_of.emplace(gpus[rank], rank);
    if (!is_first) return fmt::format("ranks {} and {} share GPU {}", other->second, rank, gpus[rank]);
  }
  return "";
}

}  // namespace skewbench::exchange
