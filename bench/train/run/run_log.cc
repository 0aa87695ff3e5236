#include "bench/train/run/run_log.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cstdlib>

#include "bench/train/tasks/python_task.h"
#include "kernels/device/device.h"

namespace skewbench::train {
namespace {

/// "1 rank" or "2 ranks".
std::string pluralize(int64_t count, const char* noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

/// Rounds a number. A word such as "none" stays as it is.
std::string with_three_digits(const std::string& text) {
  char* end = nullptr;
  const double number = std::strtod(text.c_str(), &end);
  return *end == '\0' ? fmt::format("{:.3g}", number) : text;
}

std::string describe_graph(const Settings& settings, const TextPairs& topology_texts) {
  const bool uses_weights = !find_algorithm(settings.options.text("algorithm")).entry.has_own_weights;
  std::string text;
  if (settings.topology.group_size > 1) text = fmt::format(" in groups of {}", settings.topology.group_size);
  for (auto [name, value] : topology_texts) {
    std::ranges::replace(name, '_', ' ');
    const bool is_spectral = name == "spectral gap" || name == "smallest eigenvalue";
    if (name == "diameter") text += fmt::format(", {} {}", name, value);
    if (is_spectral && uses_weights) text += fmt::format(", {} {}", name, with_three_digits(value));
  }
  return fmt::format("{} of {} workers{}", settings.topology.name, settings.workers, text);
}

template <class T>
std::string describe_ranks(const LoadedCase<T>& run) {
  std::string text = pluralize(run.communicator.size(), "rank");
  if (run.settings.threads > 1) text += " of " + pluralize(run.settings.threads, "thread");
  if (const device::Queue* queue = run.trainer.queue())
    text += fmt::format(" on {}, {}, {}", device::properties().name, pluralize(queue->streams(), "stream"),
                        run.ctx.exchange().transport().name());
  if (run.cores.is_oversubscribed) text += " on fewer cores: timings are unreliable";
  return text;
}

}  // namespace

template <class T>
void log_header(Progress& progress, const LoadedCase<T>& run, const std::string& own_samples) {
  const Settings& settings = run.settings;
  progress.log_shell_text(settings.case_string);
  for (const std::string& choice : settings.choices) progress.log(choice);
  progress.log(describe_graph(settings, run.topology_texts));
  progress.log(fmt::format("{} parameters; {} steps; {}", run.ctx.task().layout().parameters(),
                           run.trainer.planned_steps(), describe_ranks(run)));
  if (settings.preflight) progress.log("preflight: " + run.preflight_report);
  if (!own_samples.empty()) progress.log(own_samples);
  if (!settings.initial_model.empty())
    progress.log("all workers start from the averaged model of " + settings.initial_model);
  if (!run.warning.empty()) progress.log("WARNING: " + run.warning);
  if (!run.gpu_affinity.empty()) progress.log("WARNING: " + run.gpu_affinity);
  if (!run.note.empty()) progress.log("NOTE: " + run.note);
  if (run.data.python)
    for (const std::string& note : run.data.python->notes()) progress.log("NOTE: " + note);
  if (const std::string note = run.trainer.algorithm().note(); !note.empty()) progress.log("NOTE: " + note);
}

template void log_header(Progress&, const LoadedCase<float>&, const std::string&);
template void log_header(Progress&, const LoadedCase<double>&, const std::string&);

void log_fallbacks(Progress& progress, const device::Queue& queue) {
  std::vector<std::string> fallbacks;
  for (const auto& [operation, reason] : queue.fallbacks())
    fallbacks.push_back(fmt::format("{} ({})", operation, reason));
  if (fallbacks.empty()) return;
  progress.log(fmt::format("hand-written kernels used where cuDNN has none: {}", fmt::join(fallbacks, ", ")));
}

void log_advice_after_divergence(Progress& progress, const Settings& settings, const std::string& out) {
  progress.log_shell_text("File:   " + out);
  progress.log(fmt::format("Try again with a smaller --lr than {}.", settings.options.text("lr")));
  if (settings.hyper.sparse_statistics)
    progress.log("Or try --running-stats mixed: sparse statistics can make a variance negative.");
}

}  // namespace skewbench::train
