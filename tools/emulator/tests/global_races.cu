// Races in global memory: within a block, between blocks, with atomics, and on adjacent bytes and half-words.
#include "tools/emulator/tests/bugs.h"

namespace skewbench::cuda_on_cpu {
namespace {

BUG(within_a_block, 1, 64, cudaErrorLaunchFailure, "race: a ", "of 4 bytes of global memory at 0x",
    "bytes into an allocation of 16384 bytes", "by thread (") {
  const int t = static_cast<int>(threadIdx.x);
  data[t] = 1;
  if (!kBug) __syncthreads();
  data[64 + t] = data[63 - t];
}

BUG(blocks_write, 3, 32, cudaErrorLaunchFailure, "race: a write of 4 bytes of global memory", "a write by block (") {
  if (threadIdx.x == 0) data[kBug ? 0 : blockIdx.x] = 1;
}

BUG(a_block_reads_what_another_writes, 3, 32, cudaErrorLaunchFailure, "race: a ", "of global memory", "by block (") {
  const unsigned blocks = gridDim.x;
  if (threadIdx.x == 0) data[blocks + blockIdx.x] = data[kBug ? (blockIdx.x + 1) % blocks + blocks : blockIdx.x];
}

// A fence orders writes but does not make any thread wait.
BUG(blocks_with_a_fence, 2, 64, cudaErrorLaunchFailure, "race: a ", "by block (") {
  if (blockIdx.x == 0) data[threadIdx.x] = 1;
  __threadfence();
  if (blockIdx.x == 1) data[64 + threadIdx.x] = kBug ? data[threadIdx.x] : 2;
}

BUG(atomics_and_a_read, 1, 64, cudaErrorLaunchFailure, "race: a", "of shared memory", "by thread (") {
  __shared__ float sum;
  if (threadIdx.x == 0) sum = 0;
  __syncthreads();
  atomicAdd(&sum, data[threadIdx.x]);
  if (!kBug) __syncthreads();
  data[threadIdx.x] = sum;
}

BUG(atomics_and_a_write, 3, 64, cudaErrorLaunchFailure, "race: a", "of global memory") {
  atomicAdd(&data[0], 1.0f);
  if (kBug && blockIdx.x == 1 && threadIdx.x == 0) data[0] = 0;
}

/// Whether this block is the last to take a ticket. All of its threads must call this.
__device__ bool is_last_block(float* data) {
  __shared__ bool is_last;
  if (threadIdx.x == 0) is_last = atomicAdd(reinterpret_cast<unsigned*>(data), 1u) == gridDim.x - 1;
  __syncthreads();
  return is_last;
}

// The last block to arrive reads the others' writes. They release them with a fence followed by an atomic ticket.
// The fence must have device scope and come after the write.
enum FenceKind { kFence, kNoFence, kFenceOfBlock, kFenceBefore };
template <FenceKind fence_kind>
__global__ void last_block_reads(float* data) {
  if (threadIdx.x == 0) {
    if (fence_kind == kFenceBefore) __threadfence();
    data[64 + blockIdx.x] = 1;
    if (fence_kind == kFence) __threadfence();
    if (fence_kind == kFenceOfBlock) __threadfence_block();
  }
  if (!is_last_block(data)) return;
  if (threadIdx.x < gridDim.x) data[128 + threadIdx.x] = data[64 + threadIdx.x];
}
#define TOLD_BY(fence_kind)                                            \
  {#fence_kind,                                                        \
   {"race: a read of 4 bytes of global memory", "a write by block ("}, \
   cudaErrorLaunchFailure,                                             \
   start<last_block_reads<fence_kind>, 3, 32>,                         \
   start<last_block_reads<kFence>, 3, 32>}
const RegisteredBug untold[] = {RegisteredBug(TOLD_BY(kNoFence)), RegisteredBug(TOLD_BY(kFenceOfBlock)),
                                RegisteredBug(TOLD_BY(kFenceBefore))};

// Every thread writes. Without the barrier, those writes are not ordered before the first thread takes the ticket.
BUG(last_block_reads_of_all_threads, 3, 32, cudaErrorLaunchFailure, "race: a read of 4 bytes of global memory",
    "a write by block (") {
  data[64 + 32 * blockIdx.x + threadIdx.x] = 1;
  if (!kBug) __syncthreads();
  __threadfence();
  if (is_last_block(data))
    data[threadIdx.x + 32] = data[64 + threadIdx.x] + data[96 + threadIdx.x] + data[128 + threadIdx.x];
}

// Each thread executes a fence before the barrier.
BUG(last_block_reads_after_fences, 3, 32, cudaErrorLaunchFailure, "race: a read of 4 bytes of global memory",
    "a write by block (") {
  data[64 + 32 * blockIdx.x + threadIdx.x] = 1;
  if (!kBug || threadIdx.x == 0) __threadfence();
  __syncthreads();
  if (is_last_block(data))
    data[threadIdx.x + 32] = data[64 + threadIdx.x] + data[96 + threadIdx.x] + data[128 + threadIdx.x];
}

BUG(last_block_reads_sums, 3, 32, cudaErrorLaunchFailure, "race: a read of 4 bytes of global memory",
    "an atomic operation by block (") {
  atomicAdd(&data[64 + threadIdx.x], 1.0f);
  __syncthreads();
  if (!kBug) __threadfence();
  if (is_last_block(data)) data[128 + threadIdx.x] = data[64 + threadIdx.x];
}

BUG(last_block_reads_through_the_read_only_cache, 3, 32, cudaErrorLaunchFailure, "race: a read of 4 bytes",
    "the read-only cache") {
  if (threadIdx.x == 0) data[64 + blockIdx.x] = 1;
  __threadfence();
  if (is_last_block(data))
    data[128 + threadIdx.x] = kBug ? __ldg(data + 64 + threadIdx.x) : __ldcg(data + 64 + threadIdx.x);
}

// Only the ticket shows that the other blocks have finished writing.
BUG(reads_without_a_ticket, 3, 32, cudaErrorLaunchFailure, "race: a", "of 4 bytes of global memory", "by block (") {
  data[64 + 32 * blockIdx.x + threadIdx.x] = 1;
  __syncthreads();
  __threadfence();
  const bool is_last = is_last_block(data);
  if (!kBug && !is_last) return;
  data[256 + 32 * blockIdx.x + threadIdx.x] = data[64 + threadIdx.x] + data[96 + threadIdx.x] + data[128 + threadIdx.x];
}

// A compare-and-swap loop may start with a plain read, as in NVIDIA's headers, because it detects stale values.
// A concurrent plain write would be lost.
BUG(addition_by_swap, 3, 32, cudaErrorLaunchFailure, "race: a", "of 4 bytes of global memory at") {
  auto* const at = reinterpret_cast<unsigned*>(data);
  if (kBug && blockIdx.x == 1 && threadIdx.x == 5) {
    *at = 7;
    return;
  }
  unsigned old = *at, assumed;
  do {
    assumed = old;
    old = atomicCAS(at, assumed, assumed + threadIdx.x);
  } while (old != assumed);
}

// Adjacent bytes are separate locations, but a word access overlaps all four.
BUG(bytes, 1, 64, cudaErrorLaunchFailure, "race: a write of 1 byte of global memory", "a write by thread (") {
  auto* const at = reinterpret_cast<unsigned char*>(data);
  at[threadIdx.x] = static_cast<unsigned char>(threadIdx.x);
  if (kBug && threadIdx.x == 9) at[34] = 1;
}

BUG(bytes_and_a_word, 1, 64, cudaErrorLaunchFailure, "race: a", "of shared memory") {
  __shared__ unsigned words[16];
  if (threadIdx.x < 16) words[threadIdx.x] = 0;
  __syncthreads();
  auto* const at = reinterpret_cast<unsigned char*>(words);
  at[threadIdx.x] = static_cast<unsigned char>(threadIdx.x);
  if (!kBug) __syncthreads();
  if (threadIdx.x < 16) data[threadIdx.x] = static_cast<float>(words[15 - threadIdx.x]);
}

BUG(halves, 1, 64, cudaErrorLaunchFailure, "race: a", "of 2 bytes of global memory") {
  auto* const at = reinterpret_cast<unsigned short*>(data);
  at[threadIdx.x] = static_cast<unsigned short>(threadIdx.x);
  if (!kBug) __syncthreads();
  at[128 + threadIdx.x] = at[threadIdx.x ^ 32];
}

// Writes one byte of a word that another thread has just written.
BUG(word_and_a_byte, 1, 32, cudaErrorLaunchFailure, "race: a write of", "a write by thread (") {
  if (threadIdx.x == 0) data[7] = 1;
  if (threadIdx.x == 1) reinterpret_cast<unsigned char*>(data)[kBug ? 30 : 32] = 1;
}

BUG(bytes_of_two_blocks, 2, 32, cudaErrorLaunchFailure, "race: a write of 1 byte", "a write by block (") {
  if (threadIdx.x == 0) reinterpret_cast<unsigned char*>(data)[kBug ? 5 : 4 + blockIdx.x] = 1;
}

// Kernels in a stream are ordered, so the second may read the output of the first.
__global__ void fill(float* data) { data[64 * blockIdx.x + threadIdx.x] = 1; }
__global__ void reverse_read(float* data) {
  data[1024 + 64 * blockIdx.x + threadIdx.x] = data[64 * gridDim.x - 1 - (64 * blockIdx.x + threadIdx.x)];
}
__global__ void fill_and_reverse_read(float* data) {
  data[64 * blockIdx.x + threadIdx.x] = 1;
  data[1024 + 64 * blockIdx.x + threadIdx.x] = data[64 * gridDim.x - 1 - (64 * blockIdx.x + threadIdx.x)];
}
void two_kernels(const BugData& data) {
  fill<<<4, 64>>>(data.floats);
  reverse_read<<<4, 64>>>(data.floats);
}

const RegisteredBug two_kernels_case{{"two_kernels",
                                      {"race: a ", "of global memory"},
                                      cudaErrorLaunchFailure,
                                      start<fill_and_reverse_read, 4, 64>,
                                      two_kernels}};

}  // namespace
}  // namespace skewbench::cuda_on_cpu
