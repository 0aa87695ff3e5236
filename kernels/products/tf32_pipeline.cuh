// The main loop of a tf32 matrix product whose operands both allow 16-byte copies (`by_four` in operands.cuh).
//
// It issues fewer instructions per mma than AsyncCopies<Tf32Tile>, because it has no 4-byte path, and because fragments
// are loaded directly into the registers that mma expects. Three stages keep the copies of two steps in flight.
//
// In mma.m16n8k8, lane 4g + t holds these elements (PTX ISA, "Matrix Fragments for mma.m16n8k8"):
//   A (row, k)       (g, t)   (g + 8, t)   (g, t + 4)   (g + 8, t + 4)
//   B (column, k)    (g, t)   (g, t + 4)
//   C (row, column)  (g, 2t)  (g, 2t + 1)  (g + 8, 2t)  (g + 8, 2t + 1)
#pragma once

#include <type_traits>

#include "kernels/device/async_copy.cuh"
#include "kernels/products/tensor_cores.cuh"

namespace skewbench::gemm {

inline constexpr int kFragmentRows = 16, kFragmentDepth = 8;

/// A lane's part of 16 rows x 8 k of an operand: the A of one mma, or the B of two.
using Fragment = float4;

__device__ inline unsigned lane_g() { return threadIdx.x % 32 / 4; }
__device__ inline unsigned lane_t() { return threadIdx.x % 4; }

/// Loads four matrices of 8 x 4 floats from shared memory. Lane 8m + i passes row i of matrix m, and lane 4g + t
/// receives element (g, t) of each matrix. All lanes of the warp must call it.
__device__ inline Fragment load_matrices(const float* row) {
  uint4 bits{};
#if __CUDA_ARCH__ >= 800  // mma_tf32() traps on older devices
  asm volatile("ldmatrix.sync.aligned.m8n8.x4.shared.b16 {%0, %1, %2, %3}, [%4];"
               : "=r"(bits.x), "=r"(bits.y), "=r"(bits.z), "=r"(bits.w)
               : "r"(static_cast<unsigned>(__cvta_generic_to_shared(row)))
               : "memory");
#endif
  return {__uint_as_float(bits.x), __uint_as_float(bits.y), __uint_as_float(bits.z), __uint_as_float(bits.w)};
}

/// Stages an operand whose k is contiguous, as [kRows][kStep] floats of shared memory.
template <class Operand, int kRows, int kThreads>
class RowMajorLoader {
 public:
  __device__ explicit RowMajorLoader(const Operand& operand) : operand_(operand) {
#pragma unroll
    for (int i = 0; i < kCopies; ++i) rows_[i] = operand.row(threadIdx.x / kQuads + i * kRowsPerCopy);
  }

  /// Starts the calling thread's copies of the step that begins at `first`. Writes zeros from `depth` on.
  __device__ void copy(float* stage, int first, int depth) const {
    auto line = operand_.line_of_four(first + threadIdx.x % kQuads * 4);
    line.is_inside &= first < depth;
    float* const to = stage + offset(threadIdx.x / kQuads, threadIdx.x % kQuads);
#pragma unroll
    for (int i = 0; i < kCopies; ++i) {
      const bool is_inside = operand_.at(rows_[i], line).is_inside;
      device::copy_async<16>(to + i * kRowsPerCopy * kStep, operand_.address(rows_[i], line), is_inside);
    }
  }

  /// Return the fragment that starts at (first + row, k), in the order of mma's A or B.
  /// `first` is the warp's first row, and `row` becomes a constant of the instruction. Both are multiples of 16.
  __device__ static Fragment read_a(const float* stage, int first, int row, int k) {
    const unsigned lane = threadIdx.x % 32;
    return load_matrices(stage + opaque(offset(first + lane % 16, k / 4 + lane / 16)) + row * kStep);
  }
  __device__ static Fragment read_b(const float* stage, int first, int row, int k) {
    const unsigned lane = threadIdx.x % 32;
    return load_matrices(stage + opaque(offset(first + lane % 8 + lane / 16 * 8, k / 4 + lane / 8 % 2)) + row * kStep);
  }

  /// The row of the fragment that read_a() passes as mma's row g + 8 half.
  __device__ static unsigned row_of_a(int half) { return lane_g() + 8 * half; }

 private:
  static constexpr int kQuads = kStep / 4, kRowsPerCopy = kThreads / kQuads, kCopies = kRows / kRowsPerCopy;

