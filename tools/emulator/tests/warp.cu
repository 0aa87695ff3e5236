// Executes every supported barrier and warp collective in one block of two warps. Threads pass a word through shared
// memory at each barrier, so a barrier that fails to wait causes a wrong value and a race.
#include "tools/emulator/tests/instructions.h"

namespace skewbench::cuda_on_cpu {

#define PUT(value) put<kWarpThreads>(outputs, value)

// Each thread passes 100 * round + its index to the previous thread, with a barrier before and after the read.
#define PASSED(round, ...)                                         \
  {                                                                \
    words[threadIdx.x] = 100 * (round) + threadIdx.x;              \
    asm volatile(__VA_ARGS__ : "memory");                          \
    const uint32_t word = words[(threadIdx.x + 1) % kWarpThreads]; \
    asm volatile(__VA_ARGS__ : "memory");                          \
    PUT(word);                                                     \
  }

__global__ void barriers(uint32_t three, uint32_t count, uint64_t* __restrict__ outputs) {
  __shared__ uint32_t words[kWarpThreads];
  PASSED(0, "bar.sync 0;" : :)
  PASSED(1, "bar.sync 1, 64;" : :)
  PASSED(2, "bar.sync %0;" : : "r"(three))
  PASSED(3, "bar.sync %0, %1;" : : "r"(three), "r"(count))
  PASSED(4, "bar.cta.sync 4;" : :)
  PASSED(5, "barrier.sync 5;" : :)
  PASSED(6, "barrier.sync 15, 64;" : :)
  PASSED(7, "barrier.sync.aligned 0;" : :)
  PASSED(8, "barrier.cta.sync 6;" : :)
  PASSED(9, "barrier.cta.sync.aligned 7, 64;" : :)
}

// The first warp writes and continues while the second waits for it. The next round waits until the second has read.
#define PRODUCED(round, text)                           \
  {                                                     \
    if (threadIdx.x < 32) {                             \
      words[threadIdx.x] = 100 * (round) + threadIdx.x; \
      asm volatile(text " 1, 64;" : : : "memory");      \
    } else {                                            \
      asm volatile("bar.sync 1, 64;" : : : "memory");   \
      PUT_ALWAYS(words[threadIdx.x - 32])               \
    }                                                   \
    if (threadIdx.x < 32) PUT_ALWAYS(0)                 \
    asm volatile("bar.sync 0;" : : : "memory");         \
    outputs += kWarpThreads;                            \
  }
#define PUT_ALWAYS(value) outputs[threadIdx.x] = value;

__global__ void arrivals(uint64_t* __restrict__ outputs) {
  __shared__ uint32_t words[32];
  PRODUCED(0, "bar.arrive")
  PRODUCED(1, "bar.cta.arrive")
  PRODUCED(2, "barrier.arrive")
  PRODUCED(3, "barrier.arrive.aligned")
  PRODUCED(4, "barrier.cta.arrive")
  PRODUCED(5, "barrier.cta.arrive.aligned")
}

#define REDUCED(text, aligned, operands)                                                                  \
  {                                                                                                       \
    uint32_t result;                                                                                      \
    asm volatile("{ .reg .pred p, q; setp.ne.u32 q, %1, 0; " text ".and" aligned ".pred p, " operands     \
                 "; selp.u32 %0, 1, 0, p; }"                                                              \
                 : "=r"(result)                                                                           \
                 : "r"(holds));                                                                           \
    PUT(result);                                                                                          \
    asm volatile("{ .reg .pred p, q; setp.ne.u32 q, %1, 0; " text ".or" aligned ".pred p, " operands      \
                 "; selp.u32 %0, 1, 0, p; }"                                                              \
                 : "=r"(result)                                                                           \
                 : "r"(holds));                                                                           \
    PUT(result);                                                                                          \
    asm volatile("{ .reg .pred q; setp.ne.u32 q, %1, 0; " text ".popc" aligned ".u32 %0, " operands "; }" \
                 : "=r"(result)                                                                           \
                 : "r"(holds));                                                                           \
    PUT(result);                                                                                          \
  }

// The predicate holds in the threads from `from` to `to`.
__global__ void reductions(uint32_t from, uint32_t to, uint64_t* __restrict__ outputs) {
  const uint32_t holds = threadIdx.x >= from && threadIdx.x < to;
  REDUCED("bar.red", "", "0, q")
  REDUCED("bar.red", "", "2, 64, !q")
  REDUCED("bar.cta.red", "", "3, q")
  REDUCED("barrier.red", "", "4, q")
  REDUCED("barrier.cta.red", "", "5, 64, q")
  REDUCED("barrier.red", ".aligned", "0, q")
  REDUCED("barrier.cta.red", ".aligned", "1, q")
}

#define SHUFFLED(mode, lane, clamp, mask)                                                               \
  {                                                                                                     \
    uint32_t value, in_range;                                                                           \
    asm volatile("{ .reg .pred p; shfl.sync." mode ".b32 %0|p, %2, %3, %4, %5; selp.u32 %1, 1, 0, p; }" \
                 : "=r"(value), "=r"(in_range)                                                          \
                 : "r"(1000 + threadIdx.x), "r"(lane), "r"(clamp), "r"(mask));                          \
    PUT(value);                                                                                         \
    PUT(in_range);                                                                                      \
    asm volatile("shfl.sync." mode ".b32 %0, %1, %2, %3, %4;"                                           \
                 : "=r"(value)                                                                          \
                 : "r"(2000 + threadIdx.x), "r"(lane), "r"(clamp), "r"(mask));                          \
    PUT(value);                                                                                         \
  }

/// Covers 4 modes, 7 lane operands and 4 segment widths, then shuffles within half a warp.
__global__ void shuffles(uint64_t* __restrict__ outputs) {
  for (uint32_t width = 4; width <= 32; width *= 2)
    for (uint32_t lane = 0; lane < 7; ++lane) {
      const uint32_t segment = (32 - width) << 8, by = lane == 6 ? 40 : 3 * lane;
      SHUFFLED("up", by, segment, 0xffffffffu)
      SHUFFLED("down", by, segment | 31, 0xffffffffu)
      SHUFFLED("bfly", by, segment | 31, 0xffffffffu)
      SHUFFLED("idx", by + threadIdx.x % 2, segment | 31, 0xffffffffu)
    }
  const uint32_t half = threadIdx.x % 32 < 16 ? 0x0000ffffu : 0xffff0000u;
  if (threadIdx.x % 32 < 16)
    SHUFFLED("bfly", 5, 31, half)
  else
    SHUFFLED("bfly", 9, 31, half)
}

#define VOTED(predicate, mask)                                                                                    \
  {                                                                                                               \
    uint32_t any, all, uniform, lanes;                                                                            \
    asm volatile(                                                                                                 \
        "{ .reg .pred p, q; setp.ne.u32 q, %4, 0; vote.sync.any.pred p, q, %5; selp.u32 %0, 1, 0, p;"             \
        " vote.sync.all.pred p, !q, %5; selp.u32 %1, 1, 0, p; vote.sync.uni.pred p, q, %5; selp.u32 %2, 1, 0, p;" \
        " vote.sync.ballot.b32 %3, q, %5; }"                                                                      \
        : "=r"(any), "=r"(all), "=r"(uniform), "=r"(lanes)                                                        \
        : "r"(uint32_t{predicate}), "r"(mask));                                                                   \
    PUT(any);                                                                                                     \
    PUT(all);                                                                                                     \
    PUT(uniform);                                                                                                 \
    PUT(lanes);                                                                                                   \
  }
#define VOTES(mask, value) VOTED((value) % 3 == 0, mask) VOTED((value) >= 0, mask) VOTED((value) > 1000, mask)

/// Runs with all lanes, then with odd and even lanes separately. `values` has one entry per thread.
__global__ void votes(const int32_t* values, uint64_t* __restrict__ outputs) {
  const int32_t value = values[threadIdx.x];
  VOTES(0xffffffffu, value);
  if (threadIdx.x % 2 == 0) {
    VOTES(0x55555555u, value);
  } else {
    VOTES(0xaaaaaaaau, value);
  }
}

/// Lanes exit in groups of 8. The remaining ones exchange words across a warp barrier.
__global__ void lanes(uint64_t* __restrict__ outputs) {
  __shared__ uint32_t words[kWarpThreads];
  const uint32_t lane = threadIdx.x % 32, first = threadIdx.x - lane;
  uint32_t lane_id;
  asm volatile("mov.u32 %0, %%laneid;" : "=r"(lane_id));
  PUT(lane_id);
  PUT(static_cast<uint32_t>(warpSize));
  for (uint32_t stays = 32; stays > 0; stays -= 8) {
    if (lane >= stays) return;
    asm volatile("bar.sync 0;" : : : "memory");  // the others have returned
    const uint32_t mask = stays == 32 ? 0xffffffffu : (1u << stays) - 1;
    asm volatile("bar.warp.sync %0;" : : "r"(mask) : "memory");
    words[threadIdx.x] = 10 * threadIdx.x + stays;
    asm volatile("bar.warp.sync %0;" : : "r"(mask) : "memory");
    PUT(words[first + (lane + 1) % stays]);
    asm volatile("bar.warp.sync %0;" : : "r"(mask) : "memory");  // all have read before the next round writes
  }
}

}  // namespace skewbench::cuda_on_cpu
