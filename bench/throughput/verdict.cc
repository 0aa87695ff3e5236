#include "bench/throughput/verdict.h"

#include <fmt/format.h>

#include <cmath>

#include "bench/harness/sample_stats.h"
#include "bench/throughput/clock.h"
#include "bench/train/tasks/make_task.h"
#include "kernels/base/aligned.h"

namespace skewbench::train {

namespace {

constexpr float kRounding = 0x1p-18f;  // the relative error that a long sum in another order may have

double distance(const AlignedVector<float>& a, const AlignedVector<float>& b) {
  double squares = 0;
  for (std::size_t i = 0; i < a.size(); ++i) squares += std::pow(static_cast<double>(a[i]) - b[i], 2);
  return std::sqrt(squares);
}

/// Returns how far the reference's `gradient` moves if the parameters are rounded differently.
double sensitivity(Task<float>& reference, AlignedVector<float> x, const Batch& batch,
                   const AlignedVector<float>& gradient) {
  for (std::size_t i = 0; i < x.size(); ++i) x[i] *= i % 2 == 0 ? 1 + kRounding : 1 - kRounding;
  AlignedVector<float> nearby(x.size());
  reference.loss_and_gradient(x.data(), batch, nearby.data());
  return distance(nearby, gradient);
}

bool gradients_match(Task<float>& task, Task<float>& reference, const float* parameters, const Batch& batch,
                     double tolerance) {
  AlignedVector<float> got(static_cast<std::size_t>(task.layout().size())), want(got.size()), x(got.size());
  const Memory memory = task.memory().on_device() ? task.memory() : Memory();
  Buffer<float> gradient(memory, std::ssize(got));
  const int64_t bytes = std::ssize(got) * int64_t{sizeof(float)};
  // Only later calls use the graph that is timed.
  if (memory.on_device()) task.loss_and_gradient(parameters, batch, gradient.data());
  memory.zero(gradient.data(), bytes);
  const double loss = task.loss_and_gradient(parameters, batch, gradient.data());
  memory.download(got.data(), gradient.data(), bytes);
  memory.download(x.data(), parameters, bytes);
  const double wanted_loss = reference.loss_and_gradient(x.data(), batch, want.data());
  const double error = distance(got, want), length = distance(want, AlignedVector<float>(want.size()));
  // Infinity would pass any relative tolerance.
  const bool is_finite = std::isfinite(wanted_loss) && std::isfinite(length);
  return is_finite && length > 0 && std::fabs(loss - wanted_loss) <= tolerance / 10 * std::fabs(wanted_loss) &&
         (error <= tolerance * length || error <= 2 * sensitivity(reference, x, batch, want));
}

}  // namespace

Verdict check_gradient(Task<float>& task, Task<float>& reference, const float* parameters,
                       const std::function<Batch()>& draw, double tolerance) {
  for (int batch = 0; batch < 3; ++batch)
    if (gradients_match(task, reference, parameters, draw(), tolerance)) return Verdict::passed;
  return Verdict::incorrect;
}

Verdict check_gradient(Context<float>& ctx, Settings settings) {
  constexpr int64_t kSamples = 9;  // one more than LeNet's micro-batch; a whole batch would take the reference seconds
  settings.hyper.reference_kernels = true;
  const auto reference = make_task<float>(settings, ctx.feed().dataset());
  return check_gradient(ctx.task(), *reference, ctx.x(ctx.first()), [&] { return ctx.draw(ctx.first(), kSamples); });
}

bool is_finite(Context<float>& ctx) {
  bool finite = !ctx.diverged();
  ctx.for_each_worker([&](int i) {
    finite &= std::all_of(ctx.x(i), ctx.x(i) + ctx.layout().size(), [](float value) { return std::isfinite(value); });
  });
  return finite;
}

std::string requirement(const std::string& what, bool is_reached) {
  return fmt::format("{}: {}", what, is_reached ? "reached" : "MISSED");
}

std::string format_cpu_utilisation(double cpu_utilisation) {
  return fmt::format("# CPU utilisation per rank: {:.1f} %{}.\n", 100 * cpu_utilisation,
                     cpu_utilisation >= kMinCpuUtilisation ? "" : ": NOISY, timings are unreliable");
}

std::string format_interval(const std::vector<double>& seconds) {
  if (seconds.size() < 6) return "";
  const harness::SampleStats stats = harness::summarise(seconds);
  return fmt::format("#      95 % interval of a step: {:.4f} to {:.4f} ms\n", 1e3 * stats.low, 1e3 * stats.high);
}

}  // namespace skewbench::train
