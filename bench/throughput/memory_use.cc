#include "bench/throughput/speed.h"

#include <fmt/format.h>

#include <array>
#include <fstream>
#include <string>

#include "bench/throughput/verdict.h"
#include "bench/train/run/evaluation.h"
#include "bench/train/run/trainer.h"
#include "bench/train/tasks/make_task.h"

namespace skewbench::train {
namespace {

constexpr int kSteps = 2;

/// Peak resident set of this process in bytes, pages that it shares with other ranks included.
double peak_resident_bytes() {
  std::ifstream file("/proc/self/status");
  for (std::string line; std::getline(file, line);)
    if (line.starts_with("VmHWM:")) return 1024 * std::stod(line.substr(6));
  fail("/proc/self/status does not report the peak resident set (VmHWM)");
}

}  // namespace

bool measure_memory(const Settings& settings, const CaseData& data, double required_gigabytes,
                    const exchange::Communicator& communicator) {
  Trainer<float> trainer(settings, data.dataset, data.partition, communicator);
  Context<float>& ctx = trainer.context();
  Evaluator<float> evaluator(ctx, data.dataset, settings.eval_samples, settings.eval_workers);
  for (int step = 0; step < kSteps; ++step) trainer.step(0);
  const EvaluationNumbers numbers = evaluator.evaluate(/*full=*/false);

  enum { kPeak, kState, kBuffers, kSamples, kFailures, kCount };
  std::array<double, kCount> sums{};
  sums[kPeak] = peak_resident_bytes();
  sums[kState] = static_cast<double>(ctx.state().bytes());
  sums[kBuffers] = static_cast<double>(ctx.exchange().buffer_bytes());
  sums[kSamples] = static_cast<double>(data.dataset.train.bytes().size() + data.dataset.test.bytes().size());
  // Allocates a second model, so it comes after reading the peak.
  const Verdict checked = check_gradient(ctx, settings);
  sums[kFailures] = checked == Verdict::passed && is_finite(ctx) && std::isfinite(numbers.loss_of_average) ? 0 : 1;
  MPI_CALL(MPI_Allreduce(MPI_IN_PLACE, sums.data(), kCount, MPI_DOUBLE, MPI_SUM, communicator.handle()));

  const bool is_correct = sums[kFailures] == 0;
  if (communicator.rank() == 0) {
    const double gigabytes = 1e-9 * sums[kPeak];
    const std::string name = fmt::format("{} {}", settings.options.text("algorithm"), settings.topology.name);
    if (!is_correct)
      fmt::print("INCORRECT {} workers, {}: a gradient differs from the reference, or a loss is not finite\n",
                 settings.workers, name);
    else
      fmt::print("{:<8}{:>5} {:<24}{:>6.2f}{:>7.2f}{:>8.3f}{:>7.2f}  {}\n", "PASSED", settings.workers, name, gigabytes,
                 1e-9 * sums[kState], 1e-9 * sums[kBuffers], 1e-9 * sums[kSamples],
                 requirement(fmt::format("< {:g} GB", required_gigabytes), gigabytes < required_gigabytes));
  }
  return is_correct;
}

}  // namespace skewbench::train
