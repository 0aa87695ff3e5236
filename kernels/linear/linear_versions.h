// Helpers shared by the CUDA versions of the linear layer.
#pragma once

#include <cstdint>

#include "kernels/linear/linear.h"
#include "kernels/products/ordered_sums.h"
#include "kernels/products/plan.h"

namespace skewbench::linear {

// The three products of a linear layer, as C[rows, columns] = sum over depth of A * B:
//
//                       C          A                  B                        depth
//   forward             y [n,k]    x, along depth     weights, along depth     c
//   input gradient      dx [n,c]   dy, along depth    weights, along rows      k
//   weight gradient     dw [k,c]   dy, along rows     x, along rows            n

inline gemm::Plan plan(const Forward& a) { return gemm::plan(gemm::kTileSize, a.n, a.problem.k, a.problem.c); }
inline gemm::Plan plan(const BackwardInput& a) { return gemm::plan(gemm::kTileSize, a.n, a.problem.c, a.problem.k); }
inline gemm::Plan plan(const BackwardWeights& a) { return gemm::plan(gemm::kTileSize, a.problem.k, a.problem.c, a.n); }

inline int64_t outputs(const Forward& a) { return a.n * a.problem.k; }
inline int64_t outputs(const BackwardInput& a) { return a.n * a.problem.c; }
inline int64_t outputs(const BackwardWeights& a) { return a.problem.k * a.problem.c; }

/// Computes the bias gradient, with scratch memory at offset `bytes` of the workspace.
inline void bias_gradient(const BackwardWeights& a, void* workspace, int64_t bytes, device::Stream stream) {
  if (a.dbias) device::column_sums(a.n, a.problem.k, a.dy, a.dbias, static_cast<char*>(workspace) + bytes, stream);
}

}  // namespace skewbench::linear
