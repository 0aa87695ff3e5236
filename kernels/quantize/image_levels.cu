// Encoding and decoding of quantised images.
//
// v1 byte_per_thread          One byte per thread.
//                             A warp covers a group of 32 levels, and each ballot is a message word. Any problem.
//                             Every byte costs integer divisions by run-time values and a Philox block.
// v2 tables_in_shared_memory  A block fills a 256-entry table with one division per thread, then each thread looks up
//                             sixteen bytes. These share one 16-byte access and four Philox blocks, and stay packed
//                             four to a register. A multiplication gathers or spreads the four bits of a plane,
//                             and two lanes assemble a message word. Images must be 16-byte aligned. A block takes
//                             4096 bytes, so fewer than about half a million bytes are not expected to fill a GPU.
//                             v1 has more blocks.
//
// Mapping    256 threads per block.
// Traffic    Compulsory.
// Numerics   Bit-exact as specified in image_levels.h.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/image_levels.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;          // one thread per table entry
constexpr int kBytesPerThread = 16;  // v2: bytes per thread

__global__ void __launch_bounds__(kBlock)
    image_levels_encode_v1_kernel(ImageLevels problem, Draws draws, const uint8_t* images, uint32_t* message) {
  const int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x, group = i / kGroup;
  uint32_t level[1] = {};
  if (i < problem.count) {
    const ByteLevel entry = byte_level(problem, images[i]);
    level[0] = round_level(entry, problem.rounding == Rounding::stochastic ? draws.of(i) : 0);
  }
  store_codes(level, problem.bits, message + group * problem.bits, group * kGroup < problem.count);
}

template <class T>
__global__ void __launch_bounds__(kBlock)
    image_levels_decode_v1_kernel(ImageLevels problem, const uint32_t* message, T* images) {
  const int64_t i = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (i >= problem.count) return;
  uint32_t level[1];
  load_codes(message + i / kGroup * problem.bits, i, problem.bits, level);
  images[i] = level_value<T>(problem, level[0]);
}

// Gathers bits 0, 8, 16, 24 into bits 0 .. 3. Other bits must be 0.
// The partial products land on bits 24 .. 27 without carries.
__device__ uint32_t gather_bits(uint32_t bytes) { return bytes * 0x01020408u >> 24; }
// Inverse of gather_bits(). `nibble` must be below 16.
__device__ uint32_t scatter_bits(uint32_t nibble) { return nibble * 0x00204081u & 0x01010101u; }

// Loads bytes 16 unit .. 16 unit + 15, zero-padded past the end. Requires 16 unit < count.
__device__ void load_sixteen(const uint8_t* images, int64_t unit, int64_t count, uint32_t (&bytes)[4]) {
  if (unit < count / kBytesPerThread) {
    const uint4 all = reinterpret_cast<const uint4*>(images)[unit];
    bytes[0] = all.x;
    bytes[1] = all.y;
    bytes[2] = all.z;
    bytes[3] = all.w;
    return;
  }
  const int rest = static_cast<int>(count % kBytesPerThread);  // [1, 15]
  bytes[0] = images[unit * kBytesPerThread];
#pragma unroll
  for (int c = 1; c < kBytesPerThread - 1; ++c)
    if (c < rest) bytes[c / 4] |= uint32_t{images[unit * kBytesPerThread + c]} << 8 * (c % 4);
}

// Returns the levels of four packed bytes, packed the same way.
__device__ uint32_t round_levels(uint32_t bytes, const PhiloxBlock& draw, const ByteLevel* table) {
  return round_level(table[bytes & 255], draw.a) | round_level(table[bytes >> 8 & 255], draw.b) << 8 |
         round_level(table[bytes >> 16 & 255], draw.c) << 16 | round_level(table[bytes >> 24], draw.d) << 24;
}

__global__ void __launch_bounds__(kBlock)
    image_levels_encode_v2_kernel(ImageLevels problem, Draws draws, const uint8_t* images, uint32_t* message) {
  __shared__ ByteLevel table[256];
  table[threadIdx.x] = byte_level(problem, static_cast<int32_t>(threadIdx.x));
  __syncthreads();  // the table is filled
  const int64_t unit = int64_t{blockIdx.x} * kBlock + threadIdx.x, group = unit / 2;
  uint32_t levels[4] = {};
  if (unit * kBytesPerThread < problem.count) load_sixteen(images, unit, problem.count, levels);
#pragma unroll
  for (int q = 0; q < 4; ++q) {
    PhiloxBlock draw{};
    if (problem.rounding == Rounding::stochastic) draw = draws.quad(4 * unit + q);
    levels[q] = round_levels(levels[q], draw, table);  // 0 <= lo, so the zero padding gets level 0
  }
  const bool is_upper = threadIdx.x % 2 != 0;
  int p = 0;
#pragma unroll 1
  do {
    uint32_t word = 0;
#pragma unroll
    for (int q = 0; q < 4; ++q) word |= gather_bits(levels[q] >> p & 0x01010101u) << 4 * q;
    const uint32_t other = __shfl_down_sync(kFullMask, word, 1);
    if (!is_upper && group * kGroup < problem.count) message[group * problem.bits + p] = word | other << 16;
  } while (++p < problem.bits);
}

