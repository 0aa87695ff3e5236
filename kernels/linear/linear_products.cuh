// Kernel parameters and per-block operand views for the three products of a linear layer.
#pragma once

#include "kernels/device/cuda_check.h"
#include "kernels/device/launch.h"
#include "kernels/linear/linear_versions.h"
#include "kernels/products/target.cuh"

namespace skewbench::linear {

template <class EpilogueType>
struct Product {
  using Epilogue = EpilogueType;
  const float* a;
  const float* b;
  int64_t rows, columns, depth;
  bool a_by_four, b_by_four;
  gemm::Output<Epilogue> out;
};

/// Runs loop(a, b, depth, target) on the views of the calling block. A and B: RowMajor or ColumnMajor.
template <class A, class B, class Epilogue, class Loop>
__device__ void on_block(const Product<Epilogue>& product, const gemm::Grid& grid, gemm::TileSize tile, Loop loop) {
  const gemm::BlockPosition place(grid);
  const int64_t row = place.row_tile * tile.rows, column = place.column_tile * tile.columns,
                k = int64_t{place.split} * grid.split_depth;
  const int64_t end = k + grid.split_depth < product.depth ? k + grid.split_depth : product.depth;
  const A a(product.a, A::kAlongDepth ? product.depth : product.rows, row, product.rows, k, end, product.a_by_four);
  const B b(product.b, B::kAlongDepth ? product.depth : product.columns, column, product.columns, k, end,
            product.b_by_four);
  const gemm::Target target(product.out, grid, gemm::DenseRows(row, product.rows, product.columns), place.split, column,
                            product.columns);
  loop(a, b, static_cast<int>(end - k), target);
}

using gemm::by_four;

inline Product<gemm::BiasRelu> make_product(const Forward& a) {
  const auto [c, k] = a.problem;
  const bool y_by_four = by_four(a.y, k) && device::is_aligned(a.bias);
  return {a.x, a.weights, a.n, k, c, by_four(a.x, c), by_four(a.weights, c), {a.y, y_by_four, {a.bias, a.relu}}};
}
inline Product<gemm::Identity> make_product(const BackwardInput& a) {
  const auto [c, k] = a.problem;
  return {a.dy, a.weights, a.n, c, k, by_four(a.dy, k), by_four(a.weights, c), {a.dx, by_four(a.dx, c), {}}};
}
inline Product<gemm::Identity> make_product(const BackwardWeights& a) {
  const auto [c, k] = a.problem;
  return {a.dy, a.x, k, c, a.n, by_four(a.dy, k), by_four(a.x, c), {a.dweights, by_four(a.dweights, c), {}}};
}

}  // namespace skewbench::linear
