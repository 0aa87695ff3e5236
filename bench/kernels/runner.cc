#include "bench/kernels/runner.h"

#include <benchmark/benchmark.h>
#include <fmt/format.h>

#include <algorithm>

#include "bench/kernels/timer.h"
#include "bench/step/clock.h"
#include "kernels/base/error.h"

namespace skewbench::bench_kernels {
namespace {

constexpr double kMaxVariation = 0.5;  // standard deviation / mean of a row that is not NOISY

Row describe(const Contest& contest, const Contestant& contestant, bool is_cold) {
  Row row;
  row.operation = contest.operation;
  row.shape = contest.shape;
  row.dimensions = contest.dimensions;
  row.n = contest.n;
  row.place = contestant.on_device ? "device" : "host";
  row.back_end = contestant.back_end;
  row.version = contestant.version;
  row.idea = contestant.idea;
  row.is_cold = is_cold;
  row.flops = contest.flops;
  row.skippable_flops = contestant.on_device ? contest.skippable_flops : contest.skippable_host_flops;
  if (contestant.may_transform) row.skippable_flops = contest.flops;
  row.min_bytes_read = contest.bytes_read;
  row.min_bytes_written = contest.bytes_written;
  row.name = contest.name() + "/" + contestant.name() + (is_cold ? "/cold" : "/hot");
  return row;
}

/// Generates the contest's data and frees those of the previous contest.
void prepare(const std::shared_ptr<Contest>& contest) {
  static std::shared_ptr<Contest> current;
  if (current == contest) return;
  // Swap, because "= {}" keeps the memory.
  if (current)
    for (Array& array : current->arrays) {
      std::vector<std::byte>().swap(array.before);
      std::vector<std::byte>().swap(array.want);
    }
  current = contest;
  contest->fill(*contest);
}

double work_of(const Contest& contest) {
  return contest.flops / 2 + static_cast<double>(contest.bytes_read + contest.bytes_written) / 4;
}

Peaks larger(const Peaks& a, const Peaks& b) {
  return {std::max(a.bytes_per_second, b.bytes_per_second), std::max(a.flops_per_second, b.flops_per_second),
          std::max(a.tensor_flops_per_second, b.tensor_flops_per_second), a.measure};
}

bool uses_tensor_cores(const Contestant& contestant) {
  return contestant.on_device && contestant.idea.find("tf32") != std::string::npos;
}

}  // namespace

/// The state of one row while it runs.
struct Runner::Entry {
  std::shared_ptr<Contest> contest;
  const Contestant& contestant;
  Row row;
  bool is_counted;  // a translated kernel
  double limit;
  // Kept between the calls that Google Benchmark makes to find its number of iterations.
  std::unique_ptr<Timer> timer{};

  void stop(benchmark::State& state, const char* verdict, const std::string& reason) {
    row.verdict = verdict;
    row.reason = reason;
    state.SkipWithError(reason.c_str());
  }

  void call(benchmark::State& state) {
    const double work = work_of(*contest);
    if (!contestant.why_not.empty()) return stop(state, "SKIPPED", contestant.why_not);
    if (is_counted && work > limit)
      return stop(state, "SKIPPED",
                  fmt::format("{:.1e} multiply-adds and words are too many for a translated kernel (--limit {:.0e})",
                              work, limit));
    try {
      measure(state);
    } catch (const std::exception& error) {
      stop(state, "FAILED", error.what());
    }
  }

  void measure(benchmark::State& state) {
    prepare(contest);
    if (!timer) {
      timer = std::make_unique<Timer>(*contest, contestant, row.is_cold);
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

Runner::Runner(RunOptions options, Peaks host, Peaks device, std::function<void(const Row&)> keep)
    : options_(std::move(options)), host_(host), device_(device), keep_(std::move(keep)), only_(options_.only) {
  is_translated_ = options_.on_device && device::why_unusable().empty() && device::properties().is_on_cpu;
}

Runner::~Runner() = default;

void Runner::add(Contest given) {
  const auto contest = std::make_shared<Contest>(std::move(given));
  for (const Contestant& contestant : contest->contestants) {
    if (!(!contestant.on_device ? options_.on_host : options_.on_device)) continue;
    const bool is_counted = contestant.on_device && is_translated_;
    for (const bool is_cold : {true, false}) {
      // Counts do not depend on the cache.
      if (!(is_cold ? options_.cold : options_.hot) || (is_counted && is_cold)) continue;
      Row row = describe(*contest, contestant, is_cold);
      if (std::regex_search(row.name, only_))
        entries_.push_back(
            std::make_unique<Entry>(Entry{contest, contestant, std::move(row), is_counted, options_.limit}));
    }
  }
}

std::vector<std::string> Runner::names() const {
  std::vector<std::string> names;
  for (const auto& entry : entries_) names.push_back(entry->row.name);
  return names;
}

void Runner::finish(Entry& entry) {
  entry.timer.reset();
  Row& row = entry.row;
  if (row.is_timed) {
    Peaks& peaks = row.place == "host" ? host_ : device_;
    const auto derive = [&] { return derive_rates(row, peaks, uses_tensor_cores(entry.contestant)); };
    std::string why = derive();
    if (!why.empty() && peaks.measure) {  // clock rates and the available bandwidth vary over time
      peaks = larger(peaks, peaks.measure());
      why = derive();
    }
    if (!why.empty()) {
      row.verdict = "MISTRUSTED";
      row.reason = why;
    }
    const auto [first, is_first] =
        firsts_.try_emplace(entry.contest->name() + row.place + (row.is_cold ? "cold" : "hot"), row);
    if (!is_first) {
      row.ratio = first->second.seconds.p50 / row.seconds.p50;
      row.ratio_to = first->second.back_end;
    }
  }
  if (row.verdict != "PASSED" && row.verdict != "SKIPPED") is_right_ = false;
  if (row.verdict == "PASSED" && row.seconds.cv > kMaxVariation) {
    row.verdict = "NOISY";
    row.reason = fmt::format("the result is right, but the times vary by {:.0f} %", 100 * row.seconds.cv);
  }
  table_.print(row, entry.contest->name());
  keep_(row);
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
  std::map<std::string, Entry*> by_name;
  for (const auto& entry : entries_) {
    by_name[entry->row.name] = entry.get();
    auto* const registered =
        benchmark::RegisterBenchmark(entry->row.name.c_str(), [&](benchmark::State& state) { entry->call(state); });
    registered->UseManualTime()->Unit(benchmark::kMicrosecond);
    if (entry->is_counted)
      registered->Iterations(1);
    else
      registered->MinTime(options_.min_time_s);
  }
  Reporter reporter([&](const std::string& name) { finish(*by_name.at(name)); });
  benchmark::RunSpecifiedBenchmarks(&reporter);
  benchmark::ClearRegisteredBenchmarks();  // they refer to the entries
  return is_right_;
}

}  // namespace skewbench::bench_kernels
