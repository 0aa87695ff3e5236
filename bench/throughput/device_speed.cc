// Times training on a GPU. Whole steps are timed by the host's clock, as a user experiences them,
// and their phases by CUDA events.
#include <fmt/format.h>

#include <array>
#include <deque>

#include "bench/harness/sample_stats.h"
#include "bench/throughput/clock.h"
#include "bench/throughput/device_peaks.h"
#include "bench/throughput/speed.h"
#include "bench/throughput/verdict.h"
#include "bench/train/models/network.h"
#include "bench/train/run/trainer.h"
#include "kernels/device/capabilities.h"

namespace skewbench::train {
namespace {

constexpr double kDeviceRepetitionSeconds = 0.1;
constexpr int kWarmUps = 3;  // the first step chooses versions, and the next two capture graphs

// Relative errors of a whole batch's gradient. Rounding flips some ReLUs, so the error is about the square root
// of the rounding error.
constexpr double kFloatTolerance = 0.02, kTf32Tolerance = 0.25;

enum DevicePhase { kDeviceForward, kDeviceBackward, kDeviceUpdate, kDeviceMix, kDevicePhases };
using Phases = std::array<double, kDevicePhases>;  // seconds per worker

/// d_psgd on a ring, with all workers on one GPU.
class DeviceRun {
 public:
  DeviceRun(const Settings& settings, const exchange::Communicator& communicator)
      : settings_(settings), data_(load_case(settings)),
        trainer_(settings, data_.dataset, data_.partition, communicator) {
    trainer_.begin_step(0);
  }

  const Architecture& architecture() { return dynamic_cast<Network&>(ctx_.task()).architecture(); }
  const device::Queue& queue() const { return *trainer_.queue(); }
  bool has_diverged() { return ctx_.diverged().has_value(); }

  /// Compares with the host's kernels, because versions depend on the batch size and the references are too
  /// slow for a whole batch.
  bool has_correct_gradient() {
    const auto host = make_task<float>(settings_, data_.dataset);
    const double tolerance = settings_.options.text("precision") == "tf32" ? kTf32Tolerance : kFloatTolerance;
    return check_gradient(ctx_.task(), *host, ctx_.x(0), [&] { return ctx_.draw(0); }, tolerance) == Verdict::passed;
  }

  /// Returns the seconds per step and worker, until the device is idle. A worker that is alone does not mix.
  double time_steps(int64_t steps, bool is_alone) {
    ctx_.memory().wait();
    const double start = now();
    for (int64_t step = 0; step < steps; ++step) {
      if (is_alone)
        ctx_.train_and_step(0, ctx_.optimizer(), ctx_.x(0), {momentum_(0)});
      else
        trainer_.step(0);
    }
    ctx_.memory().wait();
    return (now() - start) / static_cast<double>(steps * (is_alone ? 1 : ctx_.workers()));
  }

  /// Times one worker's phases on one stream, without a graph. A delay kernel holds the stream while the host enqueues
  /// them, so that launches do not count. Call it after a whole step.
  Phases time_phases() {
    const device::Stream stream = queue().stream();
    std::deque<device::Event> events(1);
    std::vector<DevicePhase> phases;  // [i] ends at events[i + 1]
    const auto end = [&](DevicePhase phase) {
      events.emplace_back().record(stream);
      phases.push_back(phase);
    };
    const std::size_t layers = architecture().nodes().size();
    std::size_t done = 0;
    const auto original = std::exchange(ctx_.task().between_layers, [&] {
      if (++done % layers == 0) end(done / layers % 2 == 1 ? kDeviceForward : kDeviceBackward);
    });
    trainer_.queue()->use_graphs(false);
    launch_hold(word_.data(), hold_, stream);
    events[0].record(stream);
    gradient();
    end(kDeviceBackward);
    update();
    end(kDeviceUpdate);
    gossip_.average([](int) {}, {{half_, ctx_.x}});
    end(kDeviceMix);
    const bool was_too_short = events[0].has_completed();
    events.back().wait();
    trainer_.queue()->use_graphs(settings_.cuda_graph);
    ctx_.task().between_layers = original;
    REQUIRE(done > 0 && done % (2 * layers) == 0, "a gradient reported {} layers, but the model has {}", done, layers);
    if (was_too_short && hold_ < kMaxHoldRounds) {
      hold_ *= 2;
      return time_phases();
    }
    Phases seconds{};
    for (std::size_t i = 0; i < phases.size(); ++i) seconds[phases[i]] += events[i + 1].seconds_since(events[i]);
    seconds[kDeviceMix] /= ctx_.workers();
    return seconds;
  }

