// Convolution as an implicit matrix product over tiles in shared memory, v2 to v6. All three directions read their
// operands in place (conv2d_views.cuh). The versions differ in the main loop (kernels/products/loops.cuh).
//
// v2 shared_tiles    A block of 256 threads computes 16 x 16 outputs, and 16 threads use each loaded element.
//                    The left operand is read once per 16 columns and the right once per 16 rows: 1/2 byte per
//                    multiply-add, 1/16 of v1. Expected to lose to v3 because each multiply-add needs two shared loads.
// v3 register_tiles  128 threads compute 64 x 64 outputs, 16 terms at a time (kernels/products/tile.cuh).
//                    A thread keeps 8 x 4 outputs in registers and issues 12 loads of 4 values per 128 multiply-adds.
//                    1/8 byte per multiply-add. Expected to lose to v4 because loads and arithmetic do not overlap.
// v4 async_copies    cp.async loads the next step, including padding zeros, into a second buffer during the
//                    current step. This needs one barrier per step instead of two and is expected to hide load
//                    latency behind the arithmetic. Layers with at most 16 or 32 channels get a tile of that width,
//                    with 4 x 4 outputs per thread. Bit-identical to v3 if the depth is split alike.
//                    The default, because it is expected to be faster than v1 to v3.
// v5 tf32            v4 on tensor cores (kernels/products/tensor_cores.cuh), which truncate operands to 11 significant
//                    bits. The error is up to 2^-9 x the sum of magnitudes, plus that of the float additions.
//                    If both operands allow 16-byte loads, it runs the kernels of conv2d_tf32.cu, which issue fewer
//                    instructions (README.md). Selected by --precision tf32.
// v6 3xtf32          Splits operands into two tf32 values and uses three mma.sync per product:
//                    low x high, high x low, high x high. A product's relative error is at most 2^-21.
//                    Tensor cores sum steps of 16 terms, which are accumulated in float with round-to-nearest.
//                    An infinity gives NaN. Selected by --precision 3xtf32.
//
// Numerics   v2 to v4 use one float accumulator per output and split,
//            with fused multiply-adds in ascending order, then add the splits in a fixed order.
//            Without splits they are bit-identical to v1, except that taps on the padding multiply zero.
//            An infinite or NaN filter value therefore also reaches border outputs that v1 leaves finite.
// Limits     Any problem below 2^31 blocks. With few tiles, long sums are split over blocks (kernels/products/plan.h).
//            v3 to v6 use 16-byte loads if an operand is aligned and its channel count is a multiple of 4. Otherwise,
//            as in first layers with 1 or 3 channels, they use 4-byte loads that each need a division of the tap index.
#include "kernels/conv2d/conv2d_blocks.cuh"
#include "kernels/products/loops.cuh"
#include "kernels/products/tensor_cores.cuh"

namespace skewbench::conv2d {
namespace {

template <int version, int rows, int columns>
struct Loop;
template <>
struct Loop<2, 64, 64> : gemm::SharedTiles {};  // has its own tile size
template <>
struct Loop<3, 64, 64> : gemm::RegisterTiles {};
template <int rows, int columns>
struct Loop<4, rows, columns> : gemm::AsyncCopies<gemm::RegisterTile, gemm::Tile<rows, columns>> {};
template <int rows, int columns>
struct Loop<5, rows, columns> : gemm::AsyncCopies<gemm::Tf32Tile, gemm::Tile<rows, columns>> {};
template <int rows, int columns>
struct Loop<6, rows, columns> : gemm::AsyncCopies<gemm::ThreeTf32Tile, gemm::Tile<rows, columns>> {};

template <int version, int channels>
__global__ void __launch_bounds__((Loop<version, 64, channels>::kThreads), (Loop<version, 64, channels>::kBlocks))
    conv2d_forward_tiles_kernel(const __grid_constant__ ForwardProduct product) {
  forward_block(product, Loop<version, 64, channels>::kSize, Loop<version, 64, channels>());
}
template <int version, int channels>
__global__ void __launch_bounds__((Loop<version, 64, channels>::kThreads), (Loop<version, 64, channels>::kBlocks))
    conv2d_backward_input_tiles_kernel(const __grid_constant__ InputProduct product) {
  backward_input_block(product, Loop<version, 64, channels>::kSize, Loop<version, 64, channels>());
}
template <int version, int channels>
__global__ void __launch_bounds__((Loop<version, channels, 64>::kThreads), (Loop<version, channels, 64>::kBlocks))
    conv2d_backward_filter_tiles_kernel(const __grid_constant__ FilterProduct product) {
  backward_filter_block(product, Loop<version, channels, 64>::kSize, Loop<version, channels, 64>());
}

template <int version, int channels, class Arguments>
auto select_kernel(const Arguments& a) {
  if constexpr (requires { a.y; })
    return conv2d_forward_tiles_kernel<version, channels>;
  else if constexpr (requires { a.dx; })
    return conv2d_backward_input_tiles_kernel<version, channels>;
  else
    return conv2d_backward_filter_tiles_kernel<version, channels>;
}

template <int version, class Arguments>
void run(const Arguments& a, void* workspace, device::Stream stream) {
  const gemm::Plan tiling = plan_of<version>(a);
  if (version == 5 && has_aligned_operands(a)) return launch_aligned_tf32(a, tiling, workspace, stream);
  auto kernel = select_kernel<version, 64>(a);
  if constexpr (version >= 4) {
    if (tiling.tile.rows == 32 || tiling.tile.columns == 32) kernel = select_kernel<version, 32>(a);
    if (tiling.tile.rows == 16 || tiling.tile.columns == 16) kernel = select_kernel<version, 16>(a);
  }
  const auto product = make_product(a, tiling.grid(workspace, stream));
  kernel<<<static_cast<unsigned>(tiling.blocks()), static_cast<unsigned>(tiling.tile.threads), 0, stream>>>(product);
  CUDA_LAUNCHED(kernel);
  if constexpr (requires { a.dbias; }) bias_gradient(a, workspace, tiling.workspace_bytes(), stream);
}

}  // namespace

template <int version>
void launch(const Forward& a, void* workspace, device::Stream stream) {
  run<version>(a, workspace, stream);
}
template <int version>
void launch(const BackwardInput& a, void* workspace, device::Stream stream) {
  run<version>(a, workspace, stream);
}
template <int version>
void launch(const BackwardFilter& a, void* workspace, device::Stream stream) {
  run<version>(a, workspace, stream);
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
