#include "bench/comm/row.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <sstream>

#include "base/integers.h"
#include "bench/comm/operation.h"

namespace skewbench::bench_comm {
namespace {

constexpr int64_t kMinSamplesForP99 = 100, kMinSamplesForInterval = 6;

constexpr const char* kLegend = R"(#
# p50, mean, p99: time per round on the slowest rank; p99 needs 100 single
#   rounds (--iterations 100)
# algbw: size / mean; busbw: bytes on a worker's link / mean, as in nccl-tests
# limit: time to merely copy or send the bytes / p50; comm: time in the exchange
# error: a codec's relative error on normally distributed values
)";

constexpr const char* kRepeatedCallsLegend = R"(#
# p50, mean, p99: time per round, averaged over the ranks, on buffers that stay
#   untouched; {}
# algbw: size / mean; busbw: bytes on a worker's link / mean, as in nccl-tests
)";

/// The column `verdict` of the result files.
std::string stored_name(Status status) {
  switch (status) {
    case Status::pending:
      return "PENDING";
    case Status::passed:
      return "PASSED";
    case Status::noisy:
      return "NOISY";
    case Status::unverified:
      return "UNVERIFIED";
    case Status::incorrect:
      return "INCORRECT";
    case Status::invalid:
      return "INVALID";
    case Status::failed:
      return "FAILED";
    case Status::skipped:
      return "SKIPPED";
  }
  fail("unknown status {}", static_cast<int>(status));
}

/// At least two significant digits, in few columns: 12.5, 0.035, 4.2e-05.
std::string number_text(double value) {
  if (std::isnan(value)) return "-";
  return value >= 0.1 && value < 1e7 ? harness::three_digits(value) : fmt::format("{:.2g}", value);
}

std::string percent_text(double fraction) { return std::isnan(fraction) ? "-" : fmt::format("{:.0f}", 100 * fraction); }

struct Cell {
  const char *name, *unit;
  int width;
  std::string text;
};

/// The columns depend only on the operation, so they are the same within a block.
std::vector<Cell> cells_of(const Row& row) {
  std::vector<Cell> cells = {{"size", "", 9, size_text(row.config.bytes)},
                             {"samples", "", 8, std::to_string(row.seconds.samples)},
                             {"p50", "(us)", 8, number_text(1e6 * row.seconds.p50)},
                             {"mean", "(us)", 8, number_text(1e6 * row.seconds.mean)}};
  if (!row.config.has_codec()) cells.push_back({"p99", "(us)", 8, number_text(1e6 * row.p99())});
  if (find_operation(row.config.operation).overlaps) {
    cells.push_back({"compute", "(us)", 8, number_text(1e6 * row.compute)});
    cells.push_back({"hidden", "(%)", 8, percent_text(row.hidden_share)});
    return cells;
  }
  cells.push_back({"algbw", "(GB/s)", 8, number_text(1e-9 * row.algbw())});
  cells.push_back({"busbw", "(GB/s)", 8, number_text(1e-9 * row.busbw())});
  if (row.config.repeats_calls()) return cells;
  cells.push_back({"limit", "(%)", 6, percent_text(row.limit_share)});
  cells.push_back({"comm", "(%)", 5, percent_text(row.exchange / (row.encode + row.exchange + row.decode + row.mix))});
  if (row.config.has_codec()) cells.push_back({"error", "", 8, number_text(row.codec_error)});
  return cells;
}

std::string counted(int count, const char* noun) { return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s"); }

void print_fit(const LinearFit& fit) {
  const std::string latency = std::isnan(fit.latency) ? "unresolved" : number_text(1e6 * fit.latency) + " us";
  const std::string bandwidth = std::isnan(fit.bandwidth) ? "unresolved" : number_text(1e-9 * fit.bandwidth) + " GB/s";
  fmt::print("# fit: latency {}, busbw {}; rows within a factor of {:.2f}\n", latency, bandwidth, fit.worst_factor);
}

}  // namespace

