// Sparsification: selecting coordinates of a tensor and moving their values.
//
// TopK, RandomK  Radix select of the k largest keys, most significant digit first. Each pass builds a
//                histogram of the keys that match the prefix so far and finds the digit of the k-th largest.
//                Each chunk of 2048 keys then counts the keys above and at the threshold. A prefix sum gives
//                the chunks' output offsets, so the result has a fixed length and order without sorting.
//                Only histograms and block counters use atomics. They add integers, so the order does not matter.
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
//                Transfer (framing.h) writes the zeros. 4-byte alignment.
//
// Mapping    One block of 256 threads per chunk. The block of a tensor that finishes last finds its digit
//            or prefix sums (last_block.cuh). It reads the other blocks' results with volatile loads.
// Numerics   Integer arithmetic, copies and one product in double. Bit-identical to the reference.
#include "kernels/device/cuda_check.h"
#include "kernels/device/last_block.cuh"
#include "kernels/quantize/bits.cuh"
#include "kernels/quantize/framing.h"
#include "kernels/quantize/sparse.h"

namespace skewbench::quantize {
namespace {

constexpr int kBlock = 256;  // block size of every kernel
constexpr int kWarps = kBlock / device::kWarp;

// Selects the k largest keys words[i] & mask of each tensor. Ties go to the lowest index.
struct RadixSelect {
  Segments segments;
  const uint32_t* words;
  bool is_packed;  // whether a tensor's words are at packed_offset(), and not at its offset in the vector
  uint32_t mask;
  int32_t* indices;

