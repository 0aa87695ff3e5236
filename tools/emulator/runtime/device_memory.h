// Device memory for cudaMalloc. Its addresses are mapped without access rights, so host code that touches them crashes,
// as with a GPU. The data is stored at address + device_offset (thread.h).
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

namespace skewbench::cuda_on_cpu {

struct Allocation {
  uint64_t begin = 0, bytes = 0;
  bool is_variable = false;  ///< a device variable, which is never freed
  uint64_t end() const { return begin + bytes; }
};

/// Allocates 256-byte aligned memory filled with 0xFF, at least kGap bytes from other allocations.
/// Returns 0 if out of memory.
uint64_t allocate_device(uint64_t bytes, bool is_variable = false);
/// Returns false unless a releasable allocation starts at `address`.
bool release_device(uint64_t address);

/// Returns the allocation that contains `address`, or null.
const Allocation* find_allocation(uint64_t address);

/// For reports: "16 bytes past the end of an allocation of 1024 bytes at 0x..."
std::string describe_address(uint64_t address);

bool is_device_address(uint64_t address);
std::byte* host_view(uint64_t address);

uint64_t device_bytes_used();
uint64_t device_bytes_total();
/// Addresses [device_base, device_base + device_range_bytes()) may be handed out.
uint64_t device_range_bytes();

// Page-locked host memory, which copies need in order to be asynchronous.

/// Returns null if out of memory.
void* allocate_pinned(uint64_t bytes);
/// Returns false unless an allocation starts at `pointer`.
bool release_pinned(void* pointer);

/// Whether the whole range is page-locked.
bool is_pinned(const void* pointer, uint64_t bytes);

}  // namespace skewbench::cuda_on_cpu
