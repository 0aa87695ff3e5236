#include "kernels/cuda_on_cpu/machine/counts.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <bit>
#include <cstdio>
#include <cstdlib>
#include <map>

#include "kernels/base/error.h"
#include "kernels/cuda_on_cpu/machine/block.h"
#include "kernels/cuda_on_cpu/machine/report.h"
#include "kernels/cuda_on_cpu/runtime/device_memory.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr uint32_t kLaunchBits = (1u << 28) - 1;

/// Tracks the device bytes that a launch accessed. Each four bytes have a word with a 28-bit launch number and one bit
/// per byte, so nothing needs clearing between launches.
class TouchedBytes {
 public:
  TouchedBytes() {
    void* const memory =
        mmap(nullptr, device_range_bytes(), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    REQUIRE(memory != MAP_FAILED, "cannot reserve {} bytes of address space for counting", device_range_bytes());
    words_ = static_cast<std::atomic<uint32_t>*>(memory);
  }

  /// Returns the number of bytes accessed for the first time.
  uint32_t touch(uint64_t offset, uint32_t bytes, uint32_t launch) {
    uint32_t found = 0;
    for (uint64_t word = offset / 4; word <= (offset + bytes - 1) / 4; ++word) {
      const uint64_t first = std::max(offset, 4 * word), end = std::min(offset + bytes, 4 * word + 4);
      const uint32_t mask = ((1u << (end - first)) - 1) << first % 4;
      uint32_t before = words_[word].load(std::memory_order_relaxed), after;
      do after = (before >> 4 == launch ? before : launch << 4) | mask;
      while (!words_[word].compare_exchange_weak(before, after, std::memory_order_relaxed));
      found +=
          static_cast<uint32_t>(std::popcount(after) - std::popcount(before >> 4 == launch ? before : launch << 4));
    }
    return found;
  }

 private:
  std::atomic<uint32_t>* words_;
};

struct Field {
  const char* name;
  uint64_t Counts::* value;
};
constexpr Field kFields[] = {
    {"launches", &Counts::launches},
    {"instructions", &Counts::instructions},
    {"global_bytes_read", &Counts::global_bytes_read},
    {"global_bytes_written", &Counts::global_bytes_written},
    {"shared_bytes_read", &Counts::shared_bytes_read},
    {"shared_bytes_written", &Counts::shared_bytes_written},
    {"local_bytes_read", &Counts::local_bytes_read},
    {"local_bytes_written", &Counts::local_bytes_written},
    {"distinct_bytes_read", &Counts::distinct_bytes_read},
    {"distinct_bytes_written", &Counts::distinct_bytes_written},
};

std::map<std::string, Counts>& by_kernel() {
  static auto& all = *new std::map<std::string, Counts>;  // written when the program ends
  return all;
}

void write_file() {
  std::string path = settings().counts_file;
  if (const std::size_t at = path.find("%p"); at != std::string::npos) path.replace(at, 2, std::to_string(getpid()));
  std::FILE* const file = std::fopen(path.c_str(), "w");
  if (file == nullptr) {
    std::fprintf(stderr, "CUDA on the CPU: SKEWBENCH_CUDA_COUNTS=%s cannot be written\n", path.c_str());
    return;
  }
  fmt::print(file, "kernel");
  for (const Field& field : kFields) fmt::print(file, "\t{}", field.name);
  for (const auto& [name, counts] : by_kernel()) {
    fmt::print(file, "\n{}", demangled(name.c_str()));
    for (const Field& field : kFields) fmt::print(file, "\t{}", counts.*field.value);
  }
  fmt::print(file, "\n");
  std::fclose(file);
}

}  // namespace

void Counts::add(const Counts& other) {
  for (const Field& field : kFields) this->*field.value += other.*field.value;
}

void count_access(Counts& counts, uint32_t launch, Space space, uint64_t address, uint32_t bytes, Access access) {
  static TouchedBytes read, written;
  const uint32_t reads = cuda_on_cpu::reads(access) ? bytes : 0, writes = cuda_on_cpu::writes(access) ? bytes : 0;
  switch (space) {
    case Space::global:
      counts.global_bytes_read += reads;
      counts.global_bytes_written += writes;
      if (address - device_base >= device_range_bytes()) return;  // a fault, unless checks find it first
      if (reads > 0) counts.distinct_bytes_read += read.touch(address - device_base, bytes, launch & kLaunchBits);
      if (writes > 0)
        counts.distinct_bytes_written += written.touch(address - device_base, bytes, launch & kLaunchBits);
      return;
    case Space::shared:
      counts.shared_bytes_read += reads;
      counts.shared_bytes_written += writes;
      return;
    case Space::local:
    case Space::generic:
      counts.local_bytes_read += reads;
      counts.local_bytes_written += writes;
      return;
  }
}

void report_launch(const LaunchReport& report) {
  if (on_launch != nullptr) on_launch(report);
  if (settings().counts_file.empty()) return;
  static const int registered = std::atexit(write_file);
  (void)registered;
  by_kernel()[report.kernel].add(report.counts);
}

}  // namespace skewbench::cuda_on_cpu
