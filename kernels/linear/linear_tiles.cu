// Fully connected layer as a matrix product over tiles in shared memory, v2 to v5. The versions differ in the main loop
// (kernels/products/loops.cuh). See conv2d_tiles.cu for the cost and accuracy of each technique.
//
// v2 register_tiles  A block of 128 threads loads 64 x 16 tiles of both operands into shared memory
//                    with 16-byte accesses. A thread keeps 8 x 4 of the 64 x 64 outputs in registers.
//                    Expected to beat v1 through reuse, and to lose to v3 because loads and arithmetic do not overlap.
// v3 async_copies    Loads the next step during the current one. Bit-identical to v2.
//                    The default: expected to beat v1 and v2.
// v4 3xtf32          v3 on tensor cores with float32 accuracy. Not the default until GPU timings show where it wins.
// v5 tf32            v3 on tensor cores with 11-bit operands.
//                    Never the default, as it gives three decimal digits instead of seven.
//
// Traffic    The left operand is read once per 64 columns and the right once per 64 rows:
//            (n c ceil(k/64) + k c ceil(n/64)) x 4 bytes forward. This is minimal for n, k <= 64.
//            A split product also writes and reads its partial sums.
// Numerics   v2 and v3 use one float accumulator per output and split,
//            with fused multiply-adds in ascending order, and add the splits in a fixed order.
//            Without splits they are bit-identical to v1, except that zero padding in the last step turns -0 into 0.
// Limits     Any problem below 2^31 blocks. Uses 16-byte loads if an array is aligned and its contiguous extent is a
//            multiple of 4, and 4-byte loads otherwise.
#include "kernels/linear/linear_products.cuh"
#include "kernels/products/loops.cuh"
#include "kernels/products/tensor_cores.cuh"

namespace skewbench::linear {
namespace {

using gemm::ColumnMajor;
using gemm::RowMajor;

template <int version>
struct Loop;
template <>
struct Loop<2> : gemm::RegisterTiles {};
template <>
struct Loop<3> : gemm::AsyncCopies<gemm::RegisterTile> {};
template <>
struct Loop<4> : gemm::AsyncCopies<gemm::ThreeTf32Tile> {};
template <>
struct Loop<5> : gemm::AsyncCopies<gemm::Tf32Tile> {};

/// The forward pass and the two gradients differ only in operand layout and epilogue.
template <int version, class A, class B, class Epilogue>
__global__ void __launch_bounds__(Loop<version>::kThreads, Loop<version>::kBlocks)
    linear_tiles_kernel(Product<Epilogue> product, gemm::Grid grid) {
  on_block<A, B>(product, grid, Loop<version>::kSize, Loop<version>());
}

template <int version, class A, class B, class Arguments>
void run(const Arguments& a, void* workspace, device::Stream stream) {
  const gemm::Plan tiling = plan(a);
  linear_tiles_kernel<version, A, B><<<static_cast<unsigned>(tiling.blocks()), Loop<version>::kThreads, 0, stream>>>(
      make_product(a), tiling.grid(workspace, stream));
  CUDA_LAUNCHED(linear_tiles_kernel);
  if constexpr (requires { a.dbias; }) bias_gradient(a, workspace, tiling.workspace_bytes(), stream);
}

}  // namespace

template <int version>
void launch(const Forward& a, void* workspace, device::Stream stream) {
  run<version, RowMajor, RowMajor>(a, workspace, stream);
}
template <int version>
void launch(const BackwardInput& a, void* workspace, device::Stream stream) {
  run<version, RowMajor, ColumnMajor>(a, workspace, stream);
}
template <int version>
void launch(const BackwardWeights& a, void* workspace, device::Stream stream) {
  run<version, ColumnMajor, ColumnMajor>(a, workspace, stream);
}

template void launch<2>(const Forward&, void*, device::Stream);
template void launch<2>(const BackwardInput&, void*, device::Stream);
template void launch<2>(const BackwardWeights&, void*, device::Stream);
template void launch<3>(const Forward&, void*, device::Stream);
template void launch<3>(const BackwardInput&, void*, device::Stream);
template void launch<3>(const BackwardWeights&, void*, device::Stream);
template void launch<4>(const Forward&, void*, device::Stream);
template void launch<4>(const BackwardInput&, void*, device::Stream);
template void launch<4>(const BackwardWeights&, void*, device::Stream);
template void launch<5>(const Forward&, void*, device::Stream);
template void launch<5>(const BackwardInput&, void*, device::Stream);
template void launch<5>(const BackwardWeights&, void*, device::Stream);

}  // namespace skewbench::linear
