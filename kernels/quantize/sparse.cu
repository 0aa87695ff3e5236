// Sparsification: selecting coordinates of a tensor and moving their values.
//
// TopK, RandomK  Radix select of the k largest keys, most significant digit first. Each pass builds a
//                histogram of the keys that match the prefix so far and finds the digit of the k-th largest.
//                Each chunk of 2048 keys then counts the keys above and at the threshold. A prefix sum gives
//                the chunks' output offsets, so the result has a fixed length and order without sorting.
//                Only histograms use atomics. They add integers, so the order does not matter.
//   v1 byte_digits        Four histograms of 256 bins, one key per thread at a time. Any problem.
//                         Reads the keys six times: 24n bytes against a minimum of 4n.
//   v2 eleven_bit_digits  Three histograms of 2048 bins, with 16-byte accesses. A block takes 16384 keys, so flushing
//                         its bins is expected to be an eighth of its work. Eight adjacent keys per thread need one
//                         prefix sum per chunk instead of eight. Reads the keys five times. x must be 16-byte aligned.
//                         Unlike v1, it is expected to underuse a GPU below about two million keys.
//   RandomK               Stores its random keys first, one Philox block per 16-byte store.
//                         Regenerating them in each pass is expected to take longer than reading them.
// Significant    v1 ballots: reads v and w once and stores the ballots as a bit mask 1/64 their size.
//                Prefix sums over chunks of 8192 give the offsets for the indices. Each thread writes consecutive
//                indices, so stores touch up to 8 times the necessary sectors if most coordinates are significant.
//                Any problem, 4-byte alignment.
// Gather, Take, Scatter
//                v1 value_per_thread: consecutive lanes take consecutive indices, so accesses coalesce if k is near n.
//                An isolated value costs a 32-byte sector.
//                A memset writes the zeros, which no kernel is expected to beat. 4-byte alignment.
//
// Mapping    One block of 256 threads per chunk. A single block finds digits and prefix sums.
// Numerics   Integer arithmetic, copies and one product in double. Bit-identical to the reference.
#include "kernels/device/cuda_check.h"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/sparse.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;  // block size of every kernel
constexpr int kWarps = kBlock / device::kWarp;

// Selects the k largest keys words[i] & mask. Ties go to the lowest index.
struct RadixSelect {
  int64_t count, k;
  const uint32_t* words;
  uint32_t mask;
  int32_t* indices;
};

struct Digit {
  int shift, bits;
};
template <int version>
struct Plan {
  static constexpr int kWidth = 1, kBins = 256, kDigits = 4;
  static constexpr Digit kDigit[kDigits] = {{24, 8}, {16, 8}, {8, 8}, {0, 8}};
  static constexpr int64_t kKeysPerHistogram = kSelectChunk;  // per block
  static constexpr int kKeysPerThread = 1;                    // when writing indices
};
template <>
struct Plan<2> {
  static constexpr int kWidth = 4, kBins = 2048, kDigits = 3;
  static constexpr Digit kDigit[kDigits] = {{21, 11}, {10, 11}, {0, 10}};  // the 10-bit digit uses half of the bins
  static constexpr int64_t kKeysPerHistogram = 16384;
  static constexpr int kKeysPerThread = 8;
};

// Selection state after each digit.
struct Selected {
  uint32_t prefix;  // leading digits of the k-th largest key; finally the threshold
  uint32_t left;    // number of keys with this prefix among the k largest, at least one
};

// Exclusive prefix sum over a block, with the total in `all`. Contains one barrier.
// Reusing `of_warps` requires another.
__device__ uint64_t scan_of_block(uint64_t value, uint64_t (&of_warps)[kWarps], uint64_t& all) {
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp, warp = static_cast<int>(threadIdx.x) / device::kWarp;
  uint64_t sum = value;
#pragma unroll
  for (int step = 1; step < device::kWarp; step *= 2) {
    const uint64_t below = __shfl_up_sync(kWholeWarp, sum, step);
    if (lane >= step) sum += below;
  }
  if (lane == device::kWarp - 1) of_warps[warp] = sum;
  __syncthreads();  // all warp sums are ready
  uint64_t before = 0;
  all = 0;
#pragma unroll
  for (int other = 0; other < kWarps; ++other) {
    if (other == warp) before = all;
    all += of_warps[other];
  }
  return before + sum - value;
}

