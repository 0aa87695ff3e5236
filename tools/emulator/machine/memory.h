// Memory accesses of translated code.
//
// Values that are constant during a launch (the modes and the offsets of device and shared memory) are kept in local
// variables. An unchecked access is then one register test and one move.
#pragma once

#include "tools/emulator/machine/thread.h"

namespace skewbench::cuda_on_cpu {

struct Memory {
  explicit Memory(Thread& owner)
      : thread(owner), mode_bits(modes), base(device_base), offset(device_offset), shared(owner.shared) {}

  Thread& thread;
  const uint32_t mode_bits;
  const uint64_t base, offset;
  std::byte* const shared;

  template <Space space>
  std::byte* at(uint64_t address) const {
    if constexpr (space == Space::global) return reinterpret_cast<std::byte*>(address + offset);
    if constexpr (space == Space::shared) return shared + static_cast<uint32_t>(address);
    if constexpr (space == Space::generic)
      return reinterpret_cast<std::byte*>(address - base < kDeviceWindow ? address + offset : address);
    return reinterpret_cast<std::byte*>(address);  // local memory is on the fibre's stack
  }

  template <Space space, class T, Access access = Access::read>
  T load(uint64_t address, const SourceLine* location) const {
    if (__builtin_expect(mode_bits != 0, 0)) inspect(thread, space, address, sizeof(T), access, location);
    T value;
    __builtin_memcpy(&value, at<space>(address), sizeof(T));
    return value;
  }

  template <Space space, class T, Access access = Access::write>
  void store(uint64_t address, T value, const SourceLine* location) const {
    if (__builtin_expect(mode_bits != 0, 0)) {
      const T stored = value;  // a copy, so that `value` itself stays in a register
      inspect(thread, space, address, sizeof(T), access, location, &stored);
    }
    __builtin_memcpy(at<space>(address), &value, sizeof(T));
  }

  /// Atomically replaces the value with update(value) and returns the old one. Blocks may run on several cores.
  template <Space space, class T, class Update>
  T atomic(uint64_t address, Update update, const SourceLine* location) const {
    if (__builtin_expect(mode_bits != 0, 0)) inspect(thread, space, address, sizeof(T), Access::atomic, location);
    T* const where = reinterpret_cast<T*>(at<space>(address));
    T before, after;
    __atomic_load(where, &before, __ATOMIC_RELAXED);
    do after = update(before);
    while (!__atomic_compare_exchange(where, &before, &after, true, __ATOMIC_SEQ_CST, __ATOMIC_RELAXED));
    return before;
  }

  void fence() const {
    if (__builtin_expect(mode_bits & kChecks, 0)) cuda_on_cpu::fence(thread);
  }

  /// Called at the start of each basic block.
  void count(uint32_t instructions, uint32_t ptx_line) const {
    if (__builtin_expect(mode_bits & kCounts, 0)) count_instructions(thread, instructions, ptx_line);
  }
};

/// Accesses a kernel or function parameter. Parameters are private to the thread and need no checks.
template <class T>
inline T read_parameter(const void* from) {
  T value;
  __builtin_memcpy(&value, from, sizeof(T));
  return value;
}

template <class T>
inline void write_parameter(void* to, T value) {
  __builtin_memcpy(to, &value, sizeof(T));
}

/// Converts between host pointers and the addresses of local memory, parameters and generic shared memory.
inline uint64_t address_of(const void* host) { return reinterpret_cast<uint64_t>(host); }
inline std::byte* pointer_to(uint64_t address) { return reinterpret_cast<std::byte*>(address); }

}  // namespace skewbench::cuda_on_cpu
