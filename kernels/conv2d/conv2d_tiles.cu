// Convolution as an implicit matrix product over tiles in shared memory, v2 to v6. All three directions read their operands in place
// (conv2d_views.cuh). The versions differ in the main loop (kernels/products/loops.cuh).
//
// v2 shared_tiles    A block of 256 threads computes 16 x 16 outputs, and 16 threads use each loaded element. The left operand is read once
//                    per 16 columns and the right once per 16 rows: 1/2 byte per multiply-add, 1/16 of v1. Loses to v3 because each
//                    multiply-add needs two shared loads.
// v3 register_tiles  128 threads compute 64 x 64 outputs, 16 terms at a time (kernels/products/tile.cuh). A thread keeps 8 x 4 outputs in
//                    registers and issues 12 loads of 4 values per 128 multiply-adds. 1/8 byte per multiply-add. Loses to v4 because loads
//                    and arithmetic do not overlap.
// v4 async_copies    cp.async loads the next step, including padding zeros, into a second buffer during the current step. This needs one
//                    barrier per step instead of two and hides load latency behind 512 multiply-adds per thread. Bit-identical to v3. The
//                    default: faster than v1 to v3 by design, but not measured.
// v5 tf32            v4 on tensor cores, with 32 x 32 outputs per warp (kernels/products/tensor_cores.cuh). Operands are rounded to 11
//                    significant bits for mma.sync, whose documented peak is 7 (H100) to 8 (A100) times that of the FMA units. The error is
//                    up to (2^-10 + 2^-22) x the sum of magnitudes, plus that of the float additions. Never the default, as it gives three
//                    decimal digits instead of seven.
// v6 3xtf32          Splits operands into two tf32 values and uses three mma.sync per product: low x high, high x low, high x high. A third
//                    of v5's rate is still about 2.5 times that of the FMA units. A product's relative error is at most 3 x 2^-22. Tensor
//                    cores sum steps of 16 terms, which are accumulated in float with round-to-nearest. An infinity gives NaN. Not the
//                    default until GPU timings show where it wins.
//
// Numerics   v2 to v4 use one float accumulator per output and split, with fused multiply-adds in ascending order, then add the splits in
//            order. Without splits they are bit-identical to v1, except that taps on the padding multiply zero. An infinite or NaN filter
//            value therefore also reaches border outputs that v1 leaves finite.
// Limits     Any problem below 2^31 blocks. With few tiles, long sums are split over blocks (kernels/products/plan.h). v3 to v6 use 16-byte
//            loads if an operand is aligned and its channel count is a multiple of 4. Otherwise, as in first layers with 1 or 3 channels,
//            they use 4-byte loads that each need a division of the tap index.
#include "kernels/conv2d/conv2d_blocks.cuh"
#include "kernels/products/loops.cuh"
#include "kernels/products/tensor_cores.cuh"

namespace skewbench::conv2d {
namespace {

template <int version>
struct Loop;
template <>
struct Loop<2> : gemm::SharedTiles {};
template <>
struct Loop<3> : gemm::RegisterTiles {};
template <>
struct Loop<4> : gemm::AsyncCopies<gemm::RegisterTile> {};
template <>
struct Loop<5> : gemm::AsyncCopies<gemm::Tf32Tile> {};
template <>
struct Loop<6> : gemm::AsyncCopies<gemm::ThreeTf32Tile> {};

template <int version>
__global__ void __launch_bounds__(Loop<version>::kThreads, Loop<version>::kBlocks)
    conv2d_forward_tiles_kernel(const __grid_constant__ ForwardProduct product) {
  forward_block(product, Loop<version>::kSize, Loop<version>());
}
template <int version>
__global__ void __launch_bounds__(Loop<version>::kThreads, Loop<version>::kBlocks)
    conv2d_backward_input_tiles_kernel(const __grid_constant__ GradientProduct product) {
  backward_input_block(product, Loop<version>::kSize, Loop<version>());
}
template <int version>
__global__ void __launch_bounds__(Loop<version>::kThreads, Loop<version>::kBlocks)
    conv2d_backward_filter_tiles_kernel(const __grid_constant__ GradientProduct product) {
  backward_filter_block(product, Loop<version>::kSize, Loop<version>());
}

template <class Loop, class Arguments, class Product>
void run(void (*kernel)(Product), const Arguments& a, void* workspace, device::Stream stream) {
  const Product product = product_of(a, Loop::kSize, workspace);
  kernel<<<product.blocks, Loop::kThreads, 0, stream>>>(product);
  CUDA_LAUNCHED(kernel);
  finish(a, Loop::kSize, workspace, stream);
}

}  // namespace

template <int version>
void launch(const Forward& a, void* workspace, device::Stream stream) {
  run<Loop<version>>(conv2d_forward_tiles_kernel<version>, a, workspace, stream);
}
template <int version>
void launch(const BackwardInput& a, void* workspace, device::Stream stream) {
  run<Loop<version>>(conv2d_backward_input_tiles_kernel<version>, a, workspace, stream);
}
template <int version>
void launch(const BackwardFilter& a, void* workspace, device::Stream stream) {
  run<Loop<version>>(conv2d_backward_filter_tiles_kernel<version>, a, workspace, stream);
}

template void launch<2>(const Forward&, void*, device::Stream);
template void launch<2>(const BackwardInput&, void*, device::Stream);
template void launch<2>(const BackwardFilter&, void*, device::Stream);
template void launch<3>(const Forward&, void*, device::Stream);
template void launch<3>(const BackwardInput&, void*, device::Stream);
template void launch<3>(const BackwardFilter&, void*, device::Stream);
template void launch<4>(const Forward&, void*, device::Stream);
template void launch<4>(const BackwardInput&, void*, device::Stream);
template void launch<4>(const BackwardFilter&, void*, device::Stream);
template void launch<5>(const Forward&, void*, device::Stream);
template void launch<5>(const BackwardInput&, void*, device::Stream);
template void launch<5>(const BackwardFilter&, void*, device::Stream);
template void launch<6>(const Forward&, void*, device::Stream);
template void launch<6>(const BackwardInput&, void*, device::Stream);
template void launch<6>(const BackwardFilter&, void*, device::Stream);

}  // namespace skewbench::conv2d
