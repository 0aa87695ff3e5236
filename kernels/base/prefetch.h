// Software prefetching, for loops that visit more vectors in turn than the processor can follow by itself.
#pragma once

#include <cstdint>

namespace skewbench {

/// Prefetches the cache line that lies `bytes` after `at` into the second-level cache. That address need not exist.
inline void prefetch(const void* at, std::uintptr_t bytes) {
  __builtin_prefetch(reinterpret_cast<const void*>(reinterpret_cast<std::uintptr_t>(at) + bytes), /*write=*/0,
                     /*locality=*/2);
}

}  // namespace skewbench
