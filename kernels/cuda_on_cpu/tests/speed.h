// A convolution that compiles both as a kernel and as plain C++. Only speed_main.cc uses it.
#pragma once

#include <cmath>

#include "kernels/cuda_on_cpu/tests/instructions.h"

#if defined(__CUDACC__)
#define ON_BOTH __host__ __device__
#define LOOP _Pragma("unroll 1")  // g++ does not unroll these loops, so nvcc must not either
#else
#define ON_BOTH
#define LOOP
#endif

namespace skewbench::cuda_on_cpu {

/// 3 x 3, stride 1, padding 1; NHWC and KRSC, k a multiple of 4.
struct Convolution {
  int32_t n, h, w, c, k;
  const float* x;
  const float* filter;
  float* y;
};

/// Computes `channels` adjacent outputs from channel k. Each is a multiply-add chain over r, s, c, and all reuse each value of x.
template <int channels>
ON_BOTH inline void convolve(const Convolution& a, int32_t image, int32_t p, int32_t q, int32_t k) {
  float sums[channels] = {};
  LOOP for (int32_t r = 0; r < 3; ++r) LOOP for (int32_t s = 0; s < 3; ++s) {
    const int32_t row = p + r - 1, column = q + s - 1;
    if (row < 0 || row >= a.h || column < 0 || column >= a.w) continue;
    const float* const x = a.x + ((image * a.h + row) * a.w + column) * a.c;
    const float* const filter = a.filter + ((k * 3 + r) * 3 + s) * a.c;
    LOOP for (int32_t c = 0; c < a.c; ++c) for (int i = 0; i < channels; ++i) sums[i] = fmaf(x[c], filter[i * 9 * a.c + c], sums[i]);
  }
  for (int i = 0; i < channels; ++i) a.y[((image * a.h + p) * a.w + q) * a.k + k + i] = sums[i];
}

KERNEL void convolve_one(Convolution a);  ///< one output per thread
KERNEL void convolve_four(Convolution a);

}  // namespace skewbench::cuda_on_cpu
