#include "bench/train/results/progress.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdlib>

namespace skewbench::train {

namespace {

/// Open MPI gives every rank a pseudo-terminal even if mpirun is redirected, so check the launcher's output too.
bool shows_on_terminal(std::FILE* out) {
  if (isatty(fileno(out)) != 1) return false;
  if (!std::getenv("OMPI_COMM_WORLD_RANK")) return true;
  char target[256] = "";
  const std::string launcher = fmt::format("/proc/{}/fd/{}", getppid(), fileno(out));
  const auto length = readlink(launcher.c_str(), target, sizeof(target) - 1);
  return length > 0 && std::string_view(target).starts_with("/dev/") &&
         std::string_view(target) != "/dev/null";  // a pipe or a file otherwise
}

/// Returns a row's value for each worker. It is empty if the run does not record `name`.
std::vector<double> recorded_in(const RunDescription& run, const EvaluationRow& row, const std::string& name) {
  for (std::size_t k = 0; k < run.recorded.size(); ++k)
    if (run.recorded[k].first == name) return row.recorded[k];
  return {};
}

/// Empty if no class has an accuracy.
std::string worst_and_best_class(const std::vector<double>& accuracy) {
  std::vector<std::size_t> known;
  for (std::size_t c = 0; c < accuracy.size(); ++c)
    if (!std::isnan(accuracy[c])) known.push_back(c);
  if (known.empty()) return "";
  const auto [worst, best] = std::ranges::minmax(known, {}, [&](std::size_t c) { return accuracy[c]; });
  return fmt::format("  worst class {}: {:.1f} %  best {}: {:.1f} %", worst, 100 * accuracy[worst], best, 100 * accuracy[best]);
}

}  // namespace

Progress::Progress(std::FILE* out, bool is_active, int64_t steps, double epochs)
    : out_(out), is_active_(is_active), is_terminal_(is_active && shows_on_terminal(out)), steps_(steps), epochs_(epochs) {}

void Progress::clear() {
  if (is_dirty_) fmt::print(out_, "\r\033[K");
  is_dirty_ = false;
}

void Progress::headline(const std::string& text) {
  if (!is_active_) return;
  clear();
  fmt::print(out_, "{}\n", text);
  std::fflush(out_);
}

void Progress::step(int64_t step, double seconds) {
  if (!is_terminal_ || seconds - last_update_ < 0.2 || step == 0) return;
  last_update_ = seconds;
  const double share = static_cast<double>(step) / static_cast<double>(steps_), left = seconds * (1 - share) / share;
  fmt::print(out_, "\r\033[Kepoch {:.2f} of {:g}  step {} of {}  {:.0f} s  ETA {:.0f} s", share * epochs_, epochs_, step, steps_, seconds,
             left);
  std::fflush(out_);
  is_dirty_ = true;
}

void Progress::evaluation(const EvaluationRow& row, const std::string& metrics) {
  if (!is_active_) return;
  clear();
  const auto spread = [](const std::vector<double>& values) {
    const auto [low, high] = std::minmax_element(values.begin(), values.end());
    double above = 0;  // offsets from the minimum keep the mean of equal values exact
    for (const double value : values) above += value - *low;
    return std::array{*low + above / static_cast<double>(values.size()), *low, *high};
  };
  const auto [loss, loss_low, loss_high] = spread(row.loss);
  std::string line = fmt::format("epoch {:.2f}  loss {:.4g} [{:.4g} {:.4g}]", row.epoch, loss, loss_low, loss_high);
  if (!std::isnan(row.accuracy_of_average)) {
    const auto [accuracy, low, high] = spread(row.accuracy);
    line += fmt::format("  accuracy {:.1f} % [{:.1f} {:.1f}]  average {:.1f} %", 100 * accuracy, 100 * low, 100 * high,
                        100 * row.accuracy_of_average);
  } else {
    line += fmt::format("  average {:.4g}", row.loss_of_average);
  }
  if (!metrics.empty()) line += "  " + metrics;
  line += fmt::format("  consensus {:.2g}  {:.1f} s", row.consensus_distance, row.seconds_total);
  const double training = row.seconds_total - (row.seconds_evaluation.empty() ? 0 : std::ranges::max(row.seconds_evaluation));
  if (row.samples > 0 && training > 0) line += fmt::format("  {:.0f} samples/s", static_cast<double>(row.samples) / training);
  fmt::print(out_, "{}\n", line);
  std::fflush(out_);
}

void Progress::participation(const RunDescription& run, const EvaluationRow& row) {
  const std::vector<double> shares = recorded_in(run, row, "share_of_updates");
  if (shares.empty() || std::isnan(shares.front())) return;
  std::vector<double> staleness = recorded_in(run, row, "staleness");
  std::string line = fmt::format("shares {:.3g} to {:.3g} %", 100 * std::ranges::min(shares), 100 * std::ranges::max(shares));
  std::erase_if(staleness, [](double value) { return std::isnan(value); });  // workers that have delivered no update yet
  if (!staleness.empty()) line += fmt::format("  staleness {:.1f} to {:.1f}", std::ranges::min(staleness), std::ranges::max(staleness));
  headline(line + worst_and_best_class(row.accuracy_by_class));
}

}  // namespace skewbench::train
