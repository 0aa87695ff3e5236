// Writes and reads a message from front to back. It shares no offsets and no bit tricks with the other versions.
#include <algorithm>
#include <bit>
#include <cmath>
#include <vector>

#include "kernels/quantize/low_precision.h"

namespace skewbench::low_precision {
namespace {

int64_t end_of_scale_block(const Encoding& encoding, int64_t begin) {
  return std::min({begin + kScaleBlock, round_up(begin + 1, encoding.slice()), encoding.rounded()});
}

void append_bf16(const std::vector<float>& block, std::vector<uint32_t>& words) {
  for (std::size_t i = 0; i < block.size(); ++i) {
    const uint32_t bits = std::bit_cast<uint32_t>(block[i]), rest = bits % 0x10000;
    uint32_t code = bits / 0x10000;
    if (rest > 0x8000 || (rest == 0x8000 && code % 2 == 1)) ++code;
    if (std::isnan(block[i])) code = 0x7FC0;
    if (i % 2 == 0) words.push_back(0);
    words.back() |= code << (i % 2 * 16);
  }
}

struct IntegerFormat {
  int max_code, bits, per_word;
};

IntegerFormat integer_format(NumberType type) {
  return type == NumberType::int8 ? IntegerFormat{127, 8, 4} : IntegerFormat{7, 4, 8};
}

void append_integers(NumberType type, const std::vector<float>& block, std::vector<uint32_t>& words) {
  const auto [max_code, bits, per_word] = integer_format(type);
  float largest = 0;
  for (const float value : block) largest = std::max(largest, std::fabs(value));
  float scale = largest < kSmallestMagnitude ? 0 : largest / max_code;
  for (const float value : block)
    if (!std::isfinite(value)) scale = NAN;
  words.push_back(std::bit_cast<uint32_t>(scale));
  for (std::size_t i = 0; i < block.size(); ++i) {
    const long code = scale > 0 ? std::lrint(block[i] * (max_code / largest)) : 0;
    if (i % per_word == 0) words.push_back(0);
    words.back() |= static_cast<uint32_t>(code < 0 ? code + (1 << bits) : code) << (i % per_word * bits);
  }
}

std::vector<float> decode(const Encoding& encoding, const uint32_t* words) {
  std::vector<float> values;
  while (std::ssize(values) < encoding.rounded()) {
    const int64_t length = end_of_scale_block(encoding, std::ssize(values)) - std::ssize(values);
    if (encoding.type() == NumberType::bf16) {
      for (int64_t i = 0; i < length; ++i) values.push_back(std::bit_cast<float>(words[i / 2] >> (i % 2 * 16) << 16));
      words += ceil_div(length, 2);
    } else {
      const float scale = std::bit_cast<float>(words[0]);
      const auto [max_code, bits, per_word] = integer_format(encoding.type());
      for (int64_t i = 0; i < length; ++i) {
        const int code = (words[1 + i / per_word] >> (i % per_word * bits)) % (1 << bits);
        values.push_back((code > max_code ? code - (1 << bits) : code) * scale);
      }
      words += 1 + ceil_div(length, per_word);
    }
  }
  for (; std::ssize(values) < encoding.count(); ++words) values.push_back(std::bit_cast<float>(*words));
  return values;
}

}  // namespace

template <class T>
void run_ref(const BasicEncode<T>& a) {
  const auto x = [&](int64_t i) { return static_cast<float>(a.x[i * a.stride]); };
  std::vector<uint32_t> words;
  for (int64_t i = 0; i < a.encoding.rounded();) {
    std::vector<float> block;
    for (const int64_t end = end_of_scale_block(a.encoding, i); i < end; ++i) block.push_back(x(i));
    if (a.encoding.type() == NumberType::bf16)
      append_bf16(block, words);
    else
      append_integers(a.encoding.type(), block, words);
  }
  for (int64_t i = a.encoding.rounded(); i < a.encoding.count(); ++i) words.push_back(std::bit_cast<uint32_t>(x(i)));
  std::ranges::copy(words, a.message);
}

template <class T>
void run_ref(const BasicDecodeSum<T>& a) {
  for (int64_t i = 0; i < a.encoding.count(); ++i) a.out[i * a.stride] = a.base ? a.base[i * a.stride] : 0;
  for (const auto& [words, weight] : a.messages) {
    const std::vector<float> decoded = decode(a.encoding, words);
    for (int64_t i = 0; i < a.encoding.count(); ++i)
      a.out[i * a.stride] = std::fma(weight, static_cast<T>(decoded[i]), a.out[i * a.stride]);
  }
}

template <class T>
void round_ref(const Encoding& encoding, T* x, int64_t stride) {
  std::vector<uint32_t> words(encoding.words());
  run_ref(BasicEncode<T>{encoding, x, words.data(), stride});
  const WeightedMessage<T> message{words.data(), 1};
  run_ref(BasicDecodeSum<T>{encoding, {&message, 1}, nullptr, x, stride});
}

SKEWBENCH_INSTANTIATE_REFERENCE(BasicEncode);
SKEWBENCH_INSTANTIATE_REFERENCE(BasicDecodeSum);
template void round_ref(const Encoding&, float*, int64_t);
template void round_ref(const Encoding&, double*, int64_t);

}  // namespace skewbench::low_precision
