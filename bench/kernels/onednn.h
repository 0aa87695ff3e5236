// oneDNN as a baseline for the host kernels.
// Primitives work directly on the NHWC arrays and are created once per benchmark.
#pragma once

#include <functional>
#include <vector>

#include "bench/kernels/benchmark.h"
#include "kernels/conv2d/conv2d.h"

namespace skewbench::bench_kernels::onednn {

/// A call expects the benchmark's arrays in the order of the operation's argument struct.
using Call = std::function<void(const Addresses&)>;

Call relu(int64_t count);
Call add(int64_t count);
/// out = sum of weights[i] * vectors[i]
Call sum(int64_t count, std::vector<float> weights);
/// The training forward pass, with scale, shift and an optional ReLU.
Call batch_norm(int64_t rows, int64_t c, float eps, bool relu);
Call local_response_norm(int64_t n, int64_t h, int64_t w, int64_t c, int64_t size, float alpha, float beta);
/// Every call reorders the filter into oneDNN's layout, as a training step must.
Call convolution(const conv2d::Problem& problem, int64_t n);

}  // namespace skewbench::bench_kernels::onednn
