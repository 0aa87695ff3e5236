// Races in shared memory that a block barrier or __syncwarp() would prevent.
// Also covers synchronisation of only some threads, by partial masks and named barriers.
#include "tools/emulator/tests/bugs.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr int kBlock = 64;  // two warps

BUG(write_then_read, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory at offset",
    "by thread (", "shared_races.cu:") {
  __shared__ float s[kBlock];
  clear(s);
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  if (!kBug) __syncthreads();
  data[t] = s[kBlock - 1 - t];
}

BUG(read_then_write, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "shared_races.cu:") {
  __shared__ float s[kBlock];
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  __syncthreads();
  const float other = s[kBlock - 1 - t];
  if (!kBug) __syncthreads();
  s[t] = other;
  data[t] = s[t];
}

BUG(write_then_write, 1, kBlock, cudaErrorLaunchFailure, "race: a write of 4 bytes of shared memory at offset 0",
    "a write by thread (") {
  __shared__ float s[1];
  const int t = static_cast<int>(threadIdx.x);
  if (t % 32 == 0 && (kBug || t == 0)) s[0] = data[t];
  __syncthreads();
  data[t] = s[0];
}

// Lanes of one warp may store the same value in one instruction. Two warps, or different values, are a race.
BUG(write_the_same, 1, kBlock, cudaErrorLaunchFailure, "race: a write of 4 bytes of shared memory at offset 0",
    "a write by thread (") {
  __shared__ volatile float s[1];  // volatile keeps the compiler from forwarding the value
  if (kBug || threadIdx.x < 32) s[0] = 1;
  __syncthreads();
  data[threadIdx.x] = s[0];
}

BUG(lanes_write, 1, kBlock, cudaErrorLaunchFailure, "race: a write of 4 bytes of shared memory at offset 0",
    "a write by thread (") {
  __shared__ volatile float s[1];
  if (threadIdx.x < 32) s[0] = kBug ? data[threadIdx.x] : data[5];
  __syncthreads();
  data[32 + threadIdx.x] = s[0];
}

BUG(within_a_warp, 1, 32, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float s[32];
  clear(s);
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  if (!kBug) __syncwarp();
  data[t] = s[31 - t];
}

BUG(within_a_warp_read_then_write, 1, 32, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float s[32];
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  __syncwarp();
  const float other = s[31 - t];
  if (!kBug) __syncwarp();
  s[t] = other;
  data[t] = s[t];
}

// A warp's collective orders that warp and no other.
BUG(warp_collective_for_a_block, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float s[kBlock];
  clear(s);
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  const float sum = __shfl_xor_sync(~0u, data[t], 1);
  data[t] = sum + s[kBug ? kBlock - 1 - t : t ^ 1];
}

// Every thread reads the word before one writes it. The last to resume after the barrier is 94 in forward order and
// 1 in reversed.
template <bool kBug, unsigned writer>
__global__ void broadcast_then_write(float* data) {
  __shared__ float s[1];
  if (threadIdx.x == 0) s[0] = data[0];
  __syncthreads();
  const float value = s[0];
  if (!kBug) __syncthreads();
  if (threadIdx.x == writer) s[0] = value + 1;
  data[threadIdx.x] = value;
}

// The second iteration overwrites data that other threads are still reading in the first.
BUG(loop_without_second_barrier, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float s[kBlock];
  const int t = static_cast<int>(threadIdx.x);
  float sum = 0;
  for (int round = 0; round < 3; ++round) {
    s[t] = data[round * kBlock + t];
    __syncthreads();
    sum += s[kBlock - 1 - t];
    if (!kBug) __syncthreads();
  }
  data[t] = sum;
}

BUG(sixteen_bytes, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float4 s[kBlock];
  clear(s);
  const int t = static_cast<int>(threadIdx.x);
  s[t] = make_float4(data[t], 1, 2, 3);
  if (!kBug) __syncthreads();
  data[t] = reinterpret_cast<const float*>(s)[4 * (kBlock - 1 - t) + 3];
}

// Returned threads count as having passed every barrier, and their writes are visible.
BUG(some_have_returned, 1, kBlock, cudaErrorLaunchFailure, "race: a ", "of shared memory") {
  __shared__ float s[kBlock];
  clear(s);
  const int t = static_cast<int>(threadIdx.x);
  s[t] = data[t];
  if (t >= 40) return;
  if (!kBug) __syncthreads();
  data[t] = s[kBlock - 1 - t];
}

