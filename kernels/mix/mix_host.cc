// Works in cache-sized blocks. An input block that several sums use stays in L1, so each vector is read from memory
// once. A few inputs at a time are added in registers.
#include <algorithm>
#include <cmath>
#include <vector>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "base/error.h"
#include "kernels/base/aligned.h"
#include "kernels/base/lanes.h"
#include "kernels/base/prefetch.h"
#include "kernels/mix/mix.h"

namespace skewbench::mix {
namespace {

constexpr int64_t kBlockBytes = 4096;
// Cached output limit; a server core has 2 to 5 MiB of last-level cache, inputs included.
constexpr int64_t kCachedBytes = 2 << 20;
constexpr std::size_t kGroup = 5;  // inputs added at a time: a worker and four neighbours

template <class T>
constexpr int64_t kBlock = kBlockBytes / sizeof(T);
template <class T>
constexpr int64_t kLine = kAlignment / sizeof(T);

/// The stride of a buffer that holds only the current block (BufferedSums).
constexpr int64_t kOneBlock = 0;

/// The destination of one block of a sum.
template <class T>
struct Target {
  T* out;
  bool non_temporal = false;  // the stores bypass the caches; `out` must then be 16-byte aligned
  T* copy = nullptr;          // only with non_temporal: a buffer that receives the same values
};

/// Copies a cache line's worth of values with stores that neither read `to` first nor evict cached data.
/// Both are 16-byte aligned.
template <class T>
void stream_line(const T* line, T* to) {
#ifdef __SSE2__
  for (std::size_t part = 0; part < kAlignment / sizeof(__m128i); ++part)
    _mm_stream_si128(reinterpret_cast<__m128i*>(to) + part, reinterpret_cast<const __m128i*>(line)[part]);
#else
  std::copy_n(line, kLine<T>, to);
#endif
}

/// Writes the weighted sum of the first N inputs. Sums with a copy are the first to read their inputs,
/// so they prefetch the next block.
template <std::size_t N, class T>
void add(const T* const* inputs, const T* weights, int64_t count, Target<T> target) {
  T* const sum = target.out;
  T* const copy = target.copy;
  const T* x[N];
  T w[N];
  std::copy_n(inputs, N, x);
  std::copy_n(weights, N, w);
  const auto element = [&](int64_t i) {
    T value = w[0] * x[0][i];
    for (std::size_t k = 1; k < N; ++k) value = std::fma(w[k], x[k][i], value);
    return value;
  };
  int64_t begin = 0;
  for (; copy && begin + kLine<T> <= count; begin += kLine<T>) {
    for (std::size_t k = 0; k < N; ++k) prefetch(x[k] + begin, kBlockBytes);
#pragma omp simd
    for (int64_t i = 0; i < kLine<T>; ++i) copy[begin + i] = element(begin + i);
    stream_line(copy + begin, sum + begin);
  }
  for (; target.non_temporal && begin + kLine<T> <= count; begin += kLine<T>) {
    prefetch(x[0] + begin, 2 * kBlockBytes);  // for a caller that works in tiles, its next one
    alignas(kAlignment) T line[kLine<T>];     // in registers
#pragma omp simd
    for (int64_t i = 0; i < kLine<T>; ++i) line[i] = element(begin + i);
    stream_line(line, sum + begin);
  }
  for (; begin + kLine<T> <= count; begin += kLine<T>) {  // the speed of a shorter loop depends on its address
#pragma omp simd
    for (int64_t i = 0; i < kLine<T>; ++i) sum[begin + i] = element(begin + i);
  }
#pragma omp simd
  for (int64_t i = begin; i < count; ++i) sum[i] = element(i);
  if (copy) std::copy(sum + begin, sum + count, copy + begin);
}

/// out [count] = even[0], odd[0], even[1], odd[1] ...
template <class T>
void interleave(const T* __restrict even, const T* __restrict odd, int64_t count, T* __restrict out,
                bool non_temporal) {
  int64_t pair = 0;
  for (; non_temporal && 2 * (pair + kLine<T>) <= count; pair += kLine<T>) {
    alignas(kAlignment) T lines[2 * kLine<T>];
#pragma omp simd
    for (int64_t i = 0; i < kLine<T>; ++i) {
      lines[2 * i] = even[pair + i];
      lines[2 * i + 1] = odd[pair + i];
    }
    stream_line(lines, out + 2 * pair);
    stream_line(lines + kLine<T>, out + 2 * pair + kLine<T>);
  }
  for (; pair < count / 2; ++pair) {
    out[2 * pair] = even[pair];
    out[2 * pair + 1] = odd[pair];
  }
  if (count % 2 == 1) out[count - 1] = even[pair];
}

/// to[i] = from[i * stride] for i in [0, count). Returns `to`. With `prefetches`, it also prefetches the next block.
template <class T>
const T* gather(const T* __restrict from, int64_t stride, int64_t count, T* __restrict to,
                [[maybe_unused]] bool prefetches = false) {
  int64_t begin = 0;
#if __has_builtin(__builtin_shufflevector)
  if (stride == 2) {  // half of an interleaved vector
    typedef T Register __attribute__((vector_size(32)));
    constexpr int64_t kWidth = sizeof(Register) / sizeof(T);
    for (; begin + kWidth < count;
         begin += kWidth) {  // the loads reach one element further, so they leave out the last
      const T* const pairs = from + 2 * begin;
      if (prefetches) prefetch(pairs, 2 * kBlockBytes);
      const Register low = lanes::load<Register>(pairs), high = lanes::load<Register>(pairs + kWidth);
      if constexpr (kWidth == 8)
        lanes::store(to + begin, __builtin_shufflevector(low, high, 0, 2, 4, 6, 8, 10, 12, 14));
      else
        lanes::store(to + begin, __builtin_shufflevector(low, high, 0, 2, 4, 6));
    }
  }
#endif
  for (int64_t i = begin; i < count; ++i) to[i] = from[stride * i];
  return to;
}

/// Writes the block of a sum that starts at element `begin`, without a stride. Returns the number of its elements.
template <class T>
int64_t sum_block(const Mix<T>& a, int64_t begin, Target<T> target) {
  constexpr void (*kAdd[])(const T* const*, const T*, int64_t, Target<T>) = {add<1, T>, add<2, T>, add<3, T>, add<4, T>,
                                                                             add<5, T>};
  static_assert(std::size(kAdd) == kGroup);
  const int64_t count = std::min(kBlock<T>, a.count - begin);
  alignas(64) T sum[kBlock<T>], gathered[kGroup][kBlock<T>];
  const T* x[kGroup];
  T w[kGroup];
  std::size_t n = 0;
  for (const Input<T>& input : a.inputs) {
    const T* from = input.data + begin * input.stride;
    x[n] = input.stride <= 1 ? from : gather(from, input.stride, count, gathered[n]);
    w[n++] = input.weight;
    const bool is_last = &input == &a.inputs.back();
    if (n < kGroup && !is_last) continue;
    kAdd[n - 1](x, w, count, is_last ? target : Target<T>{sum});
    x[0] = sum;  // weight 1, which is exact
    w[0] = 1;
    n = 1;
  }
  return count;
}

template <class T>
void mix_strided(const Mix<T>& a, int64_t begin) {
  alignas(64) T sum[kBlock<T>];
  const int64_t count = sum_block(a, begin, {sum});
  for (int64_t i = 0; i < count; ++i) a.out[(begin + i) * a.out_stride] = sum[i];
}

/// Whether two sums together fill a vector, one its even elements and one its odd elements.
template <class T>
bool are_halves(const Mix<T>& even, const Mix<T>& odd) {
  const bool are_adjacent = even.out_stride == 2 && odd.out_stride == 2 && odd.out == even.out + 1;
  return are_adjacent && (odd.count == even.count || odd.count == even.count - 1);
}

template <class T>
void mix_halves(const Mix<T>& even, const Mix<T>& odd, int64_t begin, bool non_temporal) {
  alignas(64) T even_sums[kBlock<T>], odd_sums[kBlock<T>];
  const int64_t evens = sum_block(even, begin, {even_sums});
  const int64_t odds = sum_block(odd, begin, {odd_sums});
  interleave(even_sums, odd_sums, evens + odds, even.out + 2 * begin, non_temporal);
}

/// Whether a large output can gain by bypassing the caches. One that is updated in place is in them already.
template <class T>
bool may_bypass_caches(const Mix<T>& a) {
  const bool is_aligned = reinterpret_cast<std::uintptr_t>(a.out) % 16 == 0;
  return is_aligned && a.out != a.inputs.front().data;
}

/// Computes the block of every sum that starts at element `begin`.
/// `copies` is empty, or has a buffer or null for each sum.
template <class T>
void mix_block(std::span<const Sum<T>> sums, std::span<T* const> copies, int64_t begin, bool exceeds_cache) {
  for (std::size_t s = 0; s < sums.size(); ++s) {
    const Mix<T>& a = sums[s].mix;
    if (begin >= a.count) continue;
    T* const copy = copies.empty() ? nullptr : copies[s];
    const bool stays_cached = sums[s].is_read_again && !copy;
    const bool non_temporal = exceeds_cache && may_bypass_caches(a) && !stays_cached;
    if (a.out_stride == 1) {
      sum_block(a, begin, {a.out + begin, non_temporal, copy});
    } else if (s + 1 < sums.size() && are_halves(a, sums[s + 1].mix)) {
      mix_halves(a, sums[s + 1].mix, begin, non_temporal);
      ++s;
    } else {
      mix_strided(a, begin);
    }
  }
}

/// Long sums, rewritten to share values in buffers of one block, as long as there are buffers left. A strided input is
/// gathered once for all sums. An output that is read again can bypass the caches, because its readers take a copy.
template <class T>
class BufferedSums {
 public:
  BufferedSums(std::span<const Sum<T>> sums, bool exceeds_cache) : exceeds_cache_(exceeds_cache) {
    for (const Sum<T>& sum : sums) rewrite(sum);
  }

