// Headers, and tensors that are sent uncompressed.
//
// Mapping    One thread handles a header. Transfer: a block of 256 threads takes a tile of 2048 coordinates.
// Traffic    Compulsory. Accesses are coalesced and have 4 bytes, because tensors in a message are not aligned.
// Numerics   Copies, or one addition. Bit-identical to the host.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/framing.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256, kRows = kChunk / kBlock;

__global__ void write_header_kernel(WriteHeader a) { *reinterpret_cast<Header*>(a.message) = a.header; }

__global__ void check_header_kernel(CheckHeader a) {
  const Header found = *reinterpret_cast<const Header*>(a.message);
  if (found == a.expected) return;
  if (a.mismatch->found == a.mismatch->expected) *a.mismatch = {found, a.expected};
}

__device__ float transferred(const Transfer<float>& a, int64_t i) {
  if (a.kind == TransferKind::zero) return 0;
  if (a.kind == TransferKind::add) return a.to[i] + a.from[i];
  if (a.kind == TransferKind::subtract) return a.to[i] - a.from[i];
  return a.from[i];
}

__global__ void __launch_bounds__(kBlock) transfer_kernel(Segments segments, Transfer<float> whole) {
  const Tile tile = find_tile(segments, kChunk);
  const Transfer<float> a = whole.for_segment(tile.segment);
  const int64_t first = tile.index * kChunk + threadIdx.x;
  float values[kRows] = {};  // all loads precede the stores, so that they can overlap
#pragma unroll
  for (int row = 0; row < kRows; ++row)
    if (first + row * kBlock < a.problem.count) values[row] = transferred(a, first + row * kBlock);
#pragma unroll
  for (int row = 0; row < kRows; ++row)
    if (first + row * kBlock < a.problem.count) a.to[first + row * kBlock] = values[row];
}

}  // namespace

template <>
void launch<1>(const WriteHeader& a, void*, device::Stream stream) {
  write_header_kernel<<<1, 1, 0, stream>>>(a);
  CUDA_LAUNCHED(write_header_kernel);
}

template <>
void launch<1>(const CheckHeader& a, void*, device::Stream stream) {
  check_header_kernel<<<1, 1, 0, stream>>>(a);
  CUDA_LAUNCHED(check_header_kernel);
}

template <>
void launch<1>(const Transfer<float>& a, void*, device::Stream stream) {
  const Segments segments = launch_segments(a);
  transfer_kernel<<<block_count(segments, kChunk), kBlock, 0, stream>>>(segments, a);
  CUDA_LAUNCHED(transfer_kernel);
}

}  // namespace skewbench::quantize
