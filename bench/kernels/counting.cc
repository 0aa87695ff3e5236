#include "bench/kernels/counting.h"

#include "tools/emulator/machine/counts.h"

namespace skewbench::bench_kernels {
namespace {

std::vector<LaunchCount> recorded;  // on_launch takes a plain function

void record(const cuda_on_cpu::LaunchReport& launch) {
  const auto volume = [](const uint32_t (&size)[3]) { return static_cast<int64_t>(size[0]) * size[1] * size[2]; };
  recorded.push_back({launch.kernel, volume(launch.grid), volume(launch.block),
                      static_cast<int64_t>(launch.counts.instructions),
                      static_cast<int64_t>(launch.counts.global_bytes_read),
                      static_cast<int64_t>(launch.counts.global_bytes_written)});
}

}  // namespace

std::vector<LaunchCount> count_launches(const std::function<void()>& call) {
  recorded.clear();
  cuda_on_cpu::on_launch = record;
  cuda_on_cpu::counts_launches = true;
  call();
  cuda_on_cpu::counts_launches = false;
  cuda_on_cpu::on_launch = nullptr;
  return recorded;
}

}  // namespace skewbench::bench_kernels
