// oneDNN as a baseline for the host kernels. Each function adds variants to a benchmark with image extents.
//
//   onednn            on our NHWC arrays. Every call reorders a filter or its gradient, as a training step must.
//   onednn.blocked    on images and filters that already have oneDNN's blocked layouts
//   onednn.winograd   the same, with Winograd's algorithm
//
// A variant is skipped where oneDNN has only its reference loops, which are no baseline.
#pragma once

#include <vector>

#include "bench/kernels/benchmark.h"
#include "kernels/batch_norm/batch_norm.h"
#include "kernels/conv2d/conv2d.h"
#include "kernels/group_norm/group_norm.h"

namespace skewbench::bench_kernels::onednn {

void add_relu(Benchmark& bench);
void add_addition(Benchmark& bench);
void add_weighted_sum(Benchmark& bench, const std::vector<float>& weights);
void add_local_response_norm(Benchmark& bench, int64_t size, float alpha, float beta);

/// These two take the benchmark of any direction.
void add_convolution(Benchmark& bench, const conv2d::Problem& problem, int64_t n);
void add_batch_norm(Benchmark& bench, const batch_norm::Problem& problem);

/// Adds nothing before oneDNN 3.3, which introduces group norm.
void add_group_norm_forward(Benchmark& bench, const group_norm::Problem& problem);

}  // namespace skewbench::bench_kernels::onednn
