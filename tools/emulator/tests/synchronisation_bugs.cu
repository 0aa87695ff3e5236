// Barriers that threads skip or use inconsistently, wrong masks in warp operations, and infinite loops.
#include "tools/emulator/tests/bugs.h"

namespace skewbench::cuda_on_cpu {
namespace {

__device__ void sync_unaligned(int barrier) { asm volatile("barrier.sync %0;" ::"r"(barrier) : "memory"); }

// Warp 1 waits at the barrier for warp 0, which waits in a collective for a lane that is at the barrier.
BUG(barrier_and_collective, 1, 64, cudaErrorLaunchTimeout, "deadlock: each of the 64 remaining threads is waiting",
    "31 threads (first thread (0,0,0)) in a warp operation of warp 0 with mask 0xffffffff",
    "1 thread (thread (3,0,0)) at barrier 0", "32 threads (first thread (32,0,0)) at barrier 0") {
  if (threadIdx.x == 3 || !kBug)
    __syncthreads();
  else if (threadIdx.x < 32)
    __syncwarp();
  else
    __syncthreads();
  data[threadIdx.x] = 1;
}

// Both halves of a warp wait, at two barriers in two branches.
BUG(barrier_in_both_branches, 1, 64, cudaErrorLaunchFailure,
    "divergent barrier: threads of one warp are at barrier 0 in different places", "bugs.h:") {
  if (threadIdx.x % 32 < (kBug ? 16 : 32)) {
    data[threadIdx.x] = 1;
    sync(0, 64);
  } else {
    data[threadIdx.x] = 2;
    sync(0, 64);
  }
}

// Without .aligned the branches of a warp may differ.
BUG(unaligned_in_both_branches, 1, 64, cudaErrorLaunchTimeout, "deadlock: each of the 64 remaining threads",
    "32 threads (first thread (0,0,0)) at barrier 0", "32 threads (first thread (16,0,0)) at barrier 1") {
  if (threadIdx.x % 32 < 16) {
    data[threadIdx.x] = 1;
    sync_unaligned(0);
  } else {
    data[threadIdx.x] = 2;
    sync_unaligned(kBug ? 1 : 0);
  }
}

BUG(different_barriers, 1, 64, cudaErrorLaunchTimeout, "deadlock: each of the 64 remaining threads",
    "32 threads (first thread (0,0,0)) at barrier 1", "32 threads (first thread (32,0,0)) at barrier 2") {
  sync(kBug && threadIdx.x >= 32 ? 2 : 1, 64);
  data[threadIdx.x] = 1;
}

BUG(count_is_not_a_multiple_of_32, 1, 64, cudaErrorIllegalInstruction,
    "a barrier for 48 threads: the count must be a multiple of 32") {
  sync(1, kBug ? 48 : 64);
  data[threadIdx.x] = 1;
}

BUG(counts_differ, 1, 96, cudaErrorLaunchFailure, "barrier 1 is used with a count of ", "other threads used ") {
  if (threadIdx.x < 64 || !kBug)
    sync(1, 96);
  else
    sync(1, 64);
  data[threadIdx.x] = 1;
}

BUG(count_exceeds_block, 1, 64, cudaErrorLaunchFailure,
    "a barrier for 96 threads in a block of 64: it can never complete") {
  sync(1, kBug ? 96 : 64);
  data[threadIdx.x] = 1;
}

BUG(arrives_twice, 1, 64, cudaErrorLaunchFailure, "the thread arrives at barrier 1 a second time") {
  if (threadIdx.x < 32) {
    arrive(1, 64);
    if (kBug) arrive(1, 64);
    sync(2, 64);
  } else {
    sync(2, 64);
    sync(1, 64);
  }
  data[threadIdx.x] = 1;
}

// A full-block barrier ignores returned threads. A barrier with an explicit count still waits for them.
BUG(one_warp_has_returned, 1, 96, cudaErrorLaunchTimeout, "deadlock: each of the 64 remaining threads",
    "64 threads (first thread (0,0,0)) at barrier 0") {
  if (threadIdx.x >= 64) return;
  if (kBug)
    sync(0, 96);
  else
    __syncthreads();
  data[threadIdx.x] = 1;
}

// Half of the block runs one extra iteration.
BUG(loops_of_different_length, 1, 64, cudaErrorLaunchTimeout, "deadlock: each of the 64 remaining threads",
    "32 threads (first thread (0,0,0)) at barrier 0", "32 threads (first thread (32,0,0)) at barrier 2") {
  const int rounds = kBug && threadIdx.x < 32 ? 4 : 3;
  for (int i = 0; i < rounds; ++i) {
    sync(0, 64);
    data[threadIdx.x] += 1;
  }
  if (!kBug || threadIdx.x >= 32) sync(1, kBug ? 32 : 64);
  sync(2, 64);
}

// Spins on a value that another block or thread would write only later.
BUG(waits_for_another_block, 2, 64, cudaErrorLaunchTimeout, "has run for", "seconds of CPU time without finishing",
    "thread (0,0,0)") {
  auto* const flag = reinterpret_cast<unsigned*>(data + 1024);
  if (threadIdx.x == 0) {
    atomicAdd(flag, 1u);
    while (kBug && atomicAdd(flag, 0u) != 0x12345678u) continue;
  }
  data[64 * blockIdx.x + threadIdx.x] = 1;
}

BUG(waits_with_a_barrier, 1, 64, cudaErrorLaunchTimeout, "has run for", "seconds of CPU time without finishing") {
  __shared__ int rounds;
  if (threadIdx.x == 0) rounds = 0;
  __syncthreads();
  do {
    if (threadIdx.x == 0) rounds += kBug ? 0 : 1;
    __syncthreads();
    data[threadIdx.x] += 1;
    if (rounds == 5) break;
    __syncthreads();
  } while (true);
}

// --- masks

// A mask may include returned lanes, but they provide no value.
BUG(reads_a_lane_that_has_returned, 1, 32, cudaErrorLaunchFailure, "a shuffle reads lane 20, which has returned",
    "synchronisation_bugs.cu:") {
  if (threadIdx.x >= 20) return;
  data[threadIdx.x] = __shfl_sync(~0u, data[threadIdx.x], kBug ? 20 : 19);
}

// Tensor cores need all lanes. One lane returns, either before or after the others start waiting.
BUG(a_lane_returns_before_mma, 1, 32, cudaErrorLaunchFailure,
    "a matrix operation needs all 32 lanes of a warp, but lane 7 has returned") {
  if (kBug && threadIdx.x == 7) return;
  float d[4];
  asm volatile(
      "mma.sync.aligned.m16n8k8.row.col.f32.tf32.tf32.f32 {%0, %1, %2, %3}, {%4, %4, %4, %4}, {%4, %4}, "
      "{%5, %5, %5, %5};"
      : "=f"(d[0]), "=f"(d[1]), "=f"(d[2]), "=f"(d[3])
      : "r"(0), "f"(1.0f));
  data[threadIdx.x] = d[0];
}

BUG(lanes_do_not_exist_for_ldmatrix, 1, 40, cudaErrorLaunchFailure, "a matrix operation needs all 32 lanes",
    ", but lane 8 does not exist") {
  __shared__ alignas(16) float s[32];
  if (threadIdx.x < 32) s[threadIdx.x] = data[threadIdx.x];
  __syncthreads();
  const auto row = static_cast<unsigned>(__cvta_generic_to_shared(s + threadIdx.x % 8 * 4));
  unsigned word = 0;
  if (kBug || threadIdx.x < 32)
    asm volatile("ldmatrix.sync.aligned.m8n8.x1.shared.b16 {%0}, [%1];" : "=r"(word) : "r"(row));
  data[threadIdx.x] = static_cast<float>(word);
}

BUG(leaves_out_the_caller, 1, 32, cudaErrorLaunchFailure,
    "the mask 0x000000fe of a warp operation leaves out the lane that executes it", "lane 0") {
  if (threadIdx.x < 8) __syncwarp(kBug ? 0xFEu : 0xFFu);
  data[threadIdx.x] = 1;
}

BUG(different_masks, 1, 32, cudaErrorLaunchFailure, "lanes of a warp use different masks: this one 0xffffff",
    "0xfffffffe", "0xffffffff") {
  data[threadIdx.x] = static_cast<float>(__ballot_sync(kBug && threadIdx.x >= 4 ? 0xFFFFFFFEu : ~0u, 1));
}

BUG(reads_a_lane_outside, 1, 32, cudaErrorLaunchFailure,
    "a shuffle reads lane 16, which the mask 0x0000ffff leaves out") {
  if (threadIdx.x < 16) data[threadIdx.x] = __shfl_sync(0xFFFFu, data[threadIdx.x], kBug ? 16 : 15);
}

// It is valid for some lanes to run their own collective while the others wait.
BUG(one_after_the_other, 1, 32, cudaErrorLaunchFailure, "0x00000038") {
  float value = data[threadIdx.x];
  if (threadIdx.x == 3 || threadIdx.x == 4) value = __shfl_xor_sync(kBug ? 0x38u : 0x18u, value, 7);
  data[threadIdx.x] = value + __shfl_xor_sync(~0u, value, 1);
}

// Only 40 threads take part, so a full mask in the second warp means its eight active lanes.
__global__ void partial_warp(float* data) {
  const unsigned t = threadIdx.x;
  if (t >= 40) return;
  float* const out = data + 64 * t;
  out[0] = static_cast<float>(__all_sync(~0u, 1));
  out[1] = static_cast<float>(__any_sync(~0u, t == 35));
  out[2] = static_cast<float>(__ballot_sync(~0u, t % 2));
  out[3] = __shfl_down_sync(~0u, static_cast<float>(t), 1, 8);
  __syncwarp();
}

}  // namespace

void start_partial_warp(const BugData& data, int threads) { partial_warp<<<1, threads>>>(data.floats); }

}  // namespace skewbench::cuda_on_cpu
