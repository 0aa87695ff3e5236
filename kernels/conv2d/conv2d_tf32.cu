// v5 tf32 for operands that allow 16-byte copies, with the loop of kernels/products/tf32_pipeline.cuh.
// conv2d_tiles.cu describes the version, and has its kernels for all other operands.
#include "kernels/conv2d/conv2d_blocks.cuh"
#include "kernels/products/tf32_pipeline.cuh"

namespace skewbench::conv2d {
namespace {

using gemm::Tf32Pipeline;

template <int rows, int columns>
__global__ void __launch_bounds__((Tf32Pipeline<rows, columns>::kThreads), (Tf32Pipeline<rows, columns>::kBlocks))
    conv2d_forward_tf32_kernel(const __grid_constant__ ForwardProduct product) {
  forward_block(product, Tf32Pipeline<rows, columns>::kSize, Tf32Pipeline<rows, columns>());
}
template <int rows, int columns>
__global__ void __launch_bounds__((Tf32Pipeline<rows, columns>::kThreads), (Tf32Pipeline<rows, columns>::kBlocks))
    conv2d_backward_input_tf32_kernel(const __grid_constant__ InputProduct product) {
  backward_input_block(product, Tf32Pipeline<rows, columns>::kSize, Tf32Pipeline<rows, columns>());
}
template <int rows, int columns>
__global__ void __launch_bounds__((Tf32Pipeline<rows, columns>::kThreads), (Tf32Pipeline<rows, columns>::kBlocks))
    conv2d_backward_filter_tf32_kernel(const __grid_constant__ FilterProduct product) {
  backward_filter_block(product, Tf32Pipeline<rows, columns>::kSize, Tf32Pipeline<rows, columns>());
}

template <class Loop, class Parameters>
void launch_kernel(void (*kernel)(Parameters), const Parameters& product, unsigned blocks, device::Stream stream) {
  constexpr int kDefaultSharedLimit = 48 * 1024;
  if constexpr (Loop::kSharedBytes > kDefaultSharedLimit)
    CUDA_CALL(cudaFuncSetAttribute(kernel, cudaFuncAttributeMaxDynamicSharedMemorySize, Loop::kSharedBytes));
  kernel<<<blocks, Loop::kThreads, Loop::kSharedBytes, stream>>>(product);
  CUDA_LAUNCHED(conv2d_tf32_kernel);
}

// The other side of a tile spans pixels, or taps in the filter gradient.
template <int channels, int pixels>
void launch_tile(const ForwardProduct& product, unsigned blocks, device::Stream stream) {
  launch_kernel<Tf32Pipeline<pixels, channels>>(conv2d_forward_tf32_kernel<pixels, channels>, product, blocks, stream);
}
template <int channels, int pixels>
void launch_tile(const InputProduct& product, unsigned blocks, device::Stream stream) {
  launch_kernel<Tf32Pipeline<pixels, channels>>(conv2d_backward_input_tf32_kernel<pixels, channels>, product, blocks,
                                                stream);
}
template <int channels, int taps>
void launch_tile(const FilterProduct& product, unsigned blocks, device::Stream stream) {
  launch_kernel<Tf32Pipeline<channels, taps>>(conv2d_backward_filter_tf32_kernel<channels, taps>, product, blocks,
                                              stream);
}

}  // namespace

template <class Arguments>
void launch_aligned_tf32(const Arguments& a, const gemm::Plan& tiling, void* workspace, device::Stream stream) {
  const auto product = make_product(a, tiling.grid(workspace, stream));
  const unsigned blocks = static_cast<unsigned>(tiling.blocks());
  const int64_t channels = min(tiling.tile.rows, tiling.tile.columns);
  if (channels == 16)
    launch_tile<16, 64>(product, blocks, stream);
  else if (channels == 32)
    launch_tile<32, 64>(product, blocks, stream);
  else if (channels == 64)
    launch_tile<64, 64>(product, blocks, stream);
  else
    launch_tile<128, 128>(product, blocks, stream);
  if constexpr (requires { a.dbias; }) bias_gradient(a, workspace, tiling.workspace_bytes(), stream);
}

template void launch_aligned_tf32(const Forward&, const gemm::Plan&, void*, device::Stream);
template void launch_aligned_tf32(const BackwardInput&, const gemm::Plan&, void*, device::Stream);
template void launch_aligned_tf32(const BackwardFilter&, const gemm::Plan&, void*, device::Stream);

}  // namespace skewbench::conv2d