 private:
  // Tens of milliseconds; no delay helps if the launches fill CUDA's queue.
  static constexpr int64_t kMaxHoldRounds = 1 << 23;

  void gradient() { ctx_.train(0, ctx_.x(0), ctx_.gradient()); }
  void update() { ctx_.optimizer_step(ctx_.optimizer(), ctx_.x(0), ctx_.gradient(), ctx_.x(0), {momentum_(0)}); }

  const Settings& settings_;
  const CaseData data_;
  Trainer<float> trainer_;
  Context<float>& ctx_ = trainer_.context();
  const Vectors<float> momentum_{ctx_.state(), "momentum"}, half_{ctx_.state(), "half_step"};
  GossipAverage<float> gossip_{ctx_};
  device::Array<uint32_t> word_{1};
  int64_t hold_ = 1 << 16;
};

double flops_peak(const Peaks& peaks, const std::string& precision) {
  return std::max(peaks.flops_per_second,
                  precision == "fp32" ? 0 : peaks.tensor_flops_per_second / (precision == "tf32" ? 1 : 3));
}

/// Without `peaks` the device is emulated: everything runs once, and no time is printed.
bool measure(const ModelConfig& c, const SpeedOptions& options, const Settings& settings, const Peaks* peaks,
             const exchange::Communicator& communicator) {
  DeviceRun run(settings, communicator);
  if (!run.has_correct_gradient()) {
    fmt::print("INCORRECT {}: its gradient differs from the host's\n", c.name());
    return false;
  }
  const double peak = peaks ? flops_peak(*peaks, options.precision) : 0;
  if (options.is_interactive) {
    serve_timing_requests(c, run.architecture(), peak,
                          [&](int64_t steps) { return run.time_steps(steps, /*is_alone=*/true); });
    return true;
  }
  const int64_t repetitions = peaks ? options.repetitions : 1;
  std::array<std::vector<double>, 2> steps;  // [is_alone][repetition]
  for (const bool is_alone : {true, false}) {
    run.time_steps(kWarmUps, is_alone);
    const double fitting =
        peaks ? kDeviceRepetitionSeconds / run.time_steps(1, is_alone) / (is_alone ? 1 : options.workers) : 0;
    for (int64_t i = 0; i < repetitions; ++i)
      steps[is_alone].push_back(run.time_steps(1 + static_cast<int64_t>(fitting), is_alone));
  }
  std::array<std::vector<double>, kDevicePhases> phases;
  for (int64_t i = 0; i < repetitions; ++i) {
    const Phases seconds = run.time_phases();
    for (std::size_t phase = 0; phase < kDevicePhases; ++phase) phases[phase].push_back(1e3 * seconds[phase]);
  }
  if (run.has_diverged()) {
    fmt::print("DIVERGED  {}: a loss is not finite\n", c.name());
    return false;
  }
  bool is_plausible = true;
  if (peaks) {
    for (const bool is_alone : {true, false}) {
      const bool is_valid =
          print_device_row(c.name(), run.architecture(), options.batch, is_alone ? 1 : options.workers,
                           median(steps[is_alone]), peak, peaks->bytes_per_second);
      if (is_valid) fmt::print("{}", format_interval(steps[is_alone]));
      is_plausible &= is_valid;
    }
    if (is_plausible)
      fmt::print("       device ms: forward {:.3f}, backward {:.3f}, update {:.3f}, mix {:.3f}\n",
                 median(phases[kDeviceForward]), median(phases[kDeviceBackward]), median(phases[kDeviceUpdate]),
                 median(phases[kDeviceMix]));
  } else {
    fmt::print("PASSED {}: not timed\n", c.name());
  }
  fmt::print("#      streams: {}; graph launches: {}\n", run.queue().streams(), run.queue().counts().graph_launches);
  for (const auto& fallback : run.queue().fallbacks()) fmt::print("#      not by cuDNN: {}\n", fallback.first);
  return is_plausible;
}

}  // namespace

bool print_device_row(const std::string& name, const Architecture& architecture, int64_t batch, int workers,
                      double seconds, double flops_peak, double bytes_peak) {
  const double samples = static_cast<double>(batch) / seconds, rate = samples * architecture.flops_per_sample();
  const int64_t passes = workers == 1 ? 8 : 10;  // over a flat vector: forward 1, backward 2, update 5, mix 2
  const auto bytes = static_cast<double>(
      4 * (2 * batch * architecture.activation_size() + passes * architecture.layout().parameters()));
  const double by_compute = rate / flops_peak, by_memory = bytes / seconds / bytes_peak;
  const std::string why =
      harness::why_timing_invalid(by_compute, samples * architecture.min_flops_per_sample() / flops_peak);
  if (!why.empty())
    fmt::print("INVALID {}, {} workers: {}\n", name, workers, why);
  else
    fmt::print("PASSED {:<29}{:>4}{:>9.3f}{:>11.0f}{:>9.0f}{:>7.1f} % {}\n", name, workers, 1e3 * seconds, samples,
               1e-9 * rate, 100 * std::max(by_compute, by_memory), by_compute > by_memory ? 'c' : 'm');
  return why.empty();
}

bool measure_device(const SpeedOptions& options, const exchange::Communicator& communicator) {
  REQUIRE(options.kernels != "ref", "--kernels ref computes on the host; time hand or vendor");
  std::vector<std::pair<ModelConfig, Settings>> cases;
  for (const std::string& model :
       options.model.empty() ? std::vector<std::string>{"resnet20", "lenet", "resnet18"} : std::vector{options.model}) {
    const ModelConfig c = model_configs(model).front();
    Settings settings =
        benchmark_settings(c, options.workers, options.batch,
                           {{"device", "cuda"}, {"kernels", options.kernels}, {"precision", options.precision}},
                           /*samples=*/8 * options.workers * options.batch);
    settings.cuda_graph = options.cuda_graph == "on";
    settings.cuda_streams = options.cuda_streams;
    cases.emplace_back(c, std::move(settings));
  }
  device::select(0);
  const std::string no_tf32 = options.precision.ends_with("tf32") ? device::why_no_tf32() : "";
  REQUIRE(no_tf32.empty(), "--precision {}: {}", options.precision, no_tf32);
  const device::Properties gpu = device::properties();
  REQUIRE(!gpu.is_on_cpu || !options.is_interactive, "the CUDA device is emulated, so its times cannot be compared");
  const Peaks measured = gpu.is_on_cpu ? Peaks() : device_peaks();
  const Peaks* const peaks = gpu.is_on_cpu ? nullptr : &measured;
  fmt::print("# {}\n# d_psgd on a ring, batch {}, kernels {}, {}, graph {}\n", gpu.name, options.batch, options.kernels,
             options.precision, options.cuda_graph);
  if (peaks)
    fmt::print(
        "# Measured peaks: {:.0f} GFLOP/s, {:.0f} GB/s; medians of {}, per worker and "
        "step\n{:<33}{:>7}{:>9}{:>11}{:>9}{:>11}\n",
        1e-9 * flops_peak(*peaks, options.precision), 1e-9 * peaks->bytes_per_second, options.repetitions,
        "# status  model", "workers", "ms", "samples/s", "GFLOP/s", "roofline");
  else
    fmt::print("# The device is emulated: steps are checked, but not timed.\n");
  bool is_correct = true;
  for (const auto& [c, settings] : cases) {
    is_correct &= measure(c, options, settings, peaks, communicator);
    std::fflush(stdout);
  }
  return is_correct;
}

}  // namespace skewbench::train