// Extracts the keys from the bits of `words`, without floating-point arithmetic.
template <int kWidth>
__device__ void keys_of(const Pack<kWidth>& words, uint32_t mask, uint32_t (&key)[kWidth]) {
#pragma unroll
  for (int c = 0; c < kWidth; ++c) key[c] = __float_as_uint(words.of[c]) & mask;
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    select_histogram_kernel(RadixSelect a, Digit digit, const Selected* selected, uint32_t* histogram) {
  using Of = Plan<version>;
  constexpr int kWidth = Of::kWidth, kBinsOfThread = Of::kBins / kBlock;
  __shared__ uint32_t bins[Of::kBins];
  const uint32_t prefix = selected->prefix, largest = (1u << digit.bits) - 1;
#pragma unroll
  for (int b = 0; b < kBinsOfThread; ++b) bins[b * kBlock + threadIdx.x] = 0;
  __syncthreads();  // all bins are 0
  constexpr int64_t kUnits = Of::kKeysPerHistogram / kWidth;
  const int64_t first = blockIdx.x * kUnits, end = min(first + kUnits, units_of<kWidth>(a.count));
#pragma unroll 1
  for (int64_t unit = first + threadIdx.x; unit < end; unit += kBlock) {
    uint32_t key[kWidth];  // padding keys are 0 and lose every tie, so counting them is harmless
    keys_of(load_unit<kWidth>(reinterpret_cast<const float*>(a.words), unit, a.count), a.mask, key);
#pragma unroll
    for (int c = 0; c < kWidth; ++c)
      if (uint64_t{key[c]} >> (digit.shift + digit.bits) == prefix)
        atomicAdd(&bins[key[c] >> digit.shift & largest], 1u);
  }
  __syncthreads();  // all keys are counted
#pragma unroll
  for (int b = 0; b < kBinsOfThread; ++b) {
    const uint32_t bin = b * kBlock + threadIdx.x;
    if (bins[bin] != 0) atomicAdd(&histogram[bin], bins[bin]);  // most are empty
  }
}

// Finds the next digit of the k-th largest key with one block.
// Threads search the bins in descending order for the one that contains the last key still needed.
template <int kBins>
__global__ void __launch_bounds__(kBlock)
    select_digit_kernel(int bits, bool is_first, uint32_t k, const uint32_t* histogram, Selected* selected) {
  __shared__ uint64_t of_warps[kWarps];
  const uint32_t left = is_first ? k : selected->left, prefix = selected->prefix;
  const int top = (kBlock - static_cast<int>(threadIdx.x)) * (kBins / kBlock) - 1;
  uint64_t mine = 0, all;
#pragma unroll
  for (int b = 0; b < kBins / kBlock; ++b) mine += histogram[top - b];
  uint64_t before = scan_of_block(mine, of_warps, all);  // its barrier ensures that all threads have read `selected`
#pragma unroll
  for (int b = 0; b < kBins / kBlock; ++b) {
    const uint64_t up_to = before + histogram[top - b];
    if (before < left && left <= up_to)
      *selected = {prefix << bits | static_cast<uint32_t>(top - b), left - static_cast<uint32_t>(before)};
    before = up_to;
  }
}

// Packs two counts: larger keys in the low half and equal keys in the high half. Each sum stays below 2^31.
__device__ uint64_t compared(uint32_t key, uint32_t threshold) {
  return key > threshold ? 1u : key == threshold ? uint64_t{1} << 32 : 0u;
}

// Number of selected keys among those counted in `before`: all larger keys and the first `left` equal keys.
__device__ uint32_t selected_of(uint64_t before, uint32_t left) {
  return static_cast<uint32_t>(before) + min(static_cast<uint32_t>(before >> 32), left);
}

// One block per chunk. The last chunk, which may be short, is skipped because no offset depends on it.
template <int kWidth>
__global__ void __launch_bounds__(kBlock)
    select_count_kernel(RadixSelect a, const Selected* selected, uint64_t* counts) {
  __shared__ uint64_t of_warps[kWarps];
  const float* const words = reinterpret_cast<const float*>(a.words) + blockIdx.x * kSelectChunk;
  const uint32_t threshold = selected->prefix;
  uint64_t mine = 0;
#pragma unroll
  for (int row = 0; row < kSelectChunk; row += kWidth * kBlock) {
    uint32_t key[kWidth];
    keys_of(device::load<kWidth>(words + row + kWidth * threadIdx.x), a.mask, key);
#pragma unroll
    for (int c = 0; c < kWidth; ++c) mine += compared(key[c], threshold);
  }
  const uint64_t all = tree_of_block(mine, of_warps, Plus());
  if (threadIdx.x == 0) counts[blockIdx.x + 1] = all;
}

// In-place prefix sum of counts [chunks] with one block.
// On entry counts[0] is 0 and counts[c + 1] is the count of chunk c.
__global__ void __launch_bounds__(kBlock) select_places_kernel(int64_t chunks, uint64_t* counts) {
  __shared__ uint64_t of_warps[2][kWarps];  // double-buffered, so each tile needs one barrier
  uint64_t before = 0;
  int turn = 0;
  int64_t tile = 0;
#pragma unroll 1
  do {
    const int64_t chunk = tile + threadIdx.x;
    uint64_t all;
    const uint64_t mine = chunk < chunks ? counts[chunk] : 0;
    const uint64_t prefix = scan_of_block(mine, of_warps[turn], all);
    if (chunk < chunks) counts[chunk] = before + prefix + mine;
    before += all;
    tile += kBlock;
    turn ^= 1;
  } while (tile < chunks);
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    select_indices_kernel(RadixSelect a, const Selected* selected, const uint64_t* counts) {
  using Of = Plan<version>;
  constexpr int kWidth = Of::kWidth, kKeys = Of::kKeysPerThread;
  __shared__ uint64_t of_warps[2][kWarps];  // double-buffered, so each row needs one barrier
  const uint32_t threshold = selected->prefix, left = selected->left;
  uint64_t before = counts[blockIdx.x];
#pragma unroll 1
  for (int row = 0; row < kSelectChunk; row += kKeys * kBlock) {
    const int64_t first = blockIdx.x * kSelectChunk + row + threadIdx.x * kKeys;
    uint64_t of_key[kKeys], sum = 0, all;
#pragma unroll
    for (int u = 0; u < kKeys / kWidth; ++u) {
      const int64_t unit = first / kWidth + u;
      Pack<kWidth> words{};
      if (unit < units_of<kWidth>(a.count))
        words = load_unit<kWidth>(reinterpret_cast<const float*>(a.words), unit, a.count);
      uint32_t key[kWidth];
      keys_of(words, a.mask, key);
#pragma unroll
      for (int c = 0; c < kWidth; ++c) {
        of_key[kWidth * u + c] = compared(key[c], threshold);
        sum += of_key[kWidth * u + c];
      }
    }
    uint64_t place = before + scan_of_block(sum, of_warps[row / (kKeys * kBlock) % 2], all);
#pragma unroll
    for (int c = 0; c < kKeys; ++c) {
      const uint32_t index_at = selected_of(place, left);
      place += of_key[c];
      if (selected_of(place, left) != index_at) a.indices[index_at] = static_cast<int32_t>(first + c);
    }
    before += all;
  }
}

template <int version>
void select(const RadixSelect& a, void* workspace, device::Stream stream) {
  using Of = Plan<version>;
  uint32_t* const histograms = static_cast<uint32_t*>(workspace);  // [kDigits, kBins]
  Selected* const selected = reinterpret_cast<Selected*>(histograms + Of::kDigits * Of::kBins);
  uint64_t* const counts = reinterpret_cast<uint64_t*>(selected + 1);  // [chunks]; the first is 0
  const unsigned blocks = blocks_of(a.count, kSelectChunk);
  CUDA_CALL(cudaMemsetAsync(workspace, 0, kSelectZeros<version>, stream));
  for (int d = 0; d < Of::kDigits; ++d) {
    uint32_t* const histogram = histograms + d * Of::kBins;
    select_histogram_kernel<version>
        <<<blocks_of(a.count, Of::kKeysPerHistogram), kBlock, 0, stream>>>(a, Of::kDigit[d], selected, histogram);
    CUDA_LAUNCHED(select_histogram_kernel);
    select_digit_kernel<Of::kBins>
        <<<1, kBlock, 0, stream>>>(Of::kDigit[d].bits, d == 0, static_cast<uint32_t>(a.k), histogram, selected);
    CUDA_LAUNCHED(select_digit_kernel);
  }
  if (blocks > 1) {
    select_count_kernel<Of::kWidth><<<blocks - 1, kBlock, 0, stream>>>(a, selected, counts);
    CUDA_LAUNCHED(select_count_kernel);
  }
  select_places_kernel<<<1, kBlock, 0, stream>>>(blocks, counts);
  CUDA_LAUNCHED(select_places_kernel);
  select_indices_kernel<version><<<blocks, kBlock, 0, stream>>>(a, selected, counts);
  CUDA_LAUNCHED(select_indices_kernel);
}

template <int version>
void top_k(const TopK& a, void* workspace, device::Stream stream) {
  select<version>({a.problem.count, a.problem.k, reinterpret_cast<const uint32_t*>(a.x), 0x7FFFFFFFu, a.indices},
                  workspace, stream);
}

__global__ void __launch_bounds__(kBlock) random_k_numbers_kernel(int64_t quads, Draws draws, uint32_t* numbers) {
  const int64_t quad = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (quad >= quads) return;
  const PhiloxBlock block = draws.quad(quad);
  reinterpret_cast<uint4*>(numbers)[quad] = {block.a, block.b, block.c, block.d};
}

// The random keys are at the end of the workspace, so that an overrun is detected.
template <int version>
void random_k(const RandomK& a, void* workspace, device::Stream stream) {
  const int64_t count = a.problem.count, quads = ceil_div(count, 4);
  uint32_t* const numbers = reinterpret_cast<uint32_t*>(static_cast<char*>(workspace) + numbers_begin<version>(count));
  random_k_numbers_kernel<<<blocks_of(quads, kBlock), kBlock, 0, stream>>>(quads, a.draws, numbers);
  CUDA_LAUNCHED(random_k_numbers_kernel);
  select<version>({count, a.problem.k, numbers, ~0u, a.indices}, workspace, stream);
}

static_assert(kMaskChunk == kBlock * device::kWarp, "a word for every thread");

// A warp processes its 1024 coordinates 32 at a time. Lane r keeps the ballot of iteration r.
__global__ void __launch_bounds__(kBlock)
    significant_mask_kernel(Significant<float> a, uint32_t* mask, uint64_t* counts) {
  __shared__ uint64_t of_warps[kWarps];
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp, warp = static_cast<int>(threadIdx.x) / device::kWarp;
  const int64_t first = blockIdx.x * kMaskChunk + warp * (kMaskChunk / kWarps) + lane;
  const double share = static_cast<float>(a.problem.threshold);
  uint32_t mine = 0;
#pragma unroll 4
  for (int row = 0; row < device::kWarp; ++row) {
    const int64_t i = first + row * device::kWarp;
    const float v = i < a.problem.count ? a.v[i] : 0;
    const uint32_t word = __ballot_sync(kWholeWarp, v != 0 && !(fabs(double{v}) <= share * fabs(double{a.w[i]})));
    if (row == lane) mine = word;
  }
  mask[blockIdx.x * kBlock + threadIdx.x] = mine;
  const uint64_t all = tree_of_block(static_cast<uint64_t>(__popc(mine)), of_warps, Plus());
  if (threadIdx.x == 0) counts[blockIdx.x + 1] = all;
}

__global__ void __launch_bounds__(kBlock)
    significant_indices_kernel(const uint32_t* mask, const uint64_t* counts, int32_t* indices) {
  __shared__ uint64_t of_warps[kWarps];
  const uint32_t word_of_all = blockIdx.x * kBlock + threadIdx.x;
  uint32_t word = mask[word_of_all];
  uint64_t all;
  uint64_t place = counts[blockIdx.x] + scan_of_block(static_cast<uint64_t>(__popc(word)), of_warps, all);
#pragma unroll 1
  for (; word != 0; word &= word - 1)
    indices[place++] = static_cast<int32_t>(word_of_all * device::kWarp + __ffs(static_cast<int>(word)) - 1);
}

__global__ void __launch_bounds__(kBlock)
    gather_kernel(int64_t k, const int32_t* indices, const float* x, float factor, float* values) {
  const int64_t j = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (j >= k) return;
  const float value = x[indices[j]];
  values[j] = factor == 1 ? value : factor * value;  // multiplying would change the bits of a NaN
}

__global__ void __launch_bounds__(kBlock) take_kernel(int64_t k, const int32_t* indices, float* x, float* values) {
  const int64_t j = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (j >= k) return;
  const int32_t i = indices[j];
  values[j] = x[i];
  x[i] = 0;
}

__global__ void __launch_bounds__(kBlock)
    scatter_kernel(int64_t k, const int32_t* indices, const float* values, float* out, bool add) {
  const int64_t j = int64_t{blockIdx.x} * kBlock + threadIdx.x;
  if (j >= k) return;
  const int32_t i = indices[j];
  out[i] = add ? out[i] + values[j] : values[j];
}

}  // namespace

template <>
void launch<1>(const TopK& a, void* workspace, device::Stream stream) {
  top_k<1>(a, workspace, stream);
}
template <>
void launch<2>(const TopK& a, void* workspace, device::Stream stream) {
  top_k<2>(a, workspace, stream);
}
template <>
void launch<1>(const RandomK& a, void* workspace, device::Stream stream) {
  random_k<1>(a, workspace, stream);
}
template <>
void launch<2>(const RandomK& a, void* workspace, device::Stream stream) {
  random_k<2>(a, workspace, stream);
}

template <>
void launch<1>(const Significant<float>& a, void* workspace, device::Stream stream) {
  const unsigned chunks = blocks_of(a.problem.count, kMaskChunk);
  uint64_t* const counts = static_cast<uint64_t*>(workspace);  // [chunks + 1]; the first is 0
  uint32_t* const mask = reinterpret_cast<uint32_t*>(counts + chunks + 1);
  CUDA_CALL(cudaMemsetAsync(counts, 0, 8, stream));
  significant_mask_kernel<<<chunks, kBlock, 0, stream>>>(a, mask, counts);
  CUDA_LAUNCHED(significant_mask_kernel);
  select_places_kernel<<<1, kBlock, 0, stream>>>(chunks + 1, counts);
  CUDA_LAUNCHED(select_places_kernel);
  CUDA_CALL(cudaMemcpyAsync(a.found, counts + chunks, 8, cudaMemcpyDeviceToDevice, stream));
  significant_indices_kernel<<<chunks, kBlock, 0, stream>>>(mask, counts, a.indices);
  CUDA_LAUNCHED(significant_indices_kernel);
}

template <>
void launch<1>(const Gather& a, void*, device::Stream stream) {
  gather_kernel<<<blocks_of(a.problem.k, kBlock), kBlock, 0, stream>>>(a.problem.k, a.indices, a.x, a.factor, a.values);
  CUDA_LAUNCHED(gather_kernel);
}

template <>
void launch<1>(const Take<float>& a, void*, device::Stream stream) {
  take_kernel<<<blocks_of(a.problem.k, kBlock), kBlock, 0, stream>>>(a.problem.k, a.indices, a.x, a.values);
  CUDA_LAUNCHED(take_kernel);
}

template <>
void launch<1>(const Scatter<float>& a, void*, device::Stream stream) {
  if (!a.add) CUDA_CALL(cudaMemsetAsync(a.out, 0, static_cast<size_t>(4 * a.problem.count), stream));
  scatter_kernel<<<blocks_of(a.problem.k, kBlock), kBlock, 0, stream>>>(a.problem.k, a.indices, a.values, a.out, a.add);
  CUDA_LAUNCHED(scatter_kernel);
}

}  // namespace skewbench::quantize
