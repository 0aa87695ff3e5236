#include "partitions/datasets/sha1.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <bit>

#include "partitions/datasets/input_file.h"

namespace skewbench::partitions {
namespace {

using Sha1State = std::array<uint32_t, 5>;
using Sha1Block = std::array<std::byte, 64>;

uint32_t sha1_round_term(std::size_t round, uint32_t b, uint32_t c, uint32_t d) {
  if (round < 20) return ((b & c) | (~b & d)) + 0x5a827999;
  if (round < 40) return (b ^ c ^ d) + 0x6ed9eba1;
  if (round < 60) return ((b & c) | (b & d) | (c & d)) + 0x8f1bbcdc;
  return (b ^ c ^ d) + 0xca62c1d6;
}

void add_sha1_block(const Sha1Block& block, Sha1State& state) {
  std::array<uint32_t, 80> w{};
  for (std::size_t i = 0; i < block.size(); ++i) w[i / 4] = w[i / 4] << 8 | std::to_integer<uint32_t>(block[i]);
  Sha1State next = state;
  for (std::size_t t = 0; t < w.size(); ++t) {
    if (t >= 16) w[t] = std::rotl(w[t - 3] ^ w[t - 8] ^ w[t - 14] ^ w[t - 16], 1);
    const auto [a, b, c, d, e] = next;
    next = {std::rotl(a, 5) + sha1_round_term(t, b, c, d) + e + w[t], a, std::rotl(b, 30), c, d};
  }
  for (std::size_t i = 0; i < state.size(); ++i) state[i] += next[i];
}

}  // namespace

std::string sha1_of_file(const std::string& path) {
  InputFile file(path);
  Sha1State state = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
  Sha1Block block{};
  uint64_t bytes = 0;
  while (true) {
    const int64_t count = file.read_some(block.data(), std::ssize(block));
    bytes += static_cast<uint64_t>(count);
    if (count < std::ssize(block)) break;
    add_sha1_block(block, state);
  }
  // The padding is a one, zeros, and the number of bits.
  const std::size_t rest = bytes % block.size();
  std::fill(block.begin() + rest, block.end(), std::byte{0});
  block[rest] = std::byte{0x80};
  if (rest >= block.size() - sizeof bytes) {
    add_sha1_block(block, state);
    block = {};
  }
  for (std::size_t i = 0; i < sizeof bytes; ++i)
    block[block.size() - 1 - i] = static_cast<std::byte>(8 * bytes >> 8 * i);
  add_sha1_block(block, state);
  return fmt::format("{:08x}", fmt::join(state, ""));
}

}  // namespace skewbench::partitions
