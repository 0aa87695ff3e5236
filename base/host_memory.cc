#include "base/host_memory.h"

#include <fmt/format.h>
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <fstream>

#include "base/names.h"

namespace skewbench {
namespace {

/// Returns the number after the word `key` in a file of the kernel, or its first one without a key.
double kernel_number(const std::filesystem::path& path, std::string_view key, double otherwise) {
  std::ifstream file(path);
  for (std::string word; word != key && file >> word;) {
  }
  double value = 0;
  return file >> value ? value : otherwise;
}

double process_bytes(std::string_view key) { return 1024 * kernel_number("/proc/self/status", key, 0); }

double free_in_control_group(const std::filesystem::path& folder, double free_swap) {
  const auto limit = [&](const char* name) { return kernel_number(folder / name, "", INFINITY); };
  const auto used = [&](const char* key) { return kernel_number(folder / "memory.stat", key, 0); };
  const double version2 = limit("memory.max") + std::min(free_swap, limit("memory.swap.max"));
  const double version1 = std::min(limit("memory.limit_in_bytes") + free_swap, limit("memory.memsw.limit_in_bytes"));
  return std::min(version2 - used("anon") - used("shmem"), version1 - used("total_rss") - used("total_shmem"));
}

FreeMemory least_memory(const FreeMemory& one, const FreeMemory& other) {
  return other.bytes < one.bytes ? other : one;
}

void throw_out_of_memory() {
  std::set_new_handler(nullptr);  // the message needs memory too
  const FreeMemory free = least_memory(free_on_host(), free_within_ulimit());
  const OutOfMemory error(fmt::format("out of memory: the process holds {} and needs more, but {}",
                                      quantity_text(process_bytes("VmRSS:"), kSizes), free.text()));
  explain_failed_allocations();
  throw error;
}

}  // namespace

std::string FreeMemory::text() const {
  return fmt::format("{} leaves {}", limit, quantity_text(std::max(bytes, 0.0), kSizes));
}

FreeMemory free_on_host(Swap swap) {
  const double free_swap = swap == Swap::included ? 1024 * kernel_number("/proc/meminfo", "SwapFree:", 0) : 0;
  FreeMemory free{1024 * kernel_number("/proc/meminfo", "MemAvailable:", INFINITY) + free_swap, "the machine"};
  std::ifstream groups("/proc/self/cgroup");
  for (std::string id, controllers, place;
       std::getline(groups, id, ':') && std::getline(groups, controllers, ':') && std::getline(groups, place);) {
    if (!controllers.empty() && !fmt::format(",{},", controllers).contains(",memory,")) continue;
    for (std::filesystem::path folder = fmt::format("/sys/fs/cgroup/{}{}", controllers, place); folder != "/sys/fs";
         folder = folder.parent_path())
      free = least_memory(free, {free_in_control_group(folder, free_swap), "the limit of the job or container"});
  }
  return free;
}

FreeMemory free_within_ulimit() {
  rlimit addresses{}, data{};
  getrlimit(RLIMIT_AS, &addresses);
  getrlimit(RLIMIT_DATA, &data);
  return least_memory({static_cast<double>(addresses.rlim_cur) - process_bytes("VmSize:"), "ulimit -v"},
                      {static_cast<double>(data.rlim_cur) - process_bytes("VmData:"), "ulimit -d"});
}

void require_host_memory(int64_t bytes) {
  static std::atomic<int64_t> unchecked = 0;  // bytes that may be requested before the system is asked again
  if (unchecked.fetch_sub(bytes) >= bytes) return;
  const FreeMemory free = least_memory(free_on_host(), free_within_ulimit());
  const double rest = free.bytes - static_cast<double>(bytes);
  if (rest < 0)
    throw OutOfMemory(fmt::format("out of memory: the process holds {} and needs at least {} more, but {}",
                                  quantity_text(process_bytes("VmRSS:"), kSizes),
                                  quantity_text(static_cast<double>(bytes), kSizes), free.text()));
  unchecked = static_cast<int64_t>(rest / 64);
}

void explain_failed_allocations() { std::set_new_handler(throw_out_of_memory); }

}  // namespace skewbench