  void mix(int64_t begin) {
    for (std::size_t b = 0; b < contents_.size(); ++b) {
      const auto [data, stride, count] = contents_[b];
      if (stride > 1 && begin < count)
        gather(data + begin * stride, stride, std::min(kBlock<T>, count - begin), buffers_[b], exceeds_cache_);
    }
    mix_block<T>(sums_, copies_, begin, exceeds_cache_);
  }

 private:
  static constexpr std::size_t kBuffers = 64;  // 256 KiB, which a second-level cache holds
  struct Content {                             // the vector whose current block a buffer holds
    const T* data;
    int64_t stride, count;
    bool operator==(const Content&) const = default;
  };

  T* find_buffer(const Content& content) {
    const auto at = std::ranges::find(contents_, content);
    return at == contents_.end() ? nullptr : buffers_[at - contents_.begin()];
  }
  /// Returns null if none is left.
  T* take_buffer(const Content& content) {
    if (contents_.size() == kBuffers) return nullptr;
    contents_.push_back(content);
    return buffers_[contents_.size() - 1];
  }
  void rewrite(Sum<T> sum) {
    Mix<T>& a = sum.mix;
    std::vector<Input<T>>& inputs = inputs_.emplace_back(a.inputs.begin(), a.inputs.end());
    for (Input<T>& input : inputs) {
      const Content content{input.data, input.stride, a.count};
      const T* buffer = find_buffer(content);
      if (!buffer && input.stride > 1) buffer = take_buffer(content);
      if (buffer) input = {buffer, kOneBlock, input.weight};
    }
    a.inputs = inputs;
    sums_.push_back(sum);
    const bool needs_copy = sum.is_read_again && exceeds_cache_ && may_bypass_caches(a);
    copies_.push_back(needs_copy ? take_buffer({a.out, 1, a.count}) : nullptr);
  }