  __device__ static int64_t packed_offset(const Segment& s) { return 4 * s.first_tile(4); }
  __device__ const float* segment_words(const Segment& s) const {
    return reinterpret_cast<const float*>(words) + (is_packed ? packed_offset(s) : s.offset);
  }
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

// The scratch memory of one tensor, which starts as zeros.
template <int version>
struct alignas(16) SelectState {
  uint32_t histograms[Plan<version>::kDigits][Plan<version>::kBins];
  Selected selected;
  unsigned finished_blocks;
};

// Whether this block is the last of its tensor's to finish.
__device__ bool is_last_tile(unsigned* finished_blocks, const Tile& tile, int64_t tile_size) {
  return device::is_last_block(finished_blocks, static_cast<unsigned>(piece_count(tile.segment.count, tile_size)));
}

// Exclusive prefix sum over a block, with the block sum in `total`. Contains one barrier.
// Reusing `warp_results` requires another.
__device__ uint64_t block_scan(uint64_t value, uint64_t (&warp_results)[kWarps], uint64_t& total) {
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp, warp = static_cast<int>(threadIdx.x) / device::kWarp;
  uint64_t sum = value;
#pragma unroll
  for (int step = 1; step < device::kWarp; step *= 2) {
    const uint64_t below = __shfl_up_sync(kFullMask, sum, step);
    if (lane >= step) sum += below;
  }
  if (lane == device::kWarp - 1) warp_results[warp] = sum;
  __syncthreads();  // all warp sums are ready
  uint64_t before = 0;
  total = 0;
#pragma unroll
  for (int other = 0; other < kWarps; ++other) {
    if (other == warp) before = total;
    total += warp_results[other];
  }
  return before + sum - value;
}

// Extracts the keys from the bits of `words`, without floating-point arithmetic.
template <int kWidth>
__device__ void extract_keys(const Pack<kWidth>& words, uint32_t mask, uint32_t (&key)[kWidth]) {
#pragma unroll
  for (int c = 0; c < kWidth; ++c) key[c] = __float_as_uint(words.values[c]) & mask;
}

// Appends the next digit of the k-th largest key to `so_far`, with one block.
// Threads search the bins in descending order for the one that contains the last key still needed.
template <int kBins>
__device__ void find_digit(int bits, Selected so_far, const volatile uint32_t* histogram, Selected* selected) {
  constexpr int kBinsPerThread = kBins / kBlock;
  __shared__ uint64_t warp_results[kWarps];
  const int top = (kBlock - static_cast<int>(threadIdx.x)) * kBinsPerThread - 1;
  uint32_t keys[kBinsPerThread];
  uint64_t thread_value = 0, total;
#pragma unroll
  for (int b = 0; b < kBinsPerThread; ++b) {
    keys[b] = histogram[top - b];
    thread_value += keys[b];
  }
  uint64_t before = block_scan(thread_value, warp_results, total);
#pragma unroll
  for (int b = 0; b < kBinsPerThread; ++b) {
    if (before < so_far.left && so_far.left <= before + keys[b])
      *selected = {so_far.prefix << bits | static_cast<uint32_t>(top - b), so_far.left - static_cast<uint32_t>(before)};
    before += keys[b];
  }
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    select_histogram_kernel(RadixSelect a, int pass, Digit digit, SelectState<version>* states) {
  using Config = Plan<version>;
  constexpr int kWidth = Config::kWidth, kBinsPerThread = Config::kBins / kBlock;
  __shared__ uint32_t bins[Config::kBins];
  const Tile tile = find_tile(a.segments, Config::kKeysPerHistogram);
  if (tile.is_idle) return;
  SelectState<version>& state = states[tile.segment.index];
  uint32_t* const histogram = state.histograms[pass];
  Selected so_far = state.selected;
  if (pass == 0) so_far.left = static_cast<uint32_t>(tile.segment.k);
  const uint32_t largest = (1u << digit.bits) - 1;
#pragma unroll
  for (int b = 0; b < kBinsPerThread; ++b) bins[b * kBlock + threadIdx.x] = 0;
  __syncthreads();  // all bins are 0
  constexpr int64_t kUnits = Config::kKeysPerHistogram / kWidth;
  const int64_t first = tile.index * kUnits, end = min(first + kUnits, unit_count<kWidth>(tile.segment.count));
#pragma unroll 1
  for (int64_t unit = first + threadIdx.x; unit < end; unit += kBlock) {
    uint32_t key[kWidth];  // padding keys are 0 and lose every tie, so counting them is harmless
    extract_keys(load_unit<kWidth>(a.segment_words(tile.segment), unit, tile.segment.count), a.mask, key);
#pragma unroll
    for (int c = 0; c < kWidth; ++c)
      if (uint64_t{key[c]} >> (digit.shift + digit.bits) == so_far.prefix)
        atomicAdd(&bins[key[c] >> digit.shift & largest], 1u);
  }
  __syncthreads();  // all keys are counted
#pragma unroll
  for (int b = 0; b < kBinsPerThread; ++b) {
    const uint32_t bin = b * kBlock + threadIdx.x;
    if (bins[bin] != 0) atomicAdd(&histogram[bin], bins[bin]);  // most are empty
  }
  if (is_last_tile(&state.finished_blocks, tile, Config::kKeysPerHistogram))
    find_digit<Config::kBins>(digit.bits, so_far, histogram, &state.selected);
}

// Packs two counts: larger keys in the low half and equal keys in the high half. Each sum stays below 2^31.
__device__ uint64_t compared(uint32_t key, uint32_t threshold) {
  return key > threshold ? 1u : key == threshold ? uint64_t{1} << 32 : 0u;
}

// Number of selected keys among those counted in `before`: all larger keys and the first `left` equal keys.
__device__ uint32_t count_selected(uint64_t before, uint32_t left) {
  return static_cast<uint32_t>(before) + min(static_cast<uint32_t>(before >> 32), left);
}

// In-place prefix sum of counts [chunks] with one block.
// On entry counts[0] is 0 and counts[c + 1] is the count of chunk c.
__device__ void scan_counts(int64_t chunks, volatile uint64_t* counts) {
  __shared__ uint64_t warp_results[2][kWarps];  // double-buffered, so each tile needs one barrier
  uint64_t before = 0;
  int buffer = 0;
  int64_t tile = 0;
#pragma unroll 1
  do {
    const int64_t chunk = tile + threadIdx.x;
    uint64_t total;
    const uint64_t thread_value = chunk < chunks ? counts[chunk] : 0;
    const uint64_t prefix = block_scan(thread_value, warp_results[buffer], total);
    if (chunk < chunks) counts[chunk] = before + prefix + thread_value;
    before += total;
    tile += kBlock;
    buffer ^= 1;
  } while (tile < chunks);
}

// Compares the keys of a whole chunk with the threshold. Thread 0 gets the packed counts.
template <int kWidth>
__device__ uint64_t count_chunk(const float* words, uint32_t mask, uint32_t threshold) {
  __shared__ uint64_t warp_results[kWarps];
  uint64_t thread_value = 0;
#pragma unroll
  for (int row = 0; row < kSelectChunk; row += kWidth * kBlock) {
    uint32_t key[kWidth];
    extract_keys(device::load<kWidth>(words + row + kWidth * threadIdx.x), mask, key);
#pragma unroll
    for (int c = 0; c < kWidth; ++c) thread_value += compared(key[c], threshold);
  }
  return block_reduce(thread_value, warp_results, Plus());
}

// counts[tile] = the counts of all earlier chunks of its tensor.
// A block counts the chunk before its own, which is whole.
template <int version>
__global__ void __launch_bounds__(kBlock)
    select_count_kernel(RadixSelect a, SelectState<version>* states, uint64_t* counts) {
  const Tile tile = find_tile(a.segments, kSelectChunk);
  if (tile.is_idle) return;
  SelectState<version>& state = states[tile.segment.index];
  uint64_t count = 0;
  if (tile.index > 0) {
    const float* const previous = a.segment_words(tile.segment) + (tile.index - 1) * kSelectChunk;
    count = count_chunk<Plan<version>::kWidth>(previous, a.mask, state.selected.prefix);
  }
  if (threadIdx.x == 0) counts[blockIdx.x] = count;
  if (is_last_tile(&state.finished_blocks, tile, kSelectChunk))
    scan_counts(piece_count(tile.segment.count, kSelectChunk), counts + tile.segment.first_tile(kSelectChunk));
}

template <int version>
__global__ void __launch_bounds__(kBlock)
    select_indices_kernel(RadixSelect a, const SelectState<version>* states, const uint64_t* counts) {
  using Config = Plan<version>;
  constexpr int kWidth = Config::kWidth, kKeys = Config::kKeysPerThread;
  __shared__ uint64_t warp_results[2][kWarps];  // double-buffered, so each row needs one barrier
  const Tile tile = find_tile(a.segments, kSelectChunk);
  if (tile.is_idle) return;
  int32_t* const indices = a.indices + tile.segment.indices_at;
  const auto [threshold, left] = states[tile.segment.index].selected;
  uint64_t before = counts[blockIdx.x];
#pragma unroll 1
  for (int row = 0; row < kSelectChunk; row += kKeys * kBlock) {
    const int64_t first = tile.index * kSelectChunk + row + threadIdx.x * kKeys;
    uint64_t key_counts[kKeys], sum = 0, total;
#pragma unroll
    for (int u = 0; u < kKeys / kWidth; ++u) {
      const int64_t unit = first / kWidth + u;
      Pack<kWidth> words{};
      if (unit < unit_count<kWidth>(tile.segment.count))
        words = load_unit<kWidth>(a.segment_words(tile.segment), unit, tile.segment.count);
      uint32_t key[kWidth];
      extract_keys(words, a.mask, key);
#pragma unroll
      for (int c = 0; c < kWidth; ++c) {
        key_counts[kWidth * u + c] = compared(key[c], threshold);
        sum += key_counts[kWidth * u + c];
      }
    }
    uint64_t place = before + block_scan(sum, warp_results[row / (kKeys * kBlock) % 2], total);
#pragma unroll
    for (int c = 0; c < kKeys; ++c) {
      const uint32_t index_at = count_selected(place, left);
      place += key_counts[c];
      if (count_selected(place, left) != index_at) indices[index_at] = static_cast<int32_t>(first + c);
    }
    before += total;
  }
}

template <int version>
void select(const RadixSelect& a, void* workspace, device::Stream stream) {
  using Config = Plan<version>;
  static_assert(sizeof(SelectState<version>) == kSelectZeros<version>);
  auto* const states = static_cast<SelectState<version>*>(workspace);
  uint64_t* const counts = reinterpret_cast<uint64_t*>(states + a.segments.size);  // [blocks]
  const unsigned blocks = block_count(a.segments, kSelectChunk);
  CUDA_CALL(cudaMemsetAsync(states, 0, a.segments.size * sizeof *states, stream));
  for (int pass = 0; pass < Config::kDigits; ++pass) {
    select_histogram_kernel<version><<<block_count(a.segments, Config::kKeysPerHistogram), kBlock, 0, stream>>>(
        a, pass, Config::kDigit[pass], states);
    CUDA_LAUNCHED(select_histogram_kernel);
  }
  select_count_kernel<version><<<blocks, kBlock, 0, stream>>>(a, states, counts);
  CUDA_LAUNCHED(select_count_kernel);
  select_indices_kernel<version><<<blocks, kBlock, 0, stream>>>(a, states, counts);
  CUDA_LAUNCHED(select_indices_kernel);
}

template <int version>
void top_k(const TopK& a, void* workspace, device::Stream stream) {
  select<version>(
      {launch_segments(a), reinterpret_cast<const uint32_t*>(a.x), /*is_packed=*/false, 0x7FFFFFFFu, a.indices},
      workspace, stream);
}

__global__ void __launch_bounds__(kBlock) random_k_numbers_kernel(Segments segments, Draws draws, uint32_t* numbers) {
  const Tile tile = find_tile(segments, 4 * kBlock);
  const int64_t quad = tile.index * kBlock + threadIdx.x;
  if (quad >= unit_count<4>(tile.segment.count)) return;
  draws.first += tile.segment.offset;
  numbers += RadixSelect::packed_offset(tile.segment);
  const PhiloxBlock block = draws.quad(quad);
  reinterpret_cast<uint4*>(numbers)[quad] = {block.a, block.b, block.c, block.d};
}

// The random keys are at the end of the workspace, so that an overrun is detected.
template <int version>
void random_k(const RandomK& a, void* workspace, device::Stream stream) {
  const Segments segments = launch_segments(a);
  uint32_t* const numbers =
      reinterpret_cast<uint32_t*>(static_cast<char*>(workspace) + numbers_begin<version>(segments));
  random_k_numbers_kernel<<<block_count(segments, 4 * kBlock), kBlock, 0, stream>>>(segments, a.draws, numbers);
  CUDA_LAUNCHED(random_k_numbers_kernel);
  select<version>({segments, numbers, /*is_packed=*/true, ~0u, a.indices}, workspace, stream);
}

static_assert(kMaskChunk == kBlock * device::kWarp, "a word for every thread");

// A warp processes its 1024 coordinates 32 at a time. Lane r keeps the ballot of iteration r.
__global__ void __launch_bounds__(kBlock)
    significant_mask_kernel(Significant<float> a, uint32_t* mask, uint64_t* counts) {
  __shared__ uint64_t warp_results[kWarps];
  const int lane = static_cast<int>(threadIdx.x) % device::kWarp, warp = static_cast<int>(threadIdx.x) / device::kWarp;
  const int64_t first = blockIdx.x * kMaskChunk + warp * (kMaskChunk / kWarps) + lane;
  const double threshold = static_cast<float>(a.problem.threshold);
  uint32_t thread_value = 0;
#pragma unroll 4
  for (int row = 0; row < device::kWarp; ++row) {
    const int64_t i = first + row * device::kWarp;
    const float v = i < a.problem.count ? a.v[i] : 0;
    const uint32_t word = __ballot_sync(kFullMask, v != 0 && !(fabs(double{v}) <= threshold * fabs(double{a.w[i]})));
    if (row == lane) thread_value = word;
  }
  mask[blockIdx.x * kBlock + threadIdx.x] = thread_value;
  const uint64_t total = block_reduce(static_cast<uint64_t>(__popc(thread_value)), warp_results, Plus());
  if (threadIdx.x == 0) counts[blockIdx.x + 1] = total;
}

__global__ void __launch_bounds__(kBlock) significant_places_kernel(int64_t chunks, uint64_t* counts) {
  scan_counts(chunks, counts);
}

__global__ void __launch_bounds__(kBlock)
    significant_indices_kernel(const uint32_t* mask, const uint64_t* counts, int32_t* indices) {
  __shared__ uint64_t warp_results[kWarps];
  const uint32_t word_index = blockIdx.x * kBlock + threadIdx.x;
  uint32_t word = mask[word_index];
  uint64_t total;
  uint64_t place = counts[blockIdx.x] + block_scan(static_cast<uint64_t>(__popc(word)), warp_results, total);
#pragma unroll 1
  for (; word != 0; word &= word - 1)
    indices[place++] = static_cast<int32_t>(word_index * device::kWarp + __ffs(static_cast<int>(word)) - 1);
}

__global__ void __launch_bounds__(kBlock)
    gather_kernel(Segments segments, const int32_t* indices, const float* x, float factor, float* values) {
  const Tile tile = find_tile</*kIsSparse=*/true>(segments, kBlock);
  const Segment& s = tile.segment;
  const int64_t j = tile.index * kBlock + threadIdx.x;
  if (j >= s.k) return;
  const float value = x[s.offset + indices[s.indices_at + j]];
  factor *= s.factor;
  values[s.at + j] = factor == 1 ? value : factor * value;  // multiplying would change the bits of a NaN
}

__global__ void __launch_bounds__(kBlock)
    take_kernel(Segments segments, const int32_t* indices, float* x, float* values) {
  const Tile tile = find_tile</*kIsSparse=*/true>(segments, kBlock);
  const Segment& s = tile.segment;
  const int64_t j = tile.index * kBlock + threadIdx.x;
  if (j >= s.k) return;
  const int32_t i = indices[s.indices_at + j];
  values[s.at + j] = x[s.offset + i];
  x[s.offset + i] = 0;
}

__global__ void __launch_bounds__(kBlock)
    scatter_kernel(Segments segments, const int32_t* indices, const float* values, float* out, bool add) {
  const Tile tile = find_tile</*kIsSparse=*/true>(segments, kBlock);
  const Segment& s = tile.segment;
  const int64_t j = tile.index * kBlock + threadIdx.x;
  if (j >= s.k) return;
  const int32_t i = indices[s.indices_at + j];
  if (i < 0 || i >= s.count) return;
  out += s.offset;
  out[i] = add ? out[i] + values[s.at + j] : values[s.at + j];
}

// The grid with one thread per selected coordinate.
template <class Arguments>
unsigned value_blocks(const Arguments& a) {
  return static_cast<unsigned>(launch_segments(a).sparse_tiles(kBlock));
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
  const unsigned chunks = block_count(a.problem.count, kMaskChunk);
  uint64_t* const counts = static_cast<uint64_t*>(workspace);  // [chunks + 1]; the first is 0
  uint32_t* const mask = reinterpret_cast<uint32_t*>(counts + chunks + 1);
  CUDA_CALL(cudaMemsetAsync(counts, 0, 8, stream));
  significant_mask_kernel<<<chunks, kBlock, 0, stream>>>(a, mask, counts);
  CUDA_LAUNCHED(significant_mask_kernel);
  significant_places_kernel<<<1, kBlock, 0, stream>>>(chunks + 1, counts);
  CUDA_LAUNCHED(significant_places_kernel);
  CUDA_CALL(cudaMemcpyAsync(a.found, counts + chunks, 8, cudaMemcpyDeviceToDevice, stream));
  significant_indices_kernel<<<chunks, kBlock, 0, stream>>>(mask, counts, a.indices);
  CUDA_LAUNCHED(significant_indices_kernel);
}

template <>
void launch<1>(const Gather& a, void*, device::Stream stream) {
  gather_kernel<<<value_blocks(a), kBlock, 0, stream>>>(launch_segments(a), a.indices, a.x, a.factor, a.values);
  CUDA_LAUNCHED(gather_kernel);
}

template <>
void launch<1>(const Take<float>& a, void*, device::Stream stream) {
  take_kernel<<<value_blocks(a), kBlock, 0, stream>>>(launch_segments(a), a.indices, a.x, a.values);
  CUDA_LAUNCHED(take_kernel);
}

template <>
void launch<1>(const Scatter<float>& a, void*, device::Stream stream) {
  if (!a.add)
    launch<1>(Transfer<float>{{a.problem.count}, TransferKind::zero, nullptr, a.out, a.segments}, nullptr, stream);
  scatter_kernel<<<value_blocks(a), kBlock, 0, stream>>>(launch_segments(a), a.indices, a.values, a.out, a.add);
  CUDA_LAUNCHED(scatter_kernel);
}

}  // namespace skewbench::quantize
