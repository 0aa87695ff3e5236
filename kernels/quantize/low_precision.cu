// bf16, int8 and int4 messages.
//
// v1 warp_per_block  A warp handles a block of 256 elements. Each thread keeps eight of them in registers, 32 apart,
//                    so accesses coalesce at any alignment. The encoder finds the scale with shuffles, and reads x
//                    once. The sum reads each message once and writes `out` once for every 64 messages.
//                    Codes are accessed one by one, so requests are the expected limit.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/low_precision.h"

namespace skewbench::low_precision {
namespace {

using device::kWarp;

constexpr int kWarps = 4;  // warps per thread block
constexpr int kPerThread = kScaleBlock / kWarp;
constexpr std::size_t kMessagesPerLaunch = 64;

__device__ uint32_t warp_block_index() { return blockIdx.x * kWarps + threadIdx.x / kWarp; }

// Calls visit(k, i) for the thread's k-th element, which is element i of the block, if i < length.
template <class Visit>
__device__ void for_own_elements(int length, Visit visit) {
#pragma unroll
  for (int k = 0; k < kPerThread; ++k) {
    const int i = k * kWarp + threadIdx.x % kWarp;
    if (i < length) visit(k, i);
  }
}

__device__ BlockScale warp_scale(NumberType type, const float (&x)[kPerThread]) {
  int32_t largest = 0;
#pragma unroll
  for (int k = 0; k < kPerThread; ++k) largest = max(largest, magnitude_order(x[k]));
#pragma unroll
  for (int mask = kWarp / 2; mask > 0; mask /= 2) largest = max(largest, __shfl_xor_sync(0xffffffffu, largest, mask));
  return block_scale(type, largest);
}

__device__ void encode_integers(const Encoding::Block& block, const float (&x)[kPerThread], uint32_t* words) {
  const BlockScale scale = warp_scale(block.type, x);
  if (threadIdx.x % kWarp == 0) words[0] = scale.word;
  uint8_t* const bytes = reinterpret_cast<uint8_t*>(words + 1);
  const auto code = [&](int k) { return scale.inverse == 0 ? 0 : to_int8(x[k], scale.inverse); };
  if (block.type == NumberType::int8) {
    for_own_elements((block.length + 3) / 4 * 4, [&](int k, int i) { bytes[i] = code(k); });
    return;
  }
  const int padded_length = (block.length + 7) / 8 * 8;
  for_own_elements(kScaleBlock, [&](int k, int i) {  // all threads take part in the shuffle
    const uint32_t next = __shfl_xor_sync(0xffffffffu, code(k), 1);
    if (i % 2 == 0 && i < padded_length) bytes[i / 2] = pack_int4(code(k), next);
  });
}

__global__ void low_precision_encode_kernel(const __grid_constant__ Encode a) {
  if (warp_block_index() >= a.encoding.blocks()) return;
  const Encoding::Block block = a.encoding.block(warp_block_index());
  float x[kPerThread] = {};  // the zeros become the padding
  for_own_elements(block.length, [&](int k, int i) { x[k] = a.x[(block.begin + i) * a.stride]; });
  uint32_t* const words = a.message + block.word;
  if (block.type == NumberType::int8 || block.type == NumberType::int4) {
    encode_integers(block, x, words);
  } else if (block.type == NumberType::bf16) {
    uint16_t* const codes = reinterpret_cast<uint16_t*>(words);
    for_own_elements((block.length + 1) / 2 * 2, [&](int k, int i) { codes[i] = to_bf16(x[k]); });
  } else {
    for_own_elements(block.length, [&](int k, int i) { words[i] = __float_as_uint(x[k]); });
  }
}

// The arguments of one launch, with the list of messages in the kernel's parameters.
struct PartialSum {
  Encoding encoding;
  const float* base;
  float* out;
  int64_t stride;
  int message_count;
  WeightedMessage<float> messages[kMessagesPerLaunch];
};

__global__ void low_precision_sum_kernel(const __grid_constant__ PartialSum a) {
  if (warp_block_index() >= a.encoding.blocks()) return;
  const Encoding::Block block = a.encoding.block(warp_block_index());
  float sum[kPerThread] = {};
  if (a.base) for_own_elements(block.length, [&](int k, int i) { sum[k] = a.base[(block.begin + i) * a.stride]; });
  const int message_count = a.message_count;
  __builtin_assume(message_count > 0);  // removes the loop's entry check
#pragma unroll 1
  for (int m = 0; m < message_count; ++m) {
    const uint32_t* const words = a.messages[m].words + block.word;
    const float weight = a.messages[m].weight;
    const auto add = [&](auto decoded) {
      for_own_elements(block.length, [&](int k, int i) { sum[k] = fmaf(weight, decoded(i), sum[k]); });
    };
    if (block.type == NumberType::int8) {
      const float scale = __uint_as_float(words[0]);
      add([&](int i) { return reinterpret_cast<const int8_t*>(words + 1)[i] * scale; });
    } else if (block.type == NumberType::int4) {
      const float scale = __uint_as_float(words[0]);
      add([&](unsigned i) { return from_int4(words[1 + i / 8] >> (i % 8 * 4)) * scale; });
    } else if (block.type == NumberType::bf16) {
      add([&](int i) { return from_bf16(reinterpret_cast<const uint16_t*>(words)[i]); });
    } else {
      add([&](int i) { return __uint_as_float(words[i]); });
    }
  }
  for_own_elements(block.length, [&](int k, int i) { a.out[(block.begin + i) * a.stride] = sum[k]; });
}

unsigned grid_for(const Encoding& encoding) { return static_cast<unsigned>(ceil_div(encoding.blocks(), kWarps)); }

}  // namespace

template <>
void launch<1>(const Encode& a, void*, device::Stream stream) {
  if (a.encoding.count() == 0) return;  // an empty grid is an error
  low_precision_encode_kernel<<<grid_for(a.encoding), kWarps * kWarp, 0, stream>>>(a);
  CUDA_LAUNCHED(low_precision_encode_kernel);
}

template <>
void launch<1>(const DecodeSum& a, void*, device::Stream stream) {
  if (a.encoding.count() == 0) return;
  for (std::size_t first = 0; first < a.messages.size(); first += kMessagesPerLaunch) {
    const std::size_t left = a.messages.size() - first;
    const int count = static_cast<int>(left < kMessagesPerLaunch ? left : kMessagesPerLaunch);
    PartialSum partial{a.encoding, first == 0 ? a.base : a.out, a.out, a.stride, count, {}};
    for (int m = 0; m < count; ++m) partial.messages[m] = a.messages[first + m];
    low_precision_sum_kernel<<<grid_for(a.encoding), kWarps * kWarp, 0, stream>>>(partial);
    CUDA_LAUNCHED(low_precision_sum_kernel);
  }
}

}  // namespace skewbench::low_precision
