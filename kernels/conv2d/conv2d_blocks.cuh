// Kernel parameters and per-block code for the three directions. A block builds its operand views and runs the
// version's main loop on them. A version is defined by its loop and tile size.
#pragma once

#include "kernels/conv2d/conv2d_views.cuh"
#include "kernels/device/cuda_check.h"

namespace skewbench::conv2d {

/// (a, b) is (x, filter) forward, (dy, filter) for the input gradient, and (dy, x) for the filter gradient.
template <class Epilogue>
struct Product {
  Shape shape;
  int64_t n;
  const float* a;
  const float* b;
  bool a_by_four, b_by_four;
  gemm::Output<Epilogue> out;
  gemm::Grid grid;
};
using ForwardProduct = Product<gemm::BiasRelu>;
using InputProduct = Product<gemm::Accumulate>;
using FilterProduct = Product<gemm::Identity>;
using gemm::by_four;

inline ForwardProduct make_product(const Forward& a, const gemm::Grid& grid) {
  const int64_t c = a.problem.c;
  const bool y_by_four = by_four(a.y, a.problem.k) && device::is_aligned(a.bias);
  return {Shape(a.problem),
          a.n,
          a.x,
          a.filter,
          by_four(a.x, c),
          by_four(a.filter, c),
          {a.y, y_by_four, {a.bias, a.relu}},
          grid};
}
inline InputProduct make_product(const BackwardInput& a, const gemm::Grid& grid) {
  const int64_t c = a.problem.c, k = a.problem.k;
  return {Shape(a.problem),
          a.n,
          a.dy,
          a.filter,
          by_four(a.dy, k),
          by_four(a.filter, c),
          {a.dx, by_four(a.dx, c), {a.accumulate}},
          grid};
}
inline FilterProduct make_product(const BackwardFilter& a, const gemm::Grid& grid) {
  const int64_t c = a.problem.c, k = a.problem.k;
  return {Shape(a.problem),
          a.n,
          a.dy,
          a.x,
          by_four(a.dy, k),
          by_four(a.x, c),
          {a.dfilter, by_four(a.dfilter, c), {}},
          grid};
}

/// Computes y. Rows are pixels, columns are output channels, and the depth runs over taps.
template <class Loop>
__device__ void forward_block(const ForwardProduct& product, gemm::TileSize tile, Loop loop) {
  const Shape& shape = product.shape;
  const gemm::BlockPosition place(product.grid);
  const int64_t pixels = product.n * (shape.p * shape.q), pixel = place.row_tile * tile.rows,
                channel = place.column_tile * tile.columns;
  const int taps = shape.r * shape.s * shape.c, first = static_cast<int>(place.split) * product.grid.split_depth;
  const int end = min(first + product.grid.split_depth, taps);
  const PatchRows x(Patches(shape, product.a, pixel, pixels, first, end), product.a_by_four);
  const gemm::RowMajor filter(product.b, taps, channel, shape.k, first, end, product.b_by_four);
  loop(x, filter, end - first,
       gemm::Target(product.out, product.grid, gemm::DenseRows(pixel, pixels, shape.k), place.split, channel, shape.k));
}

/// Computes dx. Rows are one part's pixels, columns are input channels, and the depth runs over the part's taps.
template <class Loop>
__device__ void backward_input_block(const InputProduct& product, gemm::TileSize tile, Loop loop) {
  const Shape& shape = product.shape;
  const gemm::BlockPosition place(product.grid);
  const Part part(shape, static_cast<int>(place.part));
  const int64_t pixel = place.row_tile * tile.rows;
  const int channel = static_cast<int>(place.column_tile * tile.columns);
  if (pixel >= product.n * (part.rows * part.columns)) return;  // the grid is sized for the largest part
  const int first = static_cast<int>(place.split) * product.grid.split_depth,
            left = part.tap_rows * part.tap_columns * shape.k - first;
  const PartPixels pixels(part, pixel, product.n);
  const PartTaps taps(shape, part, first);
  const GradientRows dy(shape, part, pixels, taps, product.a, product.a_by_four);
  const FilterColumns filter(shape, part, taps, product.b, channel, product.b_by_four);
  // A part with no taps in this split runs one step of zeros.
  const int depth = max(1, min(left, product.grid.split_depth));
  loop(dy, filter, depth,
       gemm::Target(product.out, product.grid, PartRows(shape, part, pixels), place.split, channel, shape.c));
}

/// Computes dfilter. Rows are output channels, columns are taps, and the depth runs over pixels.
template <class Loop>
__device__ void backward_filter_block(const FilterProduct& product, gemm::TileSize tile, Loop loop) {
  const Shape& shape = product.shape;
  const gemm::BlockPosition place(product.grid);
  const int64_t pixels = product.n * (shape.p * shape.q), channel = place.row_tile * tile.rows;
  const int taps = shape.r * shape.s * shape.c, tap = static_cast<int>(place.column_tile * tile.columns);
  const int64_t first = int64_t{place.split} * product.grid.split_depth,
                end = min(first + product.grid.split_depth, pixels);
  const gemm::ColumnMajor dy(product.a, shape.k, channel, shape.k, first, end, product.a_by_four);
  const PatchColumns x(Patches(shape, product.b, first, end, tap, taps), product.b_by_four);
  loop(dy, x, static_cast<int>(end - first),
       gemm::Target(product.out, product.grid, gemm::DenseRows(channel, shape.k, taps), place.split, tap, taps));
}

}  // namespace skewbench::conv2d
