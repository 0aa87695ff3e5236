#include "bench/comm/row.h"

#include <fmt/format.h>

#include <cmath>

namespace skewbench::bench_comm {
namespace {

constexpr std::size_t kIndent = 28;  // of the table

}  // namespace

harness::Columns Row::columns() const {
  const auto timed = [&](double value) { return verdict == "PASSED" ? value : kNone; };
  const harness::Spread& t = seconds;
  return {{"case", config.name()},
          {"verdict", verdict},
          {"reason", reason},
          {"topology", config.topology},
          {"workers", int64_t{config.workers}},
          {"ranks", int64_t{config.ranks}},
          {"bytes", config.bytes},
          {"transport", config.transport},
          {"operation", config.operation},
          {"memory", config.memory},
          {"samples", t.samples},
          {"t_min_s", timed(t.minimum)},
          {"t_p50_s", timed(t.p50)},
          {"t_p99_s", timed(t.p99)},
          {"t_low_s", timed(t.low)},
          {"t_high_s", timed(t.high)},
          {"bandwidth", timed(bandwidth)},
          {"limit_share", timed(limit_share)},
          {"encode_s", timed(encode)},
          {"exchange_s", timed(exchange)},
          {"decode_s", timed(decode)},
          {"mix_s", timed(mix)},
          {"payload_bytes", payload_bytes},
          {"wire_bytes", wire_bytes},
          {"oversubscribed", int64_t{is_oversubscribed}}};
}

void Table::print(const Row& row) {
  using harness::text_of_seconds;
  if (row.config.heading() != heading_) {
    heading_ = row.config.heading();
    fmt::print("\n# {}{}\n", heading_, row.is_oversubscribed ? "   MORE RANKS THAN CORES: unreliable" : "");
    fmt::print("#{:27}{:>7}{:>7}{:>7}{:>6}{:>6}  enc exch dec mix\n", "", "min", "p50", "p99", "GB/s", "limit");
  }
  const std::string what = row.config.label(), next_line = "\n" + std::string(kIndent, ' ');
  if (row.verdict != "PASSED") {
    fmt::print("{} {}\n{}", row.verdict, what, two_columns("", row.reason, kIndent));
  } else {
    const double whole = (row.encode + row.exchange + row.decode + row.mix) / 100;
    fmt::print("{} {:<20}{}{:>7}{:>7}{:>7}{:>6}{:>6}", row.verdict, what, what.size() > 20 ? next_line : " ",
               text_of_seconds(row.seconds.minimum), text_of_seconds(row.seconds.p50), text_of_seconds(row.seconds.p99),
               harness::three_digits(1e-9 * row.bandwidth),
               std::isnan(row.limit_share) ? "" : fmt::format("{:.0f}%", 100 * row.limit_share));
    if (whole > 0)
      fmt::print("{:>5.0f}{:>5.0f}{:>4.0f}{:>4.0f}", row.encode / whole, row.exchange / whole, row.decode / whole, row.mix / whole);
    fmt::print("\n");
  }
  std::fflush(stdout);
}

}  // namespace skewbench::bench_comm
