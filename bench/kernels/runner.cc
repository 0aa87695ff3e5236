#include "bench/kernels/runner.h"

#include <benchmark/benchmark.h>
#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/error.h"
#include "bench/kernels/pytorch.h"
#include "bench/kernels/timer.h"
#include "bench/throughput/clock.h"

namespace skewbench::bench_kernels {
namespace {

constexpr double kMaxVariation = 0.5;  // standard deviation / mean of a row that is not NOISY

Row describe(const Benchmark& bench, const Variant& variant, bool is_cold) {
  Row row;
  row.operation = bench.operation;
  row.shape = bench.shape;
  row.dimensions = bench.dimensions;
  row.n = bench.n;
  row.place = variant.on_device ? "device" : "host";
  row.back_end = variant.back_end;
  row.version = variant.version;
  row.variant_name = variant.variant_name;
  row.is_cold = is_cold;
  row.flops = bench.flops;
  row.skippable_flops = variant.on_device ? bench.skippable_flops : bench.skippable_host_flops;
  if (variant.may_transform) row.skippable_flops = bench.flops;
  row.min_bytes_read = bench.bytes_read;
  row.min_bytes_written = bench.bytes_written;
  row.name = bench.name() + "/" + variant.name() + (is_cold ? "/cold" : "/hot");
  return row;
}

/// Generates the benchmark's data and frees those of the previous benchmark.
void prepare(const std::shared_ptr<Benchmark>& bench) {
  static std::shared_ptr<Benchmark> current;
  if (current == bench) return;
  // Swap, because "= {}" keeps the memory.
  if (current)
    for (Array& array : current->arrays) {
      std::vector<std::byte>().swap(array.before);
      std::vector<std::byte>().swap(array.want);
    }
  current = bench;
  bench->fill(*bench);
}

double emulation_cost(const Benchmark& bench) {
  return bench.flops / 2 + static_cast<double>(bench.bytes_read + bench.bytes_written) / 4;
}

Peaks larger(const Peaks& a, const Peaks& b) {
  return {std::max(a.bytes_per_second, b.bytes_per_second), std::max(a.flops_per_second, b.flops_per_second),
          std::max(a.tensor_flops_per_second, b.tensor_flops_per_second), a.measure};
}

bool uses_tensor_cores(const Variant& variant) { return variant.on_device && variant.variant_name.contains("tf32"); }

}  // namespace

/// The state of one row while it runs.
struct Runner::Entry {
  std::shared_ptr<Benchmark> bench;
  const Variant& variant;
  Row row;
  bool is_counted;  // an emulated kernel
  double limit;
  // Kept between the calls that Google Benchmark makes to find its number of iterations.
  std::unique_ptr<Timer> timer{};

  void stop(benchmark::State& state, const char* verdict, const std::string& reason) {
    row.verdict = verdict;
    row.reason = reason;
    state.SkipWithError(reason.c_str());
  }

  void call(benchmark::State& state) {
    const double work = emulation_cost(*bench);
    if (!variant.why_not.empty()) return stop(state, "SKIPPED", variant.why_not);
    if (is_counted && work > limit)
      return stop(state, "SKIPPED",
                  fmt::format("{:.1e} multiply-adds and words are too many for an emulated kernel (--limit {:.0e})",
                              work, limit));
    try {
      measure(state);
    } catch (const Unavailable& error) {
      stop(state, "SKIPPED", error.what());
    } catch (const std::exception& error) {
      stop(state, "FAILED", error.what());
    }
  }

