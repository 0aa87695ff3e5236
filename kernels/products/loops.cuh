// Main loops of a matrix product over its depth (the reduction dimension): shared tiles,
// register tiles and asynchronous copies. Each type defines its tile size and thread count. A multiprocessor has
// registers for kBlocks such blocks. `depth` is at least 1, so an empty product runs one step of zeros.
#pragma once

#include "kernels/device/async_copy.cuh"
#include "kernels/products/tile.cuh"

namespace skewbench::gemm {

/// 16 x 16 outputs per block, one per thread. Each element of A and B is loaded once and read from shared memory
/// by 16 threads.
struct SharedTiles {
  static constexpr TileSize kSize = kSmallTileSize;
  static constexpr int kSide = kSize.rows, kRows = kSide, kColumns = kSide, kThreads = kSize.threads, kBlocks = 1;
  static_assert(kSide == kSize.columns, "the tile must be square");
  __device__ static unsigned output_slot(unsigned row, unsigned quad) { return row * (kSide / 4) + quad; }

  template <class A, class B, class Target>
  __device__ void operator()(const A& a, const B& b, int depth, const Target& target) const {
    // [row][k]; the odd pitch avoids bank conflicts
    __shared__ float shared_a[kSide][kSide + 1], shared_b[kSide][kSide + 1];
    const int x = static_cast<int>(threadIdx.x) % kSide, y = static_cast<int>(threadIdx.x) / kSide;
    // Map lanes to the dimension that is contiguous in global memory.
    const int row_a = A::kAlongDepth ? y : x, k_a = A::kAlongDepth ? x : y;
    const int row_b = B::kAlongDepth ? y : x, k_b = B::kAlongDepth ? x : y;
    const auto place_a = a.row(row_a);
    const auto place_b = b.row(row_b);
    float sum = 0;
    int k = 0;
    do {
      const Source from_a = a.at(place_a, a.line(k + k_a));
      const Source from_b = b.at(place_b, b.line(k + k_b));
      shared_a[row_a][k_a] = from_a.is_inside ? __ldg(from_a.address) : 0;
      shared_b[row_b][k_b] = from_b.is_inside ? __ldg(from_b.address) : 0;
      __syncthreads();  // the tiles are loaded
#pragma unroll
      for (int i = 0; i < kSide; ++i) sum = fmaf(shared_a[y][i], shared_b[x][i], sum);
      __syncthreads();  // all threads have read them
      k += kSide;
    } while (k < depth);
    __shared__ float4 outputs[kThreads / 4];
    reinterpret_cast<float*>(outputs)[threadIdx.x] = sum;
    __syncthreads();  // the outputs are staged
    target.template store<SharedTiles>(outputs);
  }
};

__device__ inline float4 load_four(const float* from) { return __ldg(reinterpret_cast<const float4*>(from)); }

/// 64 x 64 outputs per block and 8 x 4 per thread, with 16-byte accesses. Loads and arithmetic do not overlap.
struct RegisterTiles {
  using Tile = gemm::Tile<64, 64>;
  static constexpr TileSize kSize = Tile::kSize;
  static constexpr int kThreads = Tile::kThreads, kBlocks = 384 / kThreads;
  template <class A, class B, class Target>
  __device__ void operator()(const A& a, const B& b, int depth, const Target& target) const {
    __shared__ typename Tile::Memory memory;
    float4* const shared_a = memory;
    float4* const shared_b = memory + Tile::kSlotsOfA;
    const Slots<A, Tile::kRows, kThreads> slots_a(a);
    const Slots<B, Tile::kColumns, kThreads> slots_b(b);
    RegisterTile<Tile> tile;
    int k = 0;
    do {
      slots_a.fill(
          k,
          [=](int slot, Source from) {
            shared_a[slot] = from.is_inside ? load_four(from.address) : float4{0, 0, 0, 0};
          },
          [=](int number, Source from) {
            reinterpret_cast<float*>(shared_a)[number] = from.is_inside ? __ldg(from.address) : 0;
          });
      slots_b.fill(
          k,
          [=](int slot, Source from) {
            shared_b[slot] = from.is_inside ? load_four(from.address) : float4{0, 0, 0, 0};
          },
          [=](int number, Source from) {
            reinterpret_cast<float*>(shared_b)[number] = from.is_inside ? __ldg(from.address) : 0;
          });
      __syncthreads();  // the tiles are loaded
      tile.multiply(slots_a.in(shared_a), slots_b.in(shared_b));
      __syncthreads();  // all threads have read them
      k += kStep;
    } while (k < depth);
    tile.put(memory);
    __syncthreads();  // the outputs are staged
    target.template store<Tile>(memory);
  }
};

/// Double buffering: loads the next step while multiplying the current one.
/// Multiplier is RegisterTile or a tile from tensor_cores.cuh.
template <template <class> class Multiplier, class Tile = Tile<64, 64>>
struct AsyncCopies {
  static constexpr TileSize kSize = Tile::kSize;
  static constexpr int kThreads = Tile::kThreads, kBlocks = 384 / kThreads;
  template <class A, class B, class Target>
  __device__ void operator()(const A& a, const B& b, int depth, const Target& target) const {
    __shared__ typename Tile::Memory memory;  // A and B of even steps, then A and B of odd steps
    const Slots<A, Tile::kRows, kThreads> slots_a(a);
    const Slots<B, Tile::kColumns, kThreads> slots_b(b);
    Multiplier<Tile> tile;
    const auto start = [](const auto& slots, float4* shared, int k) {
      slots.fill(
          k,
          [=](int slot, Source from) {
            device::copy_async<16>(reinterpret_cast<float*>(shared + slot), from.address, from.is_inside);
          },
          [=](int number, Source from) {
            device::copy_async<4>(reinterpret_cast<float*>(shared) + number, from.address, from.is_inside);
          });
    };
    start(slots_a, memory, 0);
    start(slots_b, memory + Tile::kSlotsOfA, 0);
    int current = 0, k = 0;  // the step's first slot
    do {
      device::wait_for_copies();
      // After the barrier, all threads have finished their copies and their reads of the other buffer.
      __syncthreads();
      const int next = Tile::kSlots - current;
      k += kStep;
      if (k < depth) {
        start(slots_a, memory + next, k);
        start(slots_b, memory + next + Tile::kSlotsOfA, k);
      }
      tile.multiply(slots_a.in(memory + current), slots_b.in(memory + current + Tile::kSlotsOfA));
      current = next;
    } while (k < depth);
    __syncthreads();  // all threads have read the last step
    tile.put(memory);
    __syncthreads();  // the outputs are staged
    target.template store<Tile>(memory);
  }
};

}  // namespace skewbench::gemm