// Loads the thread's sixteen levels, four per word. Requires 16 unit < count.
__device__ void load_levels(const ImageLevels& problem, const uint32_t* message, int64_t unit, uint32_t (&levels)[4]) {
  const uint32_t* const words = message + unit / 2 * problem.bits;
  const int shift = unit % 2 ? 16 : 0;
#pragma unroll
  for (int q = 0; q < 4; ++q) levels[q] = 0;
  int p = 0;
#pragma unroll 1
  do {
    const uint32_t half = words[p] >> shift;
#pragma unroll
    for (int q = 0; q < 4; ++q) levels[q] |= scatter_bits(half >> 4 * q & 15) << p;
  } while (++p < problem.bits);
}

__global__ void __launch_bounds__(kBlock)
    image_levels_to_bytes_v2_kernel(ImageLevels problem, const uint32_t* message, uint8_t* images) {
  __shared__ uint8_t table[256];
  table[threadIdx.x] = level_value<uint8_t>(problem, threadIdx.x);
  __syncthreads();  // the table is filled
  const int64_t unit = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (unit * kBytesPerThread >= problem.count) return;
  uint32_t levels[4];
  load_levels(problem, message, unit, levels);
#pragma unroll
  for (int q = 0; q < 4; ++q) {
    const uint32_t packed = levels[q];
    levels[q] = table[packed & 255] | table[packed >> 8 & 255] << 8 | table[packed >> 16 & 255] << 16 |
                uint32_t{table[packed >> 24]} << 24;
  }
  if (unit < problem.count / kBytesPerThread) {
    reinterpret_cast<uint4*>(images)[unit] = {levels[0], levels[1], levels[2], levels[3]};
    return;
  }
  const int rest = static_cast<int>(problem.count % kBytesPerThread);  // [1, 15]
  images[unit * kBytesPerThread] = static_cast<uint8_t>(levels[0]);
#pragma unroll
  for (int c = 1; c < kBytesPerThread - 1; ++c)
    if (c < rest) images[unit * kBytesPerThread + c] = static_cast<uint8_t>(levels[c / 4] >> 8 * (c % 4));
}

__global__ void __launch_bounds__(kBlock)
    image_levels_to_floats_v2_kernel(ImageLevels problem, const uint32_t* message, float* images) {
  __shared__ float table[256];
  table[threadIdx.x] = level_value<float>(problem, threadIdx.x);
  __syncthreads();  // the table is filled
  const int64_t unit = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (unit * kBytesPerThread >= problem.count) return;
  uint32_t levels[4];
  load_levels(problem, message, unit, levels);
#pragma unroll
  for (int q = 0; q < 4; ++q) {
    const uint32_t packed = levels[q];
    const int64_t quad = 4 * unit + q;
    const Pack<4> four{table[packed & 255], table[packed >> 8 & 255], table[packed >> 16 & 255], table[packed >> 24]};
    if (quad < unit_count<4>(problem.count)) store_unit(images, quad, problem.count, four);
  }
}

template <class T>
void decode(const ImageLevelsDecode<T>& a, device::Stream stream) {
  image_levels_decode_v1_kernel<<<block_count(a.problem.count, kBlock), kBlock, 0, stream>>>(a.problem, a.message,
                                                                                             a.images);
  CUDA_LAUNCHED(image_levels_decode_v1_kernel);
}

}  // namespace

template <>
void launch<1>(const ImageLevelsEncode& a, void*, device::Stream stream) {
  image_levels_encode_v1_kernel<<<block_count(a.problem.count, kBlock), kBlock, 0, stream>>>(a.problem, a.draws,
                                                                                             a.images, a.message);
  CUDA_LAUNCHED(image_levels_encode_v1_kernel);
}

template <>
void launch<1>(const ImageLevelsToBytes& a, void*, device::Stream stream) {
  decode(a, stream);
}
template <>
void launch<1>(const ImageLevelsToFloats& a, void*, device::Stream stream) {
  decode(a, stream);
}

template <>
void launch<2>(const ImageLevelsEncode& a, void*, device::Stream stream) {
  image_levels_encode_v2_kernel<<<block_count(a.problem.count, kBlock * kBytesPerThread), kBlock, 0, stream>>>(
      a.problem, a.draws, a.images, a.message);
  CUDA_LAUNCHED(image_levels_encode_v2_kernel);
}

template <>
void launch<2>(const ImageLevelsToBytes& a, void*, device::Stream stream) {
  image_levels_to_bytes_v2_kernel<<<block_count(a.problem.count, kBlock * kBytesPerThread), kBlock, 0, stream>>>(
      a.problem, a.message, a.images);
  CUDA_LAUNCHED(image_levels_to_bytes_v2_kernel);
}

template <>
void launch<2>(const ImageLevelsToFloats& a, void*, device::Stream stream) {
  image_levels_to_floats_v2_kernel<<<block_count(a.problem.count, kBlock * kBytesPerThread), kBlock, 0, stream>>>(
      a.problem, a.message, a.images);
  CUDA_LAUNCHED(image_levels_to_floats_v2_kernel);
}

}  // namespace skewbench::quantize
