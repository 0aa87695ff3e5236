#include "tools/emulator/runtime/device_memory.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <map>

#include "tools/emulator/machine/block_checks.h"
#include "tools/emulator/machine/settings.h"
#include "tools/emulator/machine/thread.h"
#include "tools/emulator/runtime/fault_handler.h"

namespace skewbench::cuda_on_cpu {

uint64_t device_base = 0;
uint64_t device_offset = 0;

namespace {

constexpr uint64_t kAlignment = 256;
constexpr uint64_t kGap = 1024;  // keeps a small overrun from reaching the next allocation

[[noreturn]] void fail_setup(const char* call) {
  std::fprintf(stderr, "CUDA on the CPU: device memory cannot be set up: %s: %s\n", call, std::strerror(errno));
  std::_Exit(2);
}

class DeviceMemory {
 public:
  DeviceMemory() {
    // Freed addresses are not reused soon, so the address range is larger than the memory.
    const uint64_t page = getpagesize();
    range_bytes_ =
        std::min(kDeviceWindow / 2, (4 * settings().memory_bytes + page - 1) / page * page + (uint64_t{1} << 30));
    constexpr int kReserve = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
    void* const window = mmap(nullptr, kDeviceWindow, PROT_NONE, kReserve, -1, 0);
    void* const view = mmap(nullptr, kDeviceWindow, PROT_NONE, kReserve, -1, 0);
    if (window == MAP_FAILED || view == MAP_FAILED) fail_setup("mmap");
    if (mprotect(view, range_bytes_, PROT_READ | PROT_WRITE) != 0) fail_setup("mprotect");
    device_base = reinterpret_cast<uint64_t>(window);
    device_offset = reinterpret_cast<uint64_t>(view) - device_base;
    install_fault_handler();
    free_[device_base + kGap] = device_base + range_bytes_ - kGap;
  }

  uint64_t allocate(uint64_t bytes, bool is_variable) {
    if (bytes == 0 || bytes > settings().memory_bytes - used_) return 0;
    const uint64_t needed = (bytes + kAlignment - 1) / kAlignment * kAlignment + kGap;
    auto range = first_fit(needed);
    while (range == free_.end() && !freed_.empty()) {
      reuse(freed_.front());
      freed_.pop_front();
      range = first_fit(needed);
    }
    if (range == free_.end()) return 0;
    const auto [begin, end] = *range;
    free_.erase(range);
    if (end - begin > needed) free_[begin + needed] = end;
    allocations_[begin] = {begin, bytes, is_variable};
    used_ += bytes;
    std::memset(host_view(begin), 0xFF, bytes);
    return begin;
  }

  bool release(uint64_t address) {
    const auto found = allocations_.find(address);
    if (found == allocations_.end() || found->second.is_variable) return false;
    const Allocation freed = found->second;
    allocations_.erase(found);
    used_ -= freed.bytes;
    freed_.push_back(freed);
    // Return whole pages to the system.
    const uint64_t page = getpagesize();
    const uint64_t begin = (freed.begin + page - 1) / page * page, end = freed.end() / page * page;
    drop_global_cells(freed);
    if (end > begin) madvise(host_view(begin), end - begin, MADV_DONTNEED);
    return true;
  }

  const Allocation* find(uint64_t address) const {
    const Allocation* before = last_at_or_before(address);
    return before != nullptr && address < before->end() ? before : nullptr;
  }