// --- partial synchronisation

BUG(half_of_a_warp, 1, 32, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[32];
  clear(s);
  const unsigned t = threadIdx.x;
  s[t] = data[t];
  __syncwarp(t < 16 ? 0x0000FFFFu : 0xFFFF0000u);
  data[t] = s[kBug ? t ^ 16 : t ^ 1];
}

// Lane 0 synchronises with lane 1, then lane 1 with lane 2. In the opposite order, lanes 0 and 2 stay unordered.
BUG(transitive_order, 1, 32, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[1];
  clear(s);
  const unsigned t = threadIdx.x;
  if (t == 0) s[0] = data[0];
  if (kBug && (t == 1 || t == 2)) __syncwarp(0x6);
  if (t <= 1) __syncwarp(0x3);
  if (!kBug && (t == 1 || t == 2)) __syncwarp(0x6);
  if (t == 2) data[1] = s[0];
}

// A block barrier extends a half-warp's ordering to the other warps.
BUG(half_then_block, 1, 64, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[64];
  clear(s);
  const unsigned t = threadIdx.x;
  s[t] = data[t];
  const unsigned mask = t % 32 < 16 ? 0x0000FFFFu : 0xFFFF0000u;
  __syncwarp(mask);
  const float near = s[t ^ 1];
  if (!kBug) __syncthreads();
  data[t] = near + s[t ^ 32];
}

constexpr int kFull = 1, kEmpty = 2;

// Warp 0 writes and warp 1 reads, for several rounds. With `kBug`, warp 0 writes again before warp 1 signals.
BUG(producer_and_consumer, 2, 64, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[32];
  clear(s);
  const unsigned lane = threadIdx.x % 32;
  float sum = 0;
  for (int round = 0; round < 4; ++round) {
    if (threadIdx.x < 32) {
      if (!kBug && round > 0) sync(kEmpty, 64);
      s[lane] = data[32 * round + lane];
      if (kBug && round > 0) sync(kEmpty, 64);
      arrive(kFull, 64);
    } else {
      sync(kFull, 64);
      sum += s[31 - lane];
      if (round < 3) arrive(kEmpty, 64);
    }
  }
  if (threadIdx.x >= 32) data[128 + 32 * blockIdx.x + lane] = sum;
}

// The producer does not signal that it has written.
BUG(consumer_does_not_wait, 1, 64, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[32];
  clear(s);
  const unsigned lane = threadIdx.x % 32;
  if (threadIdx.x < 32) {
    s[lane] = data[lane];
    arrive(kFull, 64);
  } else {
    if (kBug) __syncwarp();
    if (!kBug) sync(kFull, 64);
    data[64 + lane] = s[31 - lane];
    if (kBug) sync(kFull, 64);
  }
}

// bar.arrive releases but does not acquire.
BUG(arrive_does_not_acquire, 1, 64, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[32];
  clear(s);
  const unsigned lane = threadIdx.x % 32;
  if (threadIdx.x < 32) {
    s[lane] = data[lane];
    sync(kFull, 64);
  } else {
    if (kBug)
      arrive(kFull, 64);
    else
      sync(kFull, 64);
    data[64 + lane] = s[lane];
  }
}

// Two pairs of warps, each with a barrier of its own.
BUG(barrier_of_a_pair, 1, 128, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of shared memory", "by thread (",
    "shared_races.cu:") {
  __shared__ float s[128];
  clear(s);
  const unsigned t = threadIdx.x, pair = t / 64;
  s[t] = data[t];
  sync(static_cast<int>(1 + pair), 64);
  data[t] = s[kBug ? t ^ 64 : t ^ 32];
}

const RegisteredBug broadcast_then_write_forward_case{{"broadcast_then_write_forward",
                                                       {"race: a ", "of shared memory at offset 0", "by thread ("},
                                                       cudaErrorLaunchFailure,
                                                       start<broadcast_then_write<true, 94>, 1, 96>,
                                                       start<broadcast_then_write<false, 94>, 1, 96>}};
const RegisteredBug broadcast_then_write_reversed_case{{"broadcast_then_write_reversed",
                                                        {"race: a ", "of shared memory at offset 0", "by thread ("},
                                                        cudaErrorLaunchFailure,
                                                        start<broadcast_then_write<true, 1>, 1, 96>,
                                                        start<broadcast_then_write<false, 1>, 1, 96>}};

}  // namespace
}  // namespace skewbench::cuda_on_cpu
