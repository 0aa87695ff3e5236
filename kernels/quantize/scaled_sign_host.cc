// Two passes. The first sums a chunk's magnitudes and packs its signs while it is in L1.
// The second computes the residual.
#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/ranges.h"
#include "kernels/quantize/scaled_sign.h"

namespace skewbench::quantize {
namespace {

// Packs the signs of p [count] and returns the sum of its magnitudes. `ahead` is for lane_sum().
template <class Coordinate>
double chunk(int64_t count, Coordinate p, uint32_t* signs, const float* ahead) {
  int64_t i = 0;
  for (; i + kGroup <= count; i += kGroup) {
    uint32_t word = 0;
#pragma omp simd reduction(| : word)
    for (int bit = 0; bit < kGroup; ++bit) word |= (p(i + bit) < 0 ? 1u : 0u) << bit;
    signs[i / kGroup] = word;
  }
  if (i < count) signs[i / kGroup] = 0;
  for (; i < count; ++i) signs[i / kGroup] |= (p(i) < 0 ? 1u : 0u) << (i % kGroup);
  return lane_sum(count, [=](int64_t e) { return double(std::fabs(p(e))); }, ahead);
}

// Writes the scale and signs of p(0) .. p(count - 1) to the message. p(i) reads x[i].
template <class Coordinate>
void encode(int64_t count, const float* x, Coordinate p, uint32_t* message) {
  const double sum = lane_sum(ceil_div(count, kChunk), [=](int64_t c) {
    const int64_t begin = c * kChunk;
    return chunk(
        std::min(kChunk, count - begin), [=](int64_t i) { return p(begin + i); }, message + 1 + begin / kGroup,
        next_chunk(x, count, begin));
  });
  message[0] = scale_bits(static_cast<float>(sum / double(count)));
}

}  // namespace

std::string why_not(const ScaledSign& problem) { return why_not_count(problem.count); }

template <>
void run_host(const ScaledSignEncode& a) {
  require_valid(a);
  const int64_t count = a.problem.count;
  const float* const x = a.x;
  float* const memory = a.memory;
  if (!memory) {
    encode(count, x, [=](int64_t i) { return x[i]; }, a.message);
    return;
  }
  encode(count, x, [=](int64_t i) { return x[i] + memory[i]; }, a.message);
  const float scale = std::bit_cast<float>(a.message[0]);
#pragma omp simd
  for (int64_t i = 0; i < count; ++i) memory[i] = sign_residual(x[i] + memory[i], scale);
}

void decode_range(const ScaledSignDecode& a, int64_t begin, int64_t end) {
  require_valid(a);
  require_range(begin, end, a.problem.count);
  const auto scale = lanes::broadcast<lanes::Float<lanes::kWidth>>(std::bit_cast<float>(a.message[0]));
  const uint32_t* const signs = a.message + 1 + begin / kGroup;
  write_groups(end - begin, a.out, a.add, [=](int64_t group, float* values) {
    const uint32_t word = signs[group];
    lanes::unrolled<kGroup / lanes::kWidth>(
        [&](auto r) { lanes::store(values + r * lanes::kWidth, are_set(word, r * lanes::kWidth) ? -scale : scale); });
  });
}

template <>
void run_host(const ScaledSignDecode& a) {
  decode_range(a, 0, a.problem.count);
}

}  // namespace skewbench::quantize
