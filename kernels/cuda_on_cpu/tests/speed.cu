// Kernels for the convolution in speed.h, with one or four outputs per thread.
#include "kernels/cuda_on_cpu/tests/speed.h"

namespace skewbench::cuda_on_cpu {

template <int channels>
__device__ void convolve_thread(const Convolution& a) {
  const int32_t first = channels * static_cast<int32_t>(blockIdx.x * blockDim.x + threadIdx.x);
  if (first >= a.n * a.h * a.w * a.k) return;
  const int32_t pixel = first / a.k;
  convolve<channels>(a, pixel / (a.w * a.h), pixel / a.w % a.h, pixel % a.w, first % a.k);
}

__global__ void convolve_one(Convolution a) { convolve_thread<1>(a); }
__global__ void convolve_four(Convolution a) { convolve_thread<4>(a); }

}  // namespace skewbench::cuda_on_cpu
