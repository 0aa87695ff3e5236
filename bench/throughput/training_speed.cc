#include "bench/throughput/speed.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <vector>

#include "bench/harness/sample_stats.h"
#include "bench/throughput/clock.h"
#include "bench/throughput/verdict.h"
#include "bench/train/models/network.h"
#include "bench/train/parsing/normal_form.h"
#include "bench/train/parsing/parse_settings.h"
#include "bench/train/run/trainer.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {
namespace {

constexpr double kMaxTimeRatio = 1.05;  // time per sample with several workers per rank, relative to one
constexpr double kMaxOverhead = 0.10;   // an algorithm's overhead, as a fraction of a step
constexpr double kRepetitionSeconds = 0.2;

// Minimum fractions of the peak.
const std::map<std::string, double> kMinPeakFractions = {{"resnet20", 0.60}, {"lenet", 0.55}};

// The phases of a worker's step. kRest is the data feed and all unattributed time.
enum Phase { kForward, kBackward, kUpdate, kExchange, kWait, kMix, kRest, kPhases };

struct Measured {
  double step = 0;  // core-seconds per worker and step
  std::array<double, kPhases> phases{};
};

void sum_over_ranks(const exchange::Communicator& communicator, double* values, int count) {
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, values, count, MPI_DOUBLE, MPI_SUM, communicator.handle()));
}

bool on_all_ranks(const exchange::Communicator& communicator, bool is_true) {
  int all = is_true ? 1 : 0;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, &all, 1, MPI_INT, MPI_MIN, communicator.handle()));
  return all != 0;
}

double mean_over_ranks(const exchange::Communicator& communicator, double value) {
  sum_over_ranks(communicator, &value, 1);
  return value / communicator.size();
}

// Returns the cumulative timers in the order of Phase. kRest is computed later.
std::array<double, kPhases> clocks(Trainer<float>& workers, const Network& network) {
  const exchange::PhaseSeconds& seconds = workers.context().meter().seconds;
  const double forward = network.forward_seconds(), backward = network.backward_seconds();
  return {forward, backward, seconds.compute - forward - backward, seconds.exchange, seconds.wait, seconds.mix, 0};
}

/// Times from a barrier until the last rank finishes.
Measured measure(Trainer<float>& workers, const Network& network, int64_t steps,
                 const exchange::Communicator& communicator) {
  Measured measured;
  MPI_CALL(MPI_Barrier(communicator.handle()));
  const auto before = clocks(workers, network);
  const double start = now();
  for (int64_t step = 0; step < steps; ++step) workers.step(0);
  const double own_end = now();
  const auto after = clocks(workers, network);
  MPI_CALL(MPI_Barrier(communicator.handle()));
  const double end = now(), count = static_cast<double>(steps * workers.context().workers());
  measured.step = mean_over_ranks(communicator, end - start) * communicator.size() / count;
  double attributed = 0;
  for (std::size_t phase = 0; phase < kRest; ++phase) {
    measured.phases[phase] = after[phase] - before[phase];
    attributed += measured.phases[phase];
  }
  measured.phases[kRest] = own_end - start - attributed;
  measured.phases[kWait] += end - own_end;
  sum_over_ranks(communicator, measured.phases.data(), kPhases);
  for (double& seconds : measured.phases) seconds /= count;
  return measured;
}

struct Row {
  const ModelConfig& config;
  const SpeedOptions& options;
  const Architecture& architecture;
  double peak, cpu_utilisation;

