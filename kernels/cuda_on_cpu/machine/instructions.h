// Support functions for translated code: device printf and assert, the clock, and collectives built on exchange().
#pragma once

#include "kernels/cuda_on_cpu/machine/half.h"
#include "kernels/cuda_on_cpu/machine/memory.h"

namespace skewbench::cuda_on_cpu {

/// vprintf: `format` and `arguments` hold the addresses of the format string and the arguments.
/// `result` receives the argument count.
void device_printf(Thread& thread, std::byte* result, const std::byte* format, const std::byte* arguments);

/// __assertfail(message, file, line, function, character size): reports a finding with the assertion's text.
[[noreturn]] void device_assert_failed(Thread& thread, const std::byte* message, const std::byte* file,
                                       const std::byte* line, const std::byte* function, const std::byte* character,
                                       const SourceLine* location);

/// Returns monotonic nanoseconds, for %clock and %globaltimer.
uint64_t clock_ticks();

inline uint32_t warp_count(const Thread& thread) {
  return (thread.ntid[0] * thread.ntid[1] * thread.ntid[2] + 31) / 32;
}

/// match.any: the members that have this lane's value.
inline uint32_t lanes_with_value(Thread& thread, uint64_t value, uint32_t mask, uint32_t& members,
                                 const SourceLine* location) {
  const Gathered all = exchange(thread, mask, value, location);
  members = all.members;
  uint32_t same = 0;
  for (uint32_t lane = 0; lane < 32; ++lane)
    if ((members >> lane & 1) != 0 && all.values[lane] == value) same |= 1u << lane;
  return same;
}

/// redux: combine(... combine(a, b) ..., z) over the members' values.
template <class T, class Combine>
inline T reduced(Thread& thread, T value, uint32_t mask, Combine combine, const SourceLine* location) {
  const auto [values, members] = exchange(thread, mask, uint64_t(value), location);
  uint32_t lane = uint32_t(__builtin_ctz(members));
  T result = T(values[lane]);
  while (++lane < 32)
    if ((members >> lane & 1) != 0) result = combine(result, T(values[lane]));
  return result;
}

}  // namespace skewbench::cuda_on_cpu