std::optional<LinearFit> fit_series(std::span<const Row> series) {
  std::vector<Timing> timings;
  for (const Row& row : series) {
    if (!row.has_times()) continue;
    if (row.is_disturbed() || std::isnan(row.bus_bytes())) return {};
    timings.push_back({row.bus_bytes(), row.seconds.mean});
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

double Row::bus_bytes() const {
  const OperationEntry& entry = find_operation(config.operation);
  if (load.payload == 0 || load.touched == 0 || entry.overlaps) return kNone;
  // Slices are whole cache lines, so only the mean over the workers has the factor of nccl-tests at every size.
  if (entry.graphs == Graphs::complete) return static_cast<double>(load.payload) / config.workers;
  return static_cast<double>(load.busiest_worker);
}

double Row::algbw() const { return std::isnan(bus_bytes()) ? kNone : static_cast<double>(config.bytes) / seconds.mean; }

harness::Columns Row::columns() const {
  const LinearFit line = fit.value_or(LinearFit{kNone, kNone, kNone});
  const auto timed = [&](double value) { return has_times() ? value : kNone; };
  const harness::SampleStats& t = seconds;
  const bool has_interval = t.samples >= kMinSamplesForInterval;
  return {{"case", config.name()},
          {"verdict", stored_name(status)},
          {"reason", reason},
          {"topology", config.topology},
          {"graph", graph},
          {"workers", int64_t{config.workers}},
          {"ranks", int64_t{config.ranks}},
          {"hosts", int64_t{config.hosts}},
          {"reordered", int64_t{is_reordered}},
          {"bytes", config.bytes},
          {"transport", config.transport},
          {"operation", config.operation},
          {"memory", config.memory},
          {"timing", config.timing_name()},
          {"samples", t.samples},
          {"rounds_per_sample", int64_t{rounds_per_sample}},
          {"cpu_share", timed(cpu_share)},
          {"t_min_s", timed(t.minimum)},
          {"t_p50_s", timed(t.p50)},
          {"t_mean_s", timed(t.mean)},
          {"t_p99_s", timed(p99())},
          {"t_low_s", timed(has_interval ? t.low : kNone)},
          {"t_high_s", timed(has_interval ? t.high : kNone)},
          {"algbw", timed(algbw())},
          {"busbw", timed(busbw())},
          {"bandwidth", timed(bus_bytes() / t.p50)},
          {"codec_error", timed(codec_error)},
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
          {"busiest_host_bytes", load.busiest_host ? static_cast<double>(*load.busiest_host) : kNone},
          {"touched_bytes", load.touched},
          {"oversubscribed", int64_t{is_oversubscribed}}};
}

void print_comment(const std::string& text) {
  std::istringstream lines(two_columns("", text, 2));
  for (std::string line; std::getline(lines, line);) fmt::print("#{}\n", line.substr(1));
}

void print_legend(const Case& example) {
  if (example.repeats_calls())
    fmt::print(kRepeatedCallsLegend, example.timing == TimingRules::osu
                                         ? "single calls between barriers, as in OSU"
                                         : "calls queued back to back, as in nccl-tests");
  else
    fmt::print("{}", kLegend);
  print_comment("to time a single row: --case " + example.name());
}

void print_block_heading(const Row& first) {
  const Case& config = first.config;
  fmt::print("\n");
  print_comment(fmt::format("{} on {}, transport {}{}{}", config.operation, config.topology, config.transport,
                            config.on_device() ? ", device memory" : "",
                            config.repeats_calls() ? ", timing " + config.timing_name() : ""));
  print_comment(fmt::format("{} on {} ({}{} per rank), {}{}{}", counted(config.workers, "worker"),
                            counted(config.ranks, "rank"), config.workers % config.ranks == 0 ? "" : "up to ",
                            ceil_div(config.workers, config.ranks), counted(config.hosts, "host"),
                            first.is_reordered ? ", ranks reordered" : "",
                            first.is_oversubscribed ? "; MORE RANKS THAN CORES" : ""));
  std::string names, units;
  for (const Cell& cell : cells_of(first)) {
    names += fmt::format("{:>{}}", cell.name, cell.width);
    units += fmt::format("{:>{}}", cell.unit, cell.width);
  }
  units.erase(units.find_last_not_of(' ') + 1);
  fmt::print("#{} status\n#{}\n", names.substr(1), units.substr(1));
}

void print_row(const Row& row) {
  const std::string status = stored_name(row.status);
  if (row.has_times()) {
    std::string line;
    for (const Cell& cell : cells_of(row)) line += fmt::format(" {:>{}}", cell.text, cell.width - 1);
    fmt::print("{} {}\n", line, status);
  } else {
    const std::string label = fmt::format("{} {}:", status, size_text(row.config.bytes));
    fmt::print("{}", two_columns(label, row.reason, label.size() + 1));
  }
  if (row.fit) print_fit(*row.fit);
  std::fflush(stdout);
}

}  // namespace skewbench::bench_comm
