#include "tools/emulator/machine/warp_trace.h"

#include <algorithm>
#include <array>
#include <bit>
#include <span>

#include "kernels/device/launch.h"

namespace skewbench::cuda_on_cpu {
namespace {

constexpr uint32_t kWarpLanes = device::kWarp, kSectorBytes = 32, kBanks = 32, kBankBytes = 4;

enum StepKind : uint32_t { kBasicBlockStep, kGlobalStep, kSharedStep, kStepKinds };

/// The steps that a warp executes together, by lane. Inactive lanes are null.
using WarpRequest = std::array<const WarpTrace::Step*, kWarpLanes>;

/// Accesses are aligned and have at most 16 bytes, so each lies within one sector.
void count_sectors(const WarpRequest& request, Transactions& sectors) {
  std::array<uint64_t, kWarpLanes> found{};
  std::array<uint32_t, kWarpLanes> used_bytes{};  // one bit per byte of the sector
  uint32_t count = 0, bytes = 0;
  for (const WarpTrace::Step* step : request) {
    if (step == nullptr) continue;
    const uint64_t sector = step->address / kSectorBytes;
    const auto i = static_cast<uint32_t>(std::find(found.begin(), found.begin() + count, sector) - found.begin());
    if (i == count) found[count++] = sector;
    used_bytes[i] |= ((1u << step->bytes) - 1) << step->address % kSectorBytes;
  }
  for (const uint32_t mask : used_bytes) bytes += static_cast<uint32_t>(std::popcount(mask));
  sectors.add({.requests = 1, .actual = count, .ideal = (bytes + kSectorBytes - 1) / kSectorBytes});
}

/// Returns the largest number of distinct words that these lanes access in one bank.
/// Accesses are aligned and equally wide, so their first words decide.
uint32_t conflict_degree(std::span<const WarpTrace::Step* const> lanes) {
  std::array<uint64_t, kWarpLanes> found{};
  std::array<uint32_t, kBanks> words_of_bank{};
  uint32_t count = 0;
  for (const WarpTrace::Step* step : lanes) {
    if (step == nullptr) continue;
    const uint64_t word = step->address / kBankBytes;
    if (std::find(found.begin(), found.begin() + count, word) != found.begin() + count) continue;  // a broadcast
    found[count++] = word;
    ++words_of_bank[word % kBanks];
  }
  return *std::max_element(words_of_bank.begin(), words_of_bank.end());
}

/// The banks serve 128 bytes at a time: a whole warp, or half of it with 8 bytes per lane, or a quarter with 16.
void count_wavefronts(const WarpRequest& request, uint32_t bytes, Transactions& wavefronts) {
  const uint32_t lanes = kBanks * kBankBytes / std::max(bytes, kBankBytes);
  ++wavefronts.requests;
  for (uint32_t first = 0; first < kWarpLanes; first += lanes) {
    const uint32_t degree = conflict_degree(std::span(request).subspan(first, lanes));
    wavefronts.actual += degree;
    wavefronts.ideal += std::min(degree, 1u);
  }
}

void replay_warp(std::span<const std::vector<WarpTrace::Step>> paths, Counts& counts) {
  std::array<std::span<const WarpTrace::Step>, kWarpLanes> remaining;
  std::copy(paths.begin(), paths.end(), remaining.begin());
  for (;;) {
    const WarpTrace::Step* earliest = nullptr;
    for (const auto& steps : remaining)
      if (!steps.empty() && (earliest == nullptr || steps[0].order < earliest->order)) earliest = steps.data();
    if (earliest == nullptr) return;
    WarpRequest request{};
    for (uint32_t lane = 0; lane < kWarpLanes; ++lane) {
      if (remaining[lane].empty() || remaining[lane][0].order != earliest->order) continue;
      request[lane] = remaining[lane].data();
      remaining[lane] = remaining[lane].subspan(1);
    }
    if (earliest->order % kStepKinds == kGlobalStep) count_sectors(request, counts.sectors);
    if (earliest->order % kStepKinds == kSharedStep) count_wavefronts(request, earliest->bytes, counts.wavefronts);
  }
}

}  // namespace

void WarpTrace::start_block(std::size_t threads) {
  paths_.resize(threads);
  for (std::vector<Step>& path : paths_) path.clear();
}

void WarpTrace::enter_basic_block(uint32_t thread, uint32_t ptx_line) {
  paths_[thread].push_back({ptx_line * kStepKinds + kBasicBlockStep, 0, 0});
}

void WarpTrace::access(uint32_t thread, uint32_t ptx_line, Space space, uint64_t address, uint32_t bytes) {
  paths_[thread].push_back(
      {ptx_line * kStepKinds + (space == Space::global ? kGlobalStep : kSharedStep), bytes, address});
}

void WarpTrace::replay(Counts& counts) const {
  for (std::size_t first = 0; first < paths_.size(); first += kWarpLanes)
    replay_warp(std::span(paths_).subspan(first, std::min<std::size_t>(kWarpLanes, paths_.size() - first)), counts);
}

}  // namespace skewbench::cuda_on_cpu
