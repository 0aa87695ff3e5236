// Kernel parameters and per-block operand views for the three products of a linear layer.
#pragma once

#include "kernels/device/cuda_check.h"
#include "kernels/device/launch.h"
#include "kernels/linear/linear_versions.h"
#include "kernels/products/operands.cuh"

namespace skewbench::linear {

template <class FinishType>
struct Product {
  using Finish = FinishType;
  const float* a;
  const float* b;
  int64_t rows, columns, depth;
  bool a_by_four, b_by_four;
  gemm::Grid grid;
  gemm::Output<Finish> out;
  unsigned blocks;
};

/// Runs loop(a, b, depth, target) on the views of the calling block. A and B: RowMajor or ColumnMajor.
template <class A, class B, class Finish, class Loop>
__device__ void on_block(const Product<Finish>& product, gemm::TileSize tile, Loop loop) {
  const gemm::Place place(product.grid);
  const int64_t row = place.row_tile * tile.rows, column = place.column_tile * tile.columns,
                k = int64_t{place.split} * product.grid.split_depth;
  const int64_t end = k + product.grid.split_depth < product.depth ? k + product.grid.split_depth : product.depth;
  const A a(product.a, A::kAlongDepth ? product.depth : product.rows, row, product.rows, k, end, product.a_by_four);
  const B b(product.b, B::kAlongDepth ? product.depth : product.columns, column, product.columns, k, end, product.b_by_four);
  const gemm::Target target(product.out, gemm::DenseRows(row, product.rows, product.columns), place.split, column, product.columns);
  loop(a, b, static_cast<int>(end - k), target);
}

using gemm::by_four;
template <class Arguments, class Finish>
Product<Finish> with_plan(const Arguments& a, gemm::TileSize tile, void* workspace, Product<Finish> product, const float* bias = nullptr) {
  const gemm::Plan cut = plan(a, tile);
  product.grid = cut.grid();
  product.blocks = static_cast<unsigned>(cut.blocks());
  product.out.parts = cut.splits > 1 ? static_cast<float*>(workspace) : nullptr;
  product.out.part_pitch = device::part_pitch(outputs(a));
  product.out.by_four = by_four(product.out.data, product.columns) && device::is_aligned(bias);
  return product;
}

inline Product<gemm::BiasRelu> product_of(const Forward& a, gemm::TileSize tile, void* workspace) {
  const auto [c, k] = a.problem;
  return with_plan(a, tile, workspace,
                   Product<gemm::BiasRelu>{
                       a.x, a.weights, a.n, k, c, by_four(a.x, c), by_four(a.weights, c), {}, {a.y, {}, {}, {}, {a.bias, a.relu}}, 0},
                   a.bias);
}
inline Product<gemm::Plain> product_of(const BackwardInput& a, gemm::TileSize tile, void* workspace) {
  const auto [c, k] = a.problem;
  return with_plan(
      a, tile, workspace,
      Product<gemm::Plain>{a.dy, a.weights, a.n, c, k, by_four(a.dy, k), by_four(a.weights, c), {}, {a.dx, {}, {}, {}, {}}, 0});
}
inline Product<gemm::Plain> product_of(const BackwardWeights& a, gemm::TileSize tile, void* workspace) {
  const auto [c, k] = a.problem;
  return with_plan(a, tile, workspace,
                   Product<gemm::Plain>{a.dy, a.x, k, c, a.n, by_four(a.dy, k), by_four(a.x, c), {}, {a.dweights, {}, {}, {}, {}}, 0});
}

}  // namespace skewbench::linear