  alignas(kAlignment) T buffers_[kBuffers][kBlock<T>];
  bool exceeds_cache_;
  std::vector<Content> contents_;  // [buffer]
  std::vector<Sum<T>> sums_;
  std::vector<std::vector<Input<T>>> inputs_;  // [sum]
  std::vector<T*> copies_;                     // [sum]
};

/// Not inlined, so that other sums do not have the buffers on their stack.
template <class T>
[[gnu::noinline]] void mix_buffered(std::span<const Sum<T>> sums, int64_t longest, bool exceeds_cache) {
  BufferedSums<T> buffered(sums, exceeds_cache);
  for (int64_t begin = 0; begin < longest; begin += kBlock<T>) buffered.mix(begin);
}

}  // namespace

template <class T>
void mix_host(std::span<const Sum<T>> sums, int64_t tiles) {
  int64_t longest = 0, final_bytes = 0, intermediate_bytes = 0;
  bool has_strided_output = false;
  for (const Sum<T>& sum : sums) {
    check(sum.mix.inputs, sum.mix.count, sum.mix.out_stride);
    REQUIRE(!sum.is_read_again || sum.mix.out_stride == 1,
            "a sum that is read again needs an output stride of 1, not {}", sum.mix.out_stride);
    longest = std::max(longest, sum.mix.count);
    if (sum.is_read_again)
      intermediate_bytes += sum.mix.bytes_written();
    else
      final_bytes += sum.mix.bytes_written();
    has_strided_output = has_strided_output || sum.mix.out_stride > 1;
  }
  // Intermediate results gain more from the cache than final ones.
  const bool exceeds_cache = tiles * final_bytes > kCachedBytes || intermediate_bytes > 2 * kCachedBytes;
  const bool is_worth_buffering = sums.size() > 1 && longest > 4 * kBlock<T>;
  if (is_worth_buffering && (has_strided_output || (exceeds_cache && intermediate_bytes > 0))) {
    mix_buffered(sums, longest, exceeds_cache);
  } else {
    for (int64_t begin = 0; begin < longest; begin += kBlock<T>) mix_block<T>(sums, {}, begin, exceeds_cache);
  }
#ifdef __SSE2__
  if (exceeds_cache) _mm_sfence();  // complete the stores before another process is signalled
#endif
}

template <class T>
void run_host(const Mix<T>& a) {
  const Sum<T> sum{a};
  mix_host<T>({&sum, 1});
}

template void run_host(const Mix<float>&);
template void run_host(const Mix<double>&);
template void mix_host(std::span<const Sum<float>>, int64_t);
template void mix_host(std::span<const Sum<double>>, int64_t);

}  // namespace skewbench::mix
