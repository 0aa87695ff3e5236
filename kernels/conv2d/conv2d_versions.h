// Helpers shared by the CUDA versions of the convolution.
#pragma once

#include <cstdint>

#include "base/integers.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/device/launch.h"
#include "kernels/products/ordered_sums.h"
#include "kernels/products/plan.h"

namespace skewbench::conv2d {

/// Returns cuDNN with the algorithm that it times as the fastest, or null without cuDNN.
/// It is for benchmarks: results may vary between calls, and the first workspace_bytes() of a shape does the timing.
template <class Arguments>
const device::Version<Arguments>* fastest_vendor_of(const Arguments&, bool allows_tf32);

// Each direction is an implicit matrix product C[rows, columns] = sum over depth of A * B.
// The matrices are never materialised: views (conv2d_views.cuh) read elements directly from the images.
//
//                    C        rows          columns     depth         A                B
//   forward          y        pixels n,p,q  k           taps r,s,c    x, along depth   filter, along depth
//   input gradient   dx       pixels n,h,w  c           taps r,s,k    dy, along depth  filter, along columns
//   filter gradient  dfilter  k             taps r,s,c  pixels n,p,q  dy, along rows   x, along columns
//
// With a stride, tap r contributes to dx at pixel h only if h + pad - r is a multiple of the stride.
// The input gradient is therefore split into stride^2 parts, one per remainder of (h + pad, w + pad).
// Each part is a stride-1 input gradient over the taps with the same remainder, so no product is wasted.

/// The problem in the kernels' form, with int indices and a Divisor for each division in an inner loop.
struct Shape {
  int h, w, c, k, r, s, stride, pad, p, q;
  Divisor by_c, by_s, by_k, by_q, by_pq;
  /// Filter columns per part: floor(s / stride), plus one in the first s % stride parts.
  Divisor by_few_taps, by_more_taps;

  explicit Shape(const Problem& problem)
      : h(int(problem.h)), w(int(problem.w)), c(int(problem.c)), k(int(problem.k)), r(int(problem.r)),
        s(int(problem.s)), stride(int(problem.stride)), pad(int(problem.pad)), p(int(problem.p())), q(int(problem.q())),
        by_c(unsigned(c)), by_s(unsigned(s)), by_k(unsigned(k)), by_q(unsigned(q)), by_pq(unsigned(p * q)),
        by_few_taps(unsigned(s < stride ? 1 : s / stride)), by_more_taps(unsigned(s / stride + 1)) {}
};

/// Upper bounds for one part of the input gradient: pixels per image, and taps.
inline int64_t part_pixels(const Problem& problem) {
  return ceil_div(problem.h, problem.stride) * ceil_div(problem.w, problem.stride);
}
inline int64_t part_taps(const Problem& problem) {
  return ceil_div(problem.r, problem.stride) * ceil_div(problem.s, problem.stride) * problem.k;
}

inline gemm::Plan plan(const Forward& a, gemm::TileSize tile) {
  return gemm::plan(tile, a.n * a.problem.p() * a.problem.q(), a.problem.k, a.problem.r * a.problem.s * a.problem.c);
}
inline gemm::Plan plan(const BackwardInput& a, gemm::TileSize tile) {
  return gemm::plan(tile, a.n * part_pixels(a.problem), a.problem.c, part_taps(a.problem),
                    a.problem.stride * a.problem.stride);
}
inline gemm::Plan plan(const BackwardFilter& a, gemm::TileSize tile) {
  return gemm::plan(tile, a.problem.k, a.problem.r * a.problem.s * a.problem.c, a.n * a.problem.p() * a.problem.q());
}

/// The side of a tile that spans channels: the smallest of 16, 32 and 64 that holds them all, or 64.
constexpr int64_t fitting_side(int64_t channels) { return channels <= 16 ? 16 : channels <= 32 ? 32 : 64; }
inline gemm::TileSize fitting_tile(const Forward& a) { return gemm::tile_size(64, fitting_side(a.problem.k)); }
inline gemm::TileSize fitting_tile(const BackwardInput& a) { return gemm::tile_size(64, fitting_side(a.problem.c)); }
inline gemm::TileSize fitting_tile(const BackwardFilter& a) { return gemm::tile_size(fitting_side(a.problem.k), 64); }

/// Whether both operands of the product allow 16-byte copies.
inline bool has_aligned_operands(const Forward& a) {
  return gemm::by_four(a.x, a.problem.c) && gemm::by_four(a.filter, a.problem.c);
}
inline bool has_aligned_operands(const BackwardInput& a) {
  return gemm::by_four(a.dy, a.problem.k) && gemm::by_four(a.filter, a.problem.c);
}
inline bool has_aligned_operands(const BackwardFilter& a) {
  return gemm::by_four(a.dy, a.problem.k) && gemm::by_four(a.x, a.problem.c);
}

/// The plan of v5 for aligned operands. Large tiles halve the operand traffic, but need more splits to fill a GPU.
/// They are used if both sides of the product exceed 64, and a block's sum stays long. No GPU has timed this rule.
template <class Arguments>
gemm::Plan aligned_tf32_plan(const Arguments& a) {
  // At this depth, storing and loading a partial sum moves half as many bytes as loading its operands.
  constexpr int64_t kShortDepth = 256;
  const gemm::Plan fitting = plan(a, fitting_tile(a)), large = plan(a, gemm::kLargeTileSize);
  const bool is_wide = fitting.row_tiles > 1 && fitting.column_tiles > 1;
  return is_wide && large.split_depth > kShortDepth ? large : fitting;
}

/// Launches v5 in any direction, given has_aligned_operands(a). `tiling` has a fitting tile or the large one.
template <class Arguments>
void launch_aligned_tf32(const Arguments& a, const gemm::Plan& tiling, void* workspace, device::Stream stream);

/// The plan of a tiled version, v2 to v6.
template <int version, class Arguments>
gemm::Plan plan_of(const Arguments& a) {
  if (version == 5 && has_aligned_operands(a)) return aligned_tf32_plan(a);
  return plan(a, version == 2 ? gemm::kSmallTileSize : version == 3 ? gemm::kTileSize : fitting_tile(a));
}

inline int64_t outputs(const Forward& a) { return a.problem.y_size(a.n); }
inline int64_t outputs(const BackwardInput& a) { return a.problem.x_size(a.n); }
inline int64_t outputs(const BackwardFilter& a) { return a.problem.filter_size(); }

/// Computes the bias gradient, with scratch memory at offset `bytes` of the workspace.
inline void bias_gradient(const BackwardFilter& a, void* workspace, int64_t bytes, device::Stream stream) {
  if (a.dbias)
    device::column_sums(a.n * a.problem.p() * a.problem.q(), a.problem.k, a.dy, a.dbias,
                        static_cast<char*>(workspace) + bytes, stream);
}

}  // namespace skewbench::conv2d