  /// Returns whether the speed is plausible.
  bool print(int workers, const std::vector<Measured>& all) const {
    const auto milliseconds = [&](auto get_seconds) {
      std::vector<double> values;
      for (const Measured& measured : all) values.push_back(1e3 * get_seconds(measured));
      return median(values);
    };
    const double step = milliseconds([](const Measured& measured) { return measured.step; });
    const double samples = 1e3 * static_cast<double>(options.batch) / step;  // per second
    const double rate = samples * architecture.flops_per_sample(), fraction = rate / peak;
    if (const std::string why =
            harness::why_timing_invalid(fraction, samples * architecture.min_host_flops_per_sample() / peak);
        !why.empty()) {
      fmt::print("INVALID {}, {} workers: {}\n", config.name(), workers, why);
      return false;
    }
    const auto required = kMinPeakFractions.find(config.model);
    fmt::print("{:<7}{:<28}{:>3}{:>8.0f}{:>8.1f}{:>7.1f}  {}\n", "PASSED", config.name(), workers, samples, 1e-9 * rate,
               100 * fraction,
               required == kMinPeakFractions.end()
                   ? ""
                   : status(fmt::format(">= {:.0f} %", 100 * required->second), fraction >= required->second));
    fmt::print("{:<16}{:>8.2f}", "", step);
    for (std::size_t phase = 0; phase < kPhases; ++phase)
      fmt::print("{:>8.2f}", milliseconds([phase](const Measured& measured) { return measured.phases[phase]; }));
    std::vector<double> seconds(all.size());
    std::transform(all.begin(), all.end(), seconds.begin(), [](const Measured& measured) { return measured.step; });
    fmt::print("\n{}", format_interval(seconds));
    return true;
  }

  void print_ratio(int few, int many, double ratio) const {
    fmt::print("{:<10}{:<53}{}\n", "",
               fmt::format("time per sample, {} workers / {} workers = {:.3f}", many, few, ratio),
               status(fmt::format("<= {:.2f}", kMaxTimeRatio), ratio <= kMaxTimeRatio));
  }

  std::string status(const std::string& what, bool is_reached) const {
    if (options.is_oversubscribed) return "OVERSUBSCRIBED";
    return cpu_utilisation < kMinCpuUtilisation ? "NOISY" : requirement(what, is_reached);
  }
};

bool measure_case(const ModelConfig& c, const SpeedOptions& options, double peak,
                  const exchange::Communicator& communicator) {
  const int few = communicator.size(), many = few * options.workers_per_rank;
  const Settings settings_few = benchmark_settings(c, few, options.batch),
                 settings_many = benchmark_settings(c, many, options.batch);
  const CaseData data = load_case(settings_few);
  const partitions::Partition partition_many =
      partitions::make_partition(settings_many.options.text("skew"), data.dataset.train.labels, data.dataset.classes,
                                 many, settings_many.hyper.seed);
  // Both runs share one task, because buffer addresses affect the time more than the effect being measured.
  const std::shared_ptr<Task<float>> task = make_task<float>(settings_few, data.dataset);
  const Network& network = dynamic_cast<const Network&>(*task);
  Trainer<float> workers_few(settings_few, data.dataset, data.partition, communicator, task);
  Trainer<float> workers_many(settings_many, data.dataset, partition_many, communicator, task);

  const bool is_correct =
      on_all_ranks(communicator, check_gradient(workers_few.context(), settings_few) == Verdict::passed);
  std::vector<Measured> times_few, times_many;
  std::vector<double> ratios;
  const CpuUtilisation core;
  if (is_correct) {
    measure(workers_few, network, 1, communicator);  // makes the plans
    measure(workers_many, network, 1, communicator);
    const double warm = measure(workers_many, network, 1, communicator).step * options.workers_per_rank;
    const int64_t steps = 1 + static_cast<int64_t>(mean_over_ranks(communicator, kRepetitionSeconds / warm));
    for (int64_t repetition = 0; repetition < options.repetitions; ++repetition) {
      // Both runs process the same number of samples, and they alternate in going first.
      const auto measure_few = [&] {
        times_few.push_back(measure(workers_few, network, steps * options.workers_per_rank, communicator));
      };
      if (repetition % 2 == 0) measure_few();
      times_many.push_back(measure(workers_many, network, steps, communicator));
      if (repetition % 2 == 1) measure_few();
      ratios.push_back(times_many.back().step / times_few.back().step);
    }
  }
  const double cpu_utilisation = mean_over_ranks(communicator, core.value());
  const bool all_finite =
      on_all_ranks(communicator, is_finite(workers_few.context()) && is_finite(workers_many.context()));
  bool is_plausible = true;
  if (communicator.rank() == 0) {
    const Row row{c, options, network.architecture(), peak, cpu_utilisation};
    if (!is_correct)
      fmt::print("INCORRECT {}: its gradient differs from the reference\n", c.name());
    else if (!all_finite)
      fmt::print("DIVERGED  {}: a loss or a parameter is not finite\n", c.name());
    else {
      is_plausible = row.print(few, times_few);
      is_plausible &= row.print(many, times_many);
      row.print_ratio(few, many, median(ratios));
      fmt::print("{}", format_cpu_utilisation(cpu_utilisation));
    }
    std::fflush(stdout);
  }
  return on_all_ranks(communicator, is_correct && all_finite && is_plausible);
}

