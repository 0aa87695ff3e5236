// mma.sync and ldmatrix. Each lane publishes the address of its operands.
// The last lane to arrive computes for the whole warp while the others wait.
#include <bit>
#include <cstring>

#include "tools/emulator/machine/block.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr uint32_t kAllLanes = ~0u;
constexpr uint32_t kM = 16, kN = 8, kK = 8;

struct Operands {
  const uint32_t *a, *b;
  const float* c;
  float* d;
};

float from_tf32(uint32_t bits) { return std::bit_cast<float>(bits & ~0x1FFFu); }  // 10 bits of significand

// Fragments (PTX ISA, "Matrix fragments for mma.m16n8k8"): lane = 4 g + t. Registers of a hold rows g and g + 8
// at k = t, then both rows at k = t + 4. Registers of b hold column g.
void multiply(Block&, Warp&, const uint64_t* lanes) {
  double a[kM][kK], b[kK][kN];
  for (uint32_t lane = 0; lane < kLanes; ++lane) {
    const auto& operands = *reinterpret_cast<const Operands*>(lanes[lane]);
    for (uint32_t part = 0; part < 2; ++part) {
      const uint32_t g = lane / 4, k = lane % 4 + 4 * part;
      a[g][k] = from_tf32(operands.a[2 * part]);
      a[g + 8][k] = from_tf32(operands.a[2 * part + 1]);
      b[k][g] = from_tf32(operands.b[part]);
    }
  }
  for (uint32_t lane = 0; lane < kLanes; ++lane) {
    const auto& operands = *reinterpret_cast<const Operands*>(lanes[lane]);
    float results[4];  // d may alias c
    for (uint32_t i = 0; i < 4; ++i) {
      const uint32_t row = lane / 4 + 8 * (i / 2), column = 2 * (lane % 4) + i % 2;
      double sum = operands.c[i];
      for (uint32_t k = 0; k < kK; ++k) sum += a[row][k] * b[k][column];
      results[i] = static_cast<float>(sum);
    }
    std::memcpy(operands.d, results, sizeof results);
  }
}

}  // namespace

void mma(Thread& thread, const uint32_t* a, const uint32_t* b, const float* c, float* d, const SourceLine* location) {
  const Operands mine{a, b, c, d};
  gather(thread, kAllLanes, reinterpret_cast<uint64_t>(&mine), location, multiply);
}

void ldmatrix(Thread& thread, uint32_t matrices, uint32_t shared_address, uint32_t* destination,
              const SourceLine* location) {
  // The rows of matrix m are at the addresses of lanes 8 m to 8 m + 7.
  const Gathered rows = gather(thread, kAllLanes, shared_address, location);
  if (modes != 0 && thread.lane < 8 * matrices)
    inspect(thread, Space::shared, shared_address, 16, Access::read, location);
  for (uint32_t m = 0; m < matrices; ++m) {
    const std::byte* const row = locate(thread, Space::shared, rows.values[8 * m + thread.lane / 4]);
    std::memcpy(&destination[m], row + 4 * (thread.lane % 4), 4);
  }
  warp_barrier(thread, kAllLanes, location);
}

}  // namespace skewbench::cuda_on_cpu