  /// The swizzle spreads the eight rows of an ldmatrix over all banks, and then repeats.
  __device__ static unsigned offset(unsigned row, unsigned quad) { return row * kStep + (quad ^ (row / 2 % 4)) * 4; }

  Operand operand_;
  typename Operand::Row rows_[kCopies];
};

/// Floats that pad a line of shared memory, so that runs of 8 floats in four adjacent lines cover all banks.
inline constexpr int kLinePadding = 8;

/// Stages an operand whose rows are contiguous, as [kStep][kRows + kLinePadding].
/// It reads with plain loads, because ldmatrix cannot transpose 32-bit elements.
template <class Operand, int kRows, int kThreads>
class ColumnMajorLoader {
 public:
  __device__ explicit ColumnMajorLoader(const Operand& operand) : operand_(operand) {
#pragma unroll
    for (int i = 0; i < kCopies; ++i) rows_[i] = operand.row_of_four(own_row() + i * kRowsPerCopy);
  }

  __device__ void copy(float* stage, int first, int depth) const {
    auto line = operand_.line(first + own_k());
    line.is_inside &= first < depth;
    float* const to = stage + (own_k() * kPitch + own_row());
#pragma unroll
    for (int i = 0; i < kCopies; ++i) {
      const bool is_inside = operand_.at(rows_[i], line).is_inside;
      device::copy_async<16>(to + i * kRowsPerCopy, operand_.address(rows_[i], line), is_inside);
    }
  }

  __device__ static Fragment read_a(const float* stage, int first, int row, int k) {
    const float* const from = stage + (lane_t() * kPitch + first + row_of_a(0)) + k * kPitch + row;
    const float2 low = *reinterpret_cast<const float2*>(from);
    const float2 high = *reinterpret_cast<const float2*>(from + 4 * kPitch);
    return {low.x, low.y, high.x, high.y};
  }
  __device__ static Fragment read_b(const float* stage, int first, int row, int k) {
    const float* const from = stage + (lane_t() * kPitch + first + lane_g()) + k * kPitch + row;
    return {from[0], from[4 * kPitch], from[8], from[4 * kPitch + 8]};
  }

  /// A lane takes adjacent rows, which halves its loads.
  __device__ static unsigned row_of_a(int half) { return 2 * lane_g() + half; }

 private:
  static constexpr int kPitch = kRows + kLinePadding;
  static constexpr int kLanes = kThreads / kStep, kRowsPerCopy = 4 * kLanes, kCopies = kRows / kRowsPerCopy;

  __device__ static unsigned own_row() { return threadIdx.x % kLanes * 4; }
  /// Runs through 0, 2, ... 14, 1, 3, ... 15. Where eight lanes write two lines, these then use different banks.
  __device__ static unsigned own_k() {
    const unsigned twice = threadIdx.x / kLanes * 2;
    return twice % kStep + twice / kStep;
  }

  Operand operand_;
  typename Operand::Row rows_[kCopies];
};

/// A main loop as in loops.cuh, for rows x columns outputs per block. Two warps share each side, except a side of 16.
/// The launch must provide kSharedBytes of dynamic shared memory. The accuracy is that of Tf32Tile.
template <int rows, int columns>
class Tf32Pipeline {
  static constexpr int kStages = 3;
  static constexpr int kFloatsOfA = (rows + kLinePadding) * kStep;
  static constexpr int kStageBytes = 4 * (kFloatsOfA + (columns + kLinePadding) * kStep);
  static constexpr int kOutputPitch = columns + kLinePadding;
  static constexpr int kInputBytes = kStages * kStageBytes, kOutputBytes = 4 * rows * kOutputPitch;

 public:
  static constexpr TileSize kSize = tile_size(rows, columns);
  static constexpr int kRows = rows, kColumns = columns, kThreads = kSize.threads;
  static constexpr int kBlocks = rows == kLargeTileSize.rows ? 2 : 384 / kThreads;
  /// The outputs reuse the memory of the stages.
  static constexpr int kSharedBytes = kInputBytes > kOutputBytes ? kInputBytes : kOutputBytes;
  static_assert(kSharedBytes <= 99 * 1024, "a block must fit sm_86 and sm_89");

  __device__ static unsigned output_slot(unsigned row, unsigned quad) { return row * (kOutputPitch / 4) + quad; }