  void measure(benchmark::State& state) {
    prepare(bench);
    if (!timer) {
      if (variant.pytorch_call.empty())
        timer = std::make_unique<NativeTimer>(*bench, variant, row.is_cold);
      else
        timer = pytorch::make_timer(*bench, variant, row.is_cold);
      if (const std::string wrong = timer->check(); !wrong.empty()) return stop(state, "INCORRECT", wrong);
    }
    constexpr std::size_t kMinSamples = 5;  // Google Benchmark would stop after one slow call, too few for a median
    std::vector<double> samples;
    for (auto _ : state) {
      const double start = train::now();
      if (is_counted)
        row.launches = timer->count();
      else
        samples.push_back(timer->sample());
      state.SetIterationTime(train::now() - start);  // --min-time counts all calls of a sample, and their launches
    }
    while (!is_counted && samples.size() < kMinSamples) samples.push_back(timer->sample());
    if (const std::string wrong = timer->check(); !wrong.empty())
      return stop(state, "INCORRECT", "after timing: " + wrong);
    row.verdict = "PASSED";
    row.is_timed = !is_counted;
    if (row.is_timed) row.seconds = harness::summarise(samples);
  }
};

Runner::Runner(RunOptions options, Peaks host, Peaks device, std::function<void(const Row&)> on_row)
    : options_(std::move(options)), host_(host), device_(device), on_row_(std::move(on_row)), only_(options_.only) {
  is_emulated_ = options_.on_device && device::why_unusable().empty() && device::properties().is_on_cpu;
}

Runner::~Runner() = default;

void Runner::add(Benchmark given) {
  const auto bench = std::make_shared<Benchmark>(std::move(given));
  for (const Variant& variant : bench->variants) {
    const bool is_selected = variant.on_device ? options_.on_device : options_.on_host;
    if (!is_selected) continue;
    const bool is_counted = variant.on_device && is_emulated_;
    for (const bool is_cold : {true, false}) {
      // Counts do not depend on the cache.
      if (!(is_cold ? options_.cold : options_.hot) || (is_counted && is_cold)) continue;
      Row row = describe(*bench, variant, is_cold);
      if (std::regex_search(row.name, only_))
        entries_.push_back(std::make_unique<Entry>(Entry{bench, variant, std::move(row), is_counted, options_.limit}));
    }
  }
}

std::vector<std::string> Runner::names() const {
  std::vector<std::string> names;
  for (const auto& entry : entries_) names.push_back(entry->row.name);
  return names;
}

/// Compares one of our rows with the fastest baseline of its place and cache state whose arithmetic is no coarser.
/// Only an operation for which no library is tried refers to its first version.
void Runner::set_ratio(std::size_t position) {
  Entry& own = *entries_[position];
  const std::vector<Variant>& variants = own.bench->variants;
  const Variant& first = *std::ranges::find(variants, own.variant.on_device, &Variant::on_device);
  for (; position > 0 && entries_[position - 1]->bench == own.bench; --position) {
    const Entry& other = *entries_[position - 1];
    if (!other.variant.is_baseline() && &other.variant != &first) continue;
    if (!other.row.is_timed || other.row.verdict == "INVALID") continue;
    if (other.row.place != own.row.place || other.row.is_cold != own.row.is_cold) continue;
    if (other.variant.is_plain_tf32() && !own.variant.is_plain_tf32()) continue;
    const double ratio = other.row.seconds.p50 / own.row.seconds.p50;
    if (own.row.ratio > 0 && own.row.ratio <= ratio) continue;
    own.row.ratio = ratio;
    own.row.ratio_to = other.variant.label();
  }
}

void Runner::finish(std::size_t position) {
  Entry& entry = *entries_[position];
  entry.timer.reset();
  Row& row = entry.row;
  if (row.is_timed) {
    Peaks& peaks = row.place == "host" ? host_ : device_;
    const auto derive = [&] { return derive_rates(row, peaks, uses_tensor_cores(entry.variant)); };
    std::string why = derive();
    if (!why.empty() && peaks.measure) {  // clock rates and the available bandwidth vary over time
      peaks = larger(peaks, peaks.measure());
      why = derive();
    }
    if (!why.empty()) {
      row.verdict = "INVALID";
      row.reason = why;
    }
    if (!entry.variant.is_baseline()) set_ratio(position);
  }
  if (row.verdict != "PASSED" && row.verdict != "SKIPPED") all_passed_ = false;
  if (row.verdict == "PASSED" && row.seconds.cv > kMaxVariation) {
    row.verdict = "NOISY";
    row.reason = fmt::format("the result is correct, but the times vary by {:.0f} %", 100 * row.seconds.cv);
  }
  table_.print(row, entry.bench->name());
  on_row_(row);
}

bool Runner::run() {
  /// Suppresses Google Benchmark's output and prints each row when it finishes.
  class Reporter : public benchmark::BenchmarkReporter {
   public:
    explicit Reporter(std::function<void(const std::string&)> done) : done_(std::move(done)) {}
    bool ReportContext(const Context&) override { return true; }
    void ReportRuns(const std::vector<Run>& runs) override { done_(runs.front().run_name.function_name); }

   private:
    std::function<void(const std::string&)> done_;
  };
  std::map<std::string, std::size_t> positions;
  for (const auto& entry : entries_) {
    positions[entry->row.name] = static_cast<std::size_t>(&entry - entries_.data());
    auto* const registered =
        benchmark::RegisterBenchmark(entry->row.name.c_str(), [&](benchmark::State& state) { entry->call(state); });
    registered->UseManualTime()->Unit(benchmark::kMicrosecond);
    if (entry->is_counted)
      registered->Iterations(1);
    else
      registered->MinTime(options_.min_time_s);
  }
  Reporter reporter([&](const std::string& name) { finish(positions.at(name)); });
  benchmark::RunSpecifiedBenchmarks(&reporter);
  benchmark::ClearRegisteredBenchmarks();  // they refer to the entries
  return all_passed_;
}

}  // namespace skewbench::bench_kernels
