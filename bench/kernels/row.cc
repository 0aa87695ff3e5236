#include "bench/kernels/row.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

namespace skewbench::bench_kernels {
namespace {

using harness::format_seconds;
using harness::three_digits;

int64_t sum(const std::vector<LaunchCount>& launches, int64_t LaunchCount::* part) {
  int64_t total = 0;
  for (const LaunchCount& launch : launches) total += launch.*part;
  return total;
}

constexpr const char* kTimeColumns = "   min    p50    p95   cv GFLOP/s  GB/s roof   ratio";
std::string format_times(const Row& row) {
  const std::string cv = row.seconds.cv < 9.995 ? fmt::format("{:.0f}%", 100 * row.seconds.cv) : ">10x";
  return fmt::format("{:>6} {:>6} {:>6} {:>4} {:>7} {:>5} {:>6}{}", format_seconds(row.seconds.minimum),
                     format_seconds(row.seconds.p50), format_seconds(row.seconds.p95), cv,
                     row.flops > 0 ? three_digits(row.gflops) : "", three_digits(row.gbps),
                     row.bound.empty() ? "" : fmt::format("{:.0f}% {}", 100 * row.roofline, row.bound.front()),
                     row.ratio > 0 ? fmt::format(" {:>5}", three_digits(row.ratio)) : "");
}

constexpr const char* kCountColumns = "    instr.      bytes   vs. min";
std::string format_counts(const Row& row) {
  const int64_t requested_bytes =
      sum(row.launches, &LaunchCount::bytes_read) + sum(row.launches, &LaunchCount::bytes_written);
  const int64_t min_bytes = row.min_bytes_read + row.min_bytes_written;
  return fmt::format("{:>10} {:>10} {:>8.2f}  not a GPU timing", sum(row.launches, &LaunchCount::instructions),
                     requested_bytes, static_cast<double>(requested_bytes) / static_cast<double>(min_bytes));
}

}  // namespace

harness::Columns result_columns(const Row& row) {
  const auto timed = [&](double value) { return row.is_timed ? value : std::numeric_limits<double>::quiet_NaN(); };
  const harness::SampleStats& t = row.seconds;
  return {{"case", row.name},
          {"verdict", row.verdict},
          {"reason", row.reason},
          {"operation", row.operation},
          {"shape", row.shape},
          {"dimensions", row.dimensions},
          {"n", row.n},
          {"place", row.place},
          {"back_end", row.back_end},
          {"version", row.version},
          {"idea", row.variant_name},
          {"cache", row.is_cold ? "cold" : "hot"},
          {"flops", row.flops},
          {"least_bytes_read", row.min_bytes_read},
          {"least_bytes_written", row.min_bytes_written},
          {"samples", t.samples},
          {"t_min_s", timed(t.minimum)},
          {"t_p50_s", timed(t.p50)},
          {"t_p95_s", timed(t.p95)},
          {"t_low_s", timed(t.low)},
          {"t_high_s", timed(t.high)},
          {"t_mean_s", timed(t.mean)},
          {"cv", timed(t.cv)},
          {"gflops", timed(row.gflops)},
          {"gbps", timed(row.gbps)},
          {"roofline", timed(row.roofline)},
          {"bound", row.bound},
          {"ratio", timed(row.ratio)},
          {"ratio_to", row.ratio_to},
          {"note", row.launches.empty() ? "" : "not a GPU timing"},
          {"instructions", sum(row.launches, &LaunchCount::instructions)},
          {"bytes_read", sum(row.launches, &LaunchCount::bytes_read)},
          {"bytes_written", sum(row.launches, &LaunchCount::bytes_written)}};
}

std::string derive_rates(Row& row, const Peaks& peaks, bool uses_tensor_cores) {
  const double bytes = static_cast<double>(row.min_bytes_read + row.min_bytes_written);
  const double flops_peak = uses_tensor_cores ? peaks.tensor_flops_per_second : peaks.flops_per_second;
  const double by_memory = row.is_cold ? bytes / peaks.bytes_per_second : 0;  // hot arrays come from the cache
  const double by_compute = row.flops / flops_peak;
  // From Hopper on, cuDNN has faster instructions than mma.sync.
  const bool may_beat_probe = uses_tensor_cores && row.back_end == "vendor";
  const double by_min_compute = may_beat_probe ? 0 : (row.flops - row.skippable_flops) / flops_peak;
  row.gflops = 1e-9 * row.flops / row.seconds.p50;
  row.gbps = 1e-9 * bytes / row.seconds.p50;
  row.bound = by_compute > by_memory ? "compute" : by_memory > 0 ? "memory" : "";
  row.roofline = std::max(by_memory, by_compute) / row.seconds.p50;
  return harness::why_timing_invalid(row.roofline, std::max(by_memory, by_min_compute) / row.seconds.p50);
}

void Table::print(const Row& row, const std::string& bench) {
  if (bench != bench_) {
    fmt::print("\n# {} ({})\n", bench, row.dimensions);
    bench_ = bench;
    columns_ = nullptr;
  }
  const bool has_numbers = row.verdict == "PASSED" || row.verdict == "NOISY";
  const char* const columns = row.is_timed ? kTimeColumns : kCountColumns;
  if (has_numbers && columns != columns_) {
    fmt::print("{:26} {}\n", "#", columns);
    columns_ = columns;
  }
  std::string label = row.name.substr(bench.size() + 1);
  if (row.is_timed && label.size() > 19) label += fmt::format("\n{:26}", "");  // keeps the columns aligned
  fmt::print("{:<6} {:<19} {}\n", row.verdict, label,
             !has_numbers   ? row.reason
             : row.is_timed ? format_times(row)
                            : format_counts(row));
  std::fflush(stdout);
}

}  // namespace skewbench::bench_kernels