  template <class A, class B, class Target>
  __device__ void operator()(const A& a, const B& b, int depth, const Target& target) const {
    extern __shared__ float4 pipeline_memory[];
    // Stages are addressed in bytes, which saves a shift per access.
    const auto shared_at = [](int bytes) {
      return reinterpret_cast<float*>(reinterpret_cast<char*>(pipeline_memory) + bytes);
    };
    const Loader<A, rows> loader_a(a);
    const Loader<B, columns> loader_b(b);
    // Steps beyond the depth copy zeros. Without a branch, the compiler can interleave the copies with the mma.
    const auto start = [&](int stage, int k) {
      loader_a.copy(shared_at(stage), k, depth);
      loader_b.copy(shared_at(stage) + kFloatsOfA, k, depth);
      device::commit_copies();
    };
#pragma unroll 1
    for (int step = 0; step < kStages - 1; ++step) start(step * kStageBytes, step * kStep);

    Sums sums = {};
    constexpr int kLastStage = (kStages - 1) * kStageBytes, kLookahead = (kStages - 1) * kStep;
    int current = 0, previous = kLastStage;
    int next_k = kLookahead;
#pragma unroll 1
    do {
      device::wait_for_copy_groups<kStages - 2>();
      __syncthreads();  // the current stage is loaded, and all threads have read the previous one
      multiply(loader_a, loader_b, shared_at(current), 0, sums);
      start(previous, next_k);
      multiply(loader_a, loader_b, shared_at(current), kFragmentDepth, sums);
      previous = current;
      current = current == kLastStage ? 0 : current + kStageBytes;
      next_k += kStep;
    } while (next_k < depth + kLookahead);

    device::wait_for_copies();
    __syncthreads();  // the stages are no longer read or written
    stage_outputs(loader_a, sums, shared_at(0));
    __syncthreads();  // the outputs are staged
    target.template store<Tf32Pipeline>(pipeline_memory);
  }

 private:
  static constexpr int kWarpRows = rows == 16 ? 16 : rows / 2, kWarpColumns = columns == 16 ? 16 : columns / 2;
  static constexpr int kFragmentsOfA = kWarpRows / kFragmentRows, kFragmentsOfB = kWarpColumns / kFragmentRows;
  static_assert(kThreads / 32 * kWarpRows * kWarpColumns == rows * columns, "the warps must cover the tile");
  static_assert(kStep == 2 * kFragmentDepth, "a step calls multiply() twice");

  using Sums = float[kFragmentsOfA][2 * kFragmentsOfB][4];  // [16-row tile][8-column tile][element of C]
  template <class Operand, int kSide>
  using Loader = std::conditional_t<Operand::kAlongDepth, RowMajorLoader<Operand, kSide, kThreads>,
                                    ColumnMajorLoader<Operand, kSide, kThreads>>;

  __device__ static int warp_row() { return threadIdx.x / 32 % (rows / kWarpRows) * kWarpRows; }
  __device__ static int warp_column() { return threadIdx.x / 32 / (rows / kWarpRows) * kWarpColumns; }

  /// Adds the warp's products for the terms k to k + 7 of a stage.
  template <class LoaderA, class LoaderB>
  __device__ static void multiply(const LoaderA&, const LoaderB&, const float* stage, int k, Sums& sums) {
    Fragment a[kFragmentsOfA];
#pragma unroll
    for (int i = 0; i < kFragmentsOfA; ++i) a[i] = LoaderA::read_a(stage, warp_row(), i * kFragmentRows, k);
#pragma unroll
    for (int j = 0; j < kFragmentsOfB; ++j) {
      const Fragment b = LoaderB::read_b(stage + kFloatsOfA, warp_column(), j * kFragmentRows, k);
#pragma unroll
      for (int i = 0; i < kFragmentsOfA; ++i) {
        mma_tf32(sums[i][2 * j], a[i], {b.x, b.y});
        mma_tf32(sums[i][2 * j + 1], a[i], {b.z, b.w});
      }
    }
  }

  template <class LoaderA>
  __device__ static void stage_outputs(const LoaderA&, const Sums& sums, float* outputs) {
#pragma unroll
    for (int i = 0; i < kFragmentsOfA; ++i)
#pragma unroll
      for (int half = 0; half < 2; ++half) {
        const unsigned row = warp_row() + i * kFragmentRows + LoaderA::row_of_a(half);
        float* const to = outputs + (row * kOutputPitch + warp_column() + 2 * lane_t());
#pragma unroll
        for (int j = 0; j < 2 * kFragmentsOfB; ++j)
          *reinterpret_cast<float2*>(to + 8 * j) = {sums[i][j][2 * half], sums[i][j][2 * half + 1]};
      }
  }
};

}  // namespace skewbench::gemm