/// Times each algorithm's overhead in a LeNet step, beyond forward, backward and exchange, with default parameters.
bool measure_algorithms(const SpeedOptions& options, const exchange::Communicator& communicator) {
  if (communicator.rank() == 0)
    fmt::print("# Algorithm overhead in a step of lenet/group 28x28x1, {} workers per rank\n",
               options.workers_per_rank / 2);
  bool all_correct = true;
  for (const AlgorithmEntry& entry : algorithm_table()) {
    Settings settings =
        benchmark_settings(model_configs("lenet").front(), communicator.size() * options.workers_per_rank / 2,
                           options.batch, {{"algorithm", entry.name}, {"topology", entry.default_topology}});
    const CaseData data = load_case(settings);
    const std::shared_ptr<Task<float>> task = make_task<float>(settings, data.dataset);
    const Network& network = dynamic_cast<const Network&>(*task);
    Trainer<float> workers(settings, data.dataset, data.partition, communicator, task);
    measure(workers, network, 2, communicator);  // makes the plans
    std::vector<double> overhead, steps;
    for (int64_t repetition = 0; repetition < options.repetitions; ++repetition) {
      const Measured measured = measure(workers, network, 2, communicator);
      steps.push_back(1e3 * measured.step);
      overhead.push_back(1e3 * (measured.phases[kUpdate] + measured.phases[kMix] + measured.phases[kRest]));
    }
    workers.context().complete_models();
    const bool is_correct = on_all_ranks(communicator, is_finite(workers.context()));
    all_correct &= is_correct;
    if (communicator.rank() != 0) continue;
    const double fraction = median(overhead) / median(steps);
    if (!is_correct)
      fmt::print("DIVERGED  {}: a loss or a parameter is not finite\n", entry.name);
    else
      fmt::print("PASSED    {:<24}{:>7.2f} of {:>6.2f} ms{:>7.1f} %  {}\n", entry.name, median(overhead), median(steps),
                 100 * fraction,
                 options.is_oversubscribed
                     ? "OVERSUBSCRIBED"
                     : requirement(fmt::format("< {:.0f} %", 100 * kMaxOverhead), fraction < kMaxOverhead));
    std::fflush(stdout);
  }
  return all_correct;
}

}  // namespace

Settings benchmark_settings(const ModelConfig& c, int workers, int64_t batch,
                            const std::map<std::string, std::string>& others, int64_t samples) {
  Options options;
  for (const auto& [name, value] : others) set_option(options, name, value);
  set_option(options, "model", c.model);
  set_option(options, "norm", c.norm);
  set_option(options, "dataset", fmt::format("synthetic:{}x{}x{},10,{},10", c.input.h, c.input.w, c.input.c, samples));
  set_option(options, "workers", std::to_string(workers));
  set_option(options, "batch", std::to_string(batch));
  set_option(options, "lr", "0.001");
  return check_options(options);
}

bool measure_training(const SpeedOptions& options, double peak, const exchange::Communicator& communicator) {
  peak = mean_over_ranks(communicator, peak);
  if (communicator.rank() == 0) {
    fmt::print("# Whole training steps: d_psgd on a ring, batch {} per worker, {} ranks\n", options.batch,
               communicator.size());
    fmt::print("# FMA peak of a core, all ranks at once: {:.1f} GFLOP/s; medians of {}, interleaved\n", 1e-9 * peak,
               options.repetitions);
    fmt::print("{:<37}{:>9}{:>8}{:>7}  required\n", "# status  model           workers", "samples/s", "GFLOP/s",
               "% peak");
    fmt::print("#  ms per step       all forward  backw.  update   exch.    wait     mix    rest\n");
  }
  if (!options.model.empty()) return measure_case(model_configs(options.model).front(), options, peak, communicator);
  bool is_correct = true;
  for (const auto& [model, fraction] : kMinPeakFractions)
    is_correct &= measure_case(model_configs(model).front(), options, peak, communicator);
  return measure_algorithms(options, communicator) && is_correct;
}

}  // namespace skewbench::train