  std::string describe(uint64_t address) const {
    for (auto freed = freed_.rbegin(); freed != freed_.rend(); ++freed)
      if (address >= freed->begin && address < freed->end())
        return fmt::format("{} bytes into an allocation of {} bytes that was freed", address - freed->begin,
                           freed->bytes);
    const Allocation* before = last_at_or_before(address);
    if (before != nullptr && address < before->end())
      return fmt::format("{} bytes into an allocation of {} bytes", address - before->begin, before->bytes);
    const auto after = allocations_.upper_bound(address);
    const uint64_t behind = before != nullptr ? address - before->end() : UINT64_MAX;
    const uint64_t ahead = after != allocations_.end() ? after->first - address : UINT64_MAX;
    if (behind <= ahead && behind < UINT64_MAX)
      return fmt::format("{} bytes past the end of an allocation of {} bytes", behind, before->bytes);
    if (ahead < UINT64_MAX) return fmt::format("{} bytes before an allocation of {} bytes", ahead, after->second.bytes);
    return "outside any allocation";
  }

  uint64_t used() const { return used_; }
  uint64_t range_bytes() const { return range_bytes_; }

 private:
  using Ranges = std::map<uint64_t, uint64_t>;  // begin to end

  Ranges::iterator first_fit(uint64_t needed) {
    auto range = free_.begin();
    while (range != free_.end() && range->second - range->first < needed) ++range;
    return range;
  }

  void reuse(const Allocation& freed) {
    uint64_t begin = freed.begin, end = begin + (freed.bytes + kAlignment - 1) / kAlignment * kAlignment + kGap;
    auto next = free_.lower_bound(begin);
    if (next != free_.begin() && std::prev(next)->second == begin) {
      begin = std::prev(next)->first;
      free_.erase(std::prev(next));
    }
    if (next != free_.end() && next->first == end) {
      end = next->second;
      free_.erase(next);
    }
    free_[begin] = end;
  }

  const Allocation* last_at_or_before(uint64_t address) const {
    const auto next = allocations_.upper_bound(address);
    return next == allocations_.begin() ? nullptr : &std::prev(next)->second;
  }

  uint64_t range_bytes_ = 0, used_ = 0;
  std::map<uint64_t, Allocation> allocations_;
  std::deque<Allocation> freed_;  // oldest first; not yet reused
  Ranges free_;
};

DeviceMemory& memory() {
  static DeviceMemory& all = *new DeviceMemory;  // never destroyed: other static objects may hold device memory
  return all;
}

}  // namespace

uint64_t allocate_device(uint64_t bytes, bool is_variable) { return memory().allocate(bytes, is_variable); }
bool release_device(uint64_t address) { return memory().release(address); }
const Allocation* find_allocation(uint64_t address) { return memory().find(address); }
std::string describe_address(uint64_t address) { return memory().describe(address); }
bool is_device_address(uint64_t address) { return memory().range_bytes() > 0 && address - device_base < kDeviceWindow; }
std::byte* host_view(uint64_t address) { return reinterpret_cast<std::byte*>(address + device_offset); }
uint64_t device_bytes_used() { return memory().used(); }
uint64_t device_bytes_total() { return settings().memory_bytes; }
uint64_t device_range_bytes() { return memory().range_bytes(); }

namespace {

// Begin and end of each range.
std::map<uint64_t, uint64_t>& ranges() {
  static std::map<uint64_t, uint64_t>& all = *new std::map<uint64_t, uint64_t>;
  return all;
}

uint64_t to_address(const void* pointer) { return reinterpret_cast<uint64_t>(pointer); }

}  // namespace

void* allocate_pinned(uint64_t bytes) {
  const uint64_t page = getpagesize();
  if (bytes > uint64_t{1} << 46) return nullptr;
  void* const memory = std::aligned_alloc(page, (bytes + page - 1) / page * page);
  if (memory != nullptr) ranges()[to_address(memory)] = to_address(memory) + bytes;
  return memory;
}

bool release_pinned(void* pointer) {
  if (ranges().erase(to_address(pointer)) == 0) return false;
  std::free(pointer);
  return true;
}

bool is_pinned(const void* pointer, uint64_t bytes) {
  const auto next = ranges().upper_bound(to_address(pointer));
  return next != ranges().begin() && to_address(pointer) + bytes <= std::prev(next)->second;
}

}  // namespace skewbench::cuda_on_cpu
