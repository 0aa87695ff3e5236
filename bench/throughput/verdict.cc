#include "bench/throughput/verdict.h"

#include <fmt/format.h>

#include <cmath>

#include "bench/throughput/clock.h"
#include "bench/train/tasks/make_task.h"
#include "kernels/base/aligned.h"

namespace skewbench::train {

namespace {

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
  double error = 0, length = 0;
  for (std::size_t i = 0; i < got.size(); ++i) {
    error += std::pow(static_cast<double>(got[i]) - want[i], 2);
    length += std::pow(static_cast<double>(want[i]), 2);
  }
  // Infinity would pass any relative tolerance.
  const bool is_finite = std::isfinite(wanted_loss) && std::isfinite(length);
  return is_finite && length > 0 && std::fabs(loss - wanted_loss) <= tolerance / 10 * std::fabs(wanted_loss) &&
         std::sqrt(error) <= tolerance * std::sqrt(length);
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

}  // namespace skewbench::train
