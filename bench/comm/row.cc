#include "bench/comm/row.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

namespace skewbench::bench_comm {
namespace {

constexpr std::size_t kIndent = 32;  // column at which the times start
constexpr int64_t kMinSamplesForP99 = 100, kMinSamplesForInterval = 6;

constexpr const char* kLegend = R"(#
# min, p50, p99: time per round; p99 needs 100 single rounds (--iterations 100)
# busbw: bytes per second at the busiest worker; limit: % of the copy bandwidth
# cod, exc, mix: % of the time in the codec, the exchange and the averaging
# NOISY: the result is correct, but the timing was disturbed
)";

/// Three digits at any speed, such as 11.9MB/s.
std::string format_bandwidth(double bytes_per_second) {
  std::string text = quantity_text(bytes_per_second, kSpeeds);
  std::erase(text, ' ');
  return text;
}

/// The columns to the right of the times.
std::string text_after_times(const Row& row) {
  if (!std::isnan(row.hidden_share))
    return fmt::format("  {:.0f}% of {} hidden", 100 * row.hidden_share, harness::format_seconds(row.compute));
  const std::string bandwidth = std::isnan(row.bandwidth) ? "-" : format_bandwidth(row.bandwidth);
  const std::string limit = std::isnan(row.limit_share) ? "-" : fmt::format("{:.0f}%", 100 * row.limit_share);
  std::string text = fmt::format("{:>9}{:>6}", bandwidth, limit);
  const double percent = (row.encode + row.exchange + row.decode + row.mix) / 100;
  if (percent > 0)
    for (const double phase : {row.encode + row.decode, row.exchange, row.mix})
      text += fmt::format("{:>4.0f}", phase / percent);
  return text;
}

void print_fit(const LinearFit& fit) {
  const std::string latency = std::isnan(fit.latency) ? "not resolved" : harness::format_seconds(fit.latency);
  const std::string bandwidth = std::isnan(fit.bandwidth) ? "not resolved" : format_bandwidth(fit.bandwidth);
  fmt::print("# fit: latency {}, bandwidth {}; rows within a factor of {:.2f}\n", latency, bandwidth, fit.worst_factor);
}

}  // namespace

std::optional<LinearFit> fit_series(std::span<const Row> series) {
  std::vector<Timing> timings;
  for (const Row& row : series) {
    if (!row.has_times()) continue;
    if (std::isnan(row.bandwidth)) return {};
    timings.push_back({static_cast<double>(row.load.busiest_worker), row.seconds.p50});
  }
  if (timings.size() < 3) return {};
  const auto [smallest, largest] = std::ranges::minmax(timings, {}, &Timing::bytes);
  if (smallest.bytes == largest.bytes) return {};
  const LinearFit line = fit_line(timings);
  LinearFit fit = line;
  constexpr double kMinFraction = 0.25;  // a smaller term is indistinguishable from noise
  if (line.latency < kMinFraction * line.seconds(smallest.bytes)) fit.latency = Row::kNone;
  if (largest.bytes / line.bandwidth < kMinFraction * line.seconds(largest.bytes)) fit.bandwidth = Row::kNone;
  return fit;
}

double Row::p99() const { return rounds_per_sample == 1 && seconds.samples >= kMinSamplesForP99 ? seconds.p99 : kNone; }

harness::Columns Row::columns() const {
  const LinearFit line = fit.value_or(LinearFit{kNone, kNone, kNone});
  const auto timed = [&](double value) { return has_times() ? value : kNone; };
  const harness::SampleStats& t = seconds;
  const bool has_interval = t.samples >= kMinSamplesForInterval;
  return {{"case", config.name()},
          {"verdict", verdict},
          {"reason", reason},
          {"topology", config.topology},
          {"graph", graph},
          {"workers", int64_t{config.workers}},
          {"ranks", int64_t{config.ranks}},
          {"bytes", config.bytes},
          {"transport", config.transport},
          {"operation", config.operation},
          {"memory", config.memory},
          {"samples", t.samples},
          {"rounds_per_sample", int64_t{rounds_per_sample}},
          {"cpu_share", timed(cpu_share)},
          {"t_min_s", timed(t.minimum)},
          {"t_p50_s", timed(t.p50)},
          {"t_p99_s", timed(p99())},
          {"t_low_s", timed(has_interval ? t.low : kNone)},
          {"t_high_s", timed(has_interval ? t.high : kNone)},
          {"bandwidth", timed(bandwidth)},
          {"limit_share", timed(limit_share)},
          {"encode_s", timed(encode)},
          {"exchange_s", timed(exchange)},
          {"decode_s", timed(decode)},
          {"mix_s", timed(mix)},
          {"processing_s", timed(processing)},
          {"compute_s", timed(compute)},
          {"hidden_share", timed(hidden_share)},
          {"fit_latency_s", line.latency},
          {"fit_bandwidth", line.bandwidth},
          {"fit_worst_factor", line.worst_factor},
          {"payload_bytes", load.payload},
          {"wire_bytes", load.wire},
          {"busiest_worker_bytes", load.busiest_worker},
          {"busiest_rank_bytes", load.busiest_rank},
          {"busiest_link_bytes", load.busiest_link},
          {"touched_bytes", load.touched},
          {"oversubscribed", int64_t{is_oversubscribed}}};
}

void Table::print(const Row& row) {
  using harness::format_seconds;
  if (heading_.empty()) fmt::print("{}", kLegend);
  if (row.config.heading() != heading_) {
    heading_ = row.config.heading();
    fmt::print("\n# {}{}\n", heading_, row.is_oversubscribed ? "   MORE RANKS THAN CORES: unreliable" : "");
    fmt::print("#{:>31}{:>7}{:>7}{:>7}{:>9}{:>6} cod exc mix\n", "samples", "min", "p50", "p99", "busbw", "limit");
  }
  const std::string what = row.config.label();
  if (!row.has_times()) {
    fmt::print("{} {}\n{}", harness::format_status(row.verdict), what, two_columns("", row.reason, kIndent));
  } else {
    std::string label = fmt::format("{:<6} {}", row.verdict, what);
    const std::string samples = fmt::format(" {}", row.seconds.samples);
    if (label.size() + samples.size() > kIndent) {
      fmt::print("{}\n", label);
      label.clear();
    }
    const std::string p99 = std::isnan(row.p99()) ? "-" : format_seconds(row.p99());
    fmt::print("{}{:>{}}{:>7}{:>7}{:>7}{}\n", label, samples, kIndent - label.size(),
               format_seconds(row.seconds.minimum), format_seconds(row.seconds.p50), p99, text_after_times(row));
  }
  if (row.fit) print_fit(*row.fit);
  std::fflush(stdout);
}

}  // namespace skewbench::bench_comm
