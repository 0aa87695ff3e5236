#include "tools/emulator/machine/block.h"

#include <algorithm>
#include <numeric>
#include <thread>

#include "tools/emulator/machine/watchdog.h"
#include "tools/emulator/runtime/fault_handler.h"

namespace skewbench::cuda_on_cpu {

uint32_t modes = kChecks;

namespace {

/// Execution order of blocks [0, count): a walk with a stride that is coprime to `count`.
class BlockOrder {
 public:
  BlockOrder(uint64_t count, const Settings& s) : count_(count) {
    if (s.order == Order::reversed) {
      first_ = count - 1;
      step_ = count - 1;
    }
    if (s.order != Order::random || count < 3) return;
    const uint64_t mixed = (s.seed + 1) * 0x9E3779B97F4A7C15u;
    first_ = (mixed >> 20) % count;
    step_ = 1 + (mixed >> 7) % (count - 1);
    while (std::gcd(step_, count) != 1) step_ = step_ % (count - 1) + 1;
  }
  uint64_t at(uint64_t i) const {
    return static_cast<uint64_t>((first_ + static_cast<unsigned __int128>(i) * step_) % count_);
  }

 private:
  uint64_t count_, first_ = 0, step_ = 1;
};

// Blocks and their stacks are reused across launches.
Block& thread_block(std::size_t i) {
  static std::vector<std::unique_ptr<Block>>& blocks = *new std::vector<std::unique_ptr<Block>>;
  while (blocks.size() <= i) blocks.push_back(std::make_unique<Block>());
  return *blocks[i];
}

}  // namespace

void run_grid(Launch& launch) {
  if (skips_kernels) return;
  const Settings& s = settings();
  modes = (s.checks ? uint32_t{kChecks} : 0u) | (counts_launches ? uint32_t{kCounts} : 0u);
  if (counts_launches && counts_warps) modes |= kWarpCounts;
  static uint32_t launches = 0;
  launch.number = ++launches;
  const BlockOrder order(launch.blocks(), s);
  std::atomic<uint64_t> next = 0;
  const auto work = [&](Block& block) {
    prepare_thread_for_faults();
    const WatchdogGuard guard(block);
    block.prepare(launch);
    while (!launch.is_aborted) {
      const uint64_t i = next++;
      if (i >= launch.blocks() || !block.run(order.at(i))) return;
    }
  };
  const auto extra_threads =
      static_cast<std::size_t>(std::min<uint64_t>(static_cast<uint64_t>(s.threads), launch.blocks()) - 1);
  launch.is_multithreaded = extra_threads > 0;
  std::vector<std::thread> threads;
  thread_block(extra_threads);
  for (std::size_t i = 1; i <= extra_threads; ++i) threads.emplace_back(work, std::ref(thread_block(i)));
  work(thread_block(0));
  for (std::thread& thread : threads) thread.join();
  if (launch.is_aborted || on_launch == nullptr) return;
  const uint32_t (&grid)[3] = launch.grid, (&block)[3] = launch.block;
  LaunchReport report{launch.kernel->name, {grid[0], grid[1], grid[2]}, {block[0], block[1], block[2]}, {}};
  for (std::size_t i = 0; i <= extra_threads; ++i) report.counts.add(thread_block(i).counts);
  on_launch(report);
}

}  // namespace skewbench::cuda_on_cpu
