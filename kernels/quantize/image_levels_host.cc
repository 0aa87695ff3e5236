// Encoding and decoding use lookup tables, since there are only 256 byte values and at most 256 levels.
#include <array>

#include "kernels/quantize/bits_host.h"
#include "kernels/quantize/check.h"
#include "kernels/quantize/image_levels.h"

namespace skewbench::quantize {

std::string why_not(const ImageLevels& problem) {
  if (const std::string count = why_not_count(problem.count); !count.empty()) return count;
  if (problem.bits < 1 || problem.bits > 8) return fmt::format("{} bits per level: expected 1 to 8", problem.bits);
  if (problem.lo < 0 || problem.lo >= problem.hi || problem.hi > 255)
    return fmt::format("levels on [{}, {}]: expected 0 <= lo < hi <= 255", problem.lo, problem.hi);
  return "";
}

template <>
void run_host(const ImageLevelsEncode& a) {
  require_valid(a);
  const auto [problem, draws, images, message] = a;
  std::array<ByteLevel, 256> table;
  for (int32_t byte = 0; byte < 256; ++byte) table[static_cast<std::size_t>(byte)] = byte_level(problem, byte);
  for (int64_t begin = 0; begin < problem.count; begin += kGroup) {
    alignas(64) uint32_t random_bits[kGroup] = {}, levels[kGroup] = {};
    if (problem.rounding == Rounding::stochastic) draw_group(draws, begin, random_bits);
    const int64_t length = std::min<int64_t>(kGroup, problem.count - begin);
    for (int64_t i = 0; i < length; ++i) levels[i] = round_level(table[images[begin + i]], random_bits[i]);
    pack_group(levels, problem.bits, message + begin / kGroup * problem.bits);
  }
}

template <class T>
static void decode(const ImageLevelsDecode<T>& a) {
  require_valid(a);
  const auto [problem, message, images] = a;
  std::array<T, 256> table{};
  for (uint32_t level = 0; level < 1u << problem.bits; ++level) table[level] = level_value<T>(problem, level);
  for (int64_t begin = 0; begin < problem.count; begin += kGroup) {
    alignas(64) uint32_t levels[kGroup];
    unpack_group(message + begin / kGroup * problem.bits, problem.bits, levels);
    const int64_t length = std::min<int64_t>(kGroup, problem.count - begin);
    for (int64_t i = 0; i < length; ++i) images[begin + i] = table[levels[i]];
  }
}

template <>
void run_host(const ImageLevelsToBytes& a) {
  decode(a);
}
template <>
void run_host(const ImageLevelsToFloats& a) {
  decode(a);
}

}  // namespace skewbench::quantize
