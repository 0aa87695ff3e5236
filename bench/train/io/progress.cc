#include "bench/train/io/progress.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <condition_variable>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <numeric>
#include <sstream>

#include "base/names.h"
#include "bench/harness/results.h"

namespace skewbench::train {

namespace {

constexpr std::size_t kLogWidth = 80, kBarWidth = 20;
constexpr const char* kEraseLine = "\r\033[K";
constexpr const char* kContinuation = "    ";

/// Returns what a process's file descriptor is open on, or "".
std::string descriptor_target(pid_t process, int descriptor) {
  std::error_code ignored;
  return std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", process, descriptor), ignored).string();
}

pid_t parent_pid(pid_t process) {
  std::ifstream status(fmt::format("/proc/{}/status", process));
  pid_t parent = 0;
  for (std::string word; status >> word;)
    if (word == "PPid:") status >> parent;
  return parent;
}

/// Open MPI gives every rank a pseudo-terminal even if mpirun is redirected, so check the launcher's output too.
bool shows_on_terminal(std::FILE* out) {
  if (isatty(fileno(out)) != 1) return false;
  if (!std::getenv("OMPI_COMM_WORLD_RANK")) return true;
  const std::string own = descriptor_target(getpid(), fileno(out));
  if (own.empty()) return false;
  pid_t launcher = getppid();
  while (descriptor_target(launcher, fileno(out)) == own) launcher = parent_pid(launcher);  // a script around the rank
  const std::string target = descriptor_target(launcher, fileno(out));
  return target.starts_with("/dev/") && target != "/dev/null";  // a pipe or a file otherwise
}

/// Returns a row's value for each worker. It is empty if the run does not record `name`.
std::vector<double> recorded_in(const RunDescription& run, const EvaluationRow& row, const std::string& name) {
  for (std::size_t k = 0; k < run.recorded.size(); ++k)
    if (run.recorded[k].first == name) return row.recorded[k];
  return {};
}

/// Describes the classes with the lowest and highest accuracy. Empty if there are none.
std::string worst_and_best_class(const std::vector<double>& accuracy) {
  std::vector<std::size_t> known;
  for (std::size_t c = 0; c < accuracy.size(); ++c)
    if (!std::isnan(accuracy[c])) known.push_back(c);
  if (known.empty()) return "";
  const auto [worst, best] = std::ranges::minmax(known, {}, [&](std::size_t c) { return accuracy[c]; });
  return fmt::format("; worst class {}: {:.1f} %, best class {}: {:.1f} %", worst, 100 * accuracy[worst], best,
                     100 * accuracy[best]);
}

template <class Number>
double worker_mean(const std::vector<Number>& values) {
  return std::accumulate(values.begin(), values.end(), 0.0) / static_cast<double>(values.size());
}

/// "0:07", "12:30" or "5:02:00".
std::string clock_text(double seconds) {
  const int64_t whole = std::llround(seconds), minutes = whole / 60, hours = minutes / 60;
  if (hours > 0) return fmt::format("{}:{:02}:{:02}", hours, minutes % 60, whole % 60);
  return fmt::format("{}:{:02}", minutes, whole % 60);
}

/// Breaks `text` between words. The first line starts with `line`.
std::string wrapped_lines(const std::string& text, std::string line = "") {
  std::string lines;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    const bool has_words = !line.empty() && line != kContinuation;
    if (has_words && line.size() + 1 + word.size() > kLogWidth) {
      lines += line + "\n";
      line = kContinuation;
    } else if (has_words) {
      line += ' ';
    }
    line += word;
  }
  return lines + line + "\n";
}

std::string quoted_for_shell(const std::string& word) {
  const auto is_plain = [](unsigned char c) { return std::isalnum(c) || std::string_view("/._-+=:,@").contains(c); };
  if (std::ranges::all_of(word, is_plain)) return word;
  std::string quoted = "\"";
  for (const char c : word) {
    if (std::string_view("\"$`\\").contains(c)) quoted += '\\';
    quoted += c;
  }
  return quoted + "\"";
}

bool has_accuracy(const EvaluationRow& row) { return !std::isnan(row.accuracy_of_average); }

bool is_sample_of_workers(const EvaluationRow& row) { return row.loss.size() < row.payload_bytes.size(); }

/// One line of the table. The three scores are accuracies, or losses for a task without classes.
struct TableLine {
  std::string done, position, mean, worst, averaged, consensus, sent, time;
  std::string text() const {
    return fmt::format("{:>4} {:>10} {:>10} {:>10} {:>10} {:>10} {:>8} {:>9}", done, position, mean, worst, averaged,
                       consensus, sent, time);
  }
};

std::string table_header(const EvaluationRow& row, bool counts_steps) {
  const TableLine titles{"done", counts_steps ? "step" : "epoch", "mean", "worst", "averaged", "consensus", "sent",
                         "time"};
  const std::string workers = is_sample_of_workers(row) ? fmt::format("mean and worst of {} of {} workers",
                                                                      row.loss.size(), row.payload_bytes.size())
                                                        : "mean over workers, worst worker";
  return fmt::format("\n{} ({}, averaged model):\n{}\n", has_accuracy(row) ? "Accuracy in %" : "Loss", workers,
                     titles.text());
}

void fill_scores(const EvaluationRow& row, TableLine& line) {
  if (has_accuracy(row)) {
    line.mean = fmt::format("{:.1f}", 100 * worker_mean(row.accuracy));
    line.worst = fmt::format("{:.1f}", 100 * std::ranges::min(row.accuracy));
    line.averaged = fmt::format("{:.1f}", 100 * row.accuracy_of_average);
    return;
  }
  const double mean = worker_mean(row.loss);
  line.mean = fmt::format("{:.4g}", mean);
  line.worst = fmt::format("{:.4g}", std::isnan(mean) ? mean : std::ranges::max(row.loss));
  line.averaged = fmt::format("{:.4g}", row.loss_of_average);
}

}  // namespace

Progress::Progress(std::FILE* out, bool is_active, bool has_json)
    : out_(out), is_active_(is_active), is_terminal_(is_active && shows_on_terminal(out)), has_json_(has_json) {}

Progress::~Progress() { print(""); }

double Progress::seconds() const {
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - created_).count();
}

void Progress::print(const std::string& lines) {
  if (!is_active_) return;
  const std::lock_guard lock(mutex_);
  if (shows_bar_) std::fputs(kEraseLine, out_);
  shows_bar_ = false;
  std::fputs(lines.c_str(), out_);
  std::fflush(out_);
  last_line_ = seconds();
}

void Progress::log(const std::string& text) { print(wrapped_lines(text)); }

void Progress::log_shell_text(const std::string& text) {
  std::string lines, rest = text;
  while (rest.size() > kLogWidth) {
    const std::size_t blank = rest.rfind(' ', kLogWidth - 2);
    const bool has_fitting_end = blank != rest.npos && rest.size() - blank <= kLogWidth;
    const std::size_t separator = has_fitting_end ? blank : rest.find_last_of("/, ", kLogWidth - 2);
    const std::size_t length = separator == rest.npos ? kLogWidth - 1 : separator + 1;
    lines += rest.substr(0, length) + "\\\n";
    rest.erase(0, length);
  }
  print(lines + rest + "\n");
}

void Progress::begin(int64_t step, int64_t steps, bool counts_steps, double now) {
  std::unique_lock lock(mutex_);
  phase_ = Phase::training;
  first_step_ = step;
  step_ = step;
  steps_ = steps;
  counts_steps_ = counts_steps;
  began_ = now;
  lock.unlock();
  if (has_json_) print(line_end());
}

void Progress::step(int64_t step) {
  const std::lock_guard lock(mutex_);
  phase_ = Phase::training;
  step_ = step;
}

void Progress::evaluating() {
  const std::lock_guard lock(mutex_);
  phase_ = Phase::evaluating;
}

std::string Progress::percent(int64_t step) const { return fmt::format("{}%", 100 * step / steps_); }

std::string Progress::line_end(std::optional<double> evaluated_at) const {
  if (!has_json_ || phase_ == Phase::starting) return "\n";
  harness::Columns record = {{"step", step_}, {"steps", steps_}, {"first_step", first_step_}};
  if (evaluated_at) record.emplace_back("evaluated_at", *evaluated_at);
  return fmt::format(" # progress {}\n", harness::to_json(record));
}

void Progress::evaluation(const EvaluationRow& row, const std::string& metrics) {
  step(row.step);
  TableLine line;
  line.done = percent(row.step);
  line.position = counts_steps_ ? fmt::format("{}", row.step) : fmt::format("{:.2f}", row.epoch);
  fill_scores(row, line);
  line.consensus = fmt::format("{:.2g}", std::fabs(row.consensus_distance));  // NaN may have a sign
  line.sent = quantity_text(worker_mean(row.payload_bytes), kSizes);
  line.time = clock_text(row.seconds_total);
  const std::string header = has_header_ ? "" : table_header(row, counts_steps_);
  has_header_ = true;
  print(header + line.text() + line_end(row.seconds_total) +
        (metrics.empty() ? "" : wrapped_lines(metrics, kContinuation)));
}

std::string Progress::status(double now) const {
  if (phase_ == Phase::starting) return fmt::format("starting, {} so far", clock_text(now));
  if (phase_ == Phase::evaluating) return fmt::format("evaluating, {} so far", clock_text(now));
  const std::string position = fmt::format("step {} of {}", step_, steps_);
  if (step_ == first_step_) return fmt::format("{}, {} so far", position, clock_text(now));
  const double seconds_per_step = (now - began_) / static_cast<double>(step_ - first_step_);
  return fmt::format("{}, {} left", position, clock_text(seconds_per_step * static_cast<double>(steps_ - step_)));
}

void Progress::refresh(double now) {
  if (!is_active_) return;
  const std::lock_guard lock(mutex_);
  std::string text;
  if (is_terminal_) {
    const std::string filled(kBarWidth * static_cast<std::size_t>(step_) / static_cast<std::size_t>(steps_), '#');
    const std::string bar = fmt::format("{:>4} [{:.<{}}] {}", percent(step_), filled, kBarWidth, status(now));
    text = kEraseLine + bar.substr(0, kLogWidth - 1);  // a carriage return cannot erase a wrapped line
    shows_bar_ = true;
  } else if (now - last_line_ >= std::max(5.0, now / 20)) {
    text = fmt::format("{:>4} ({})", percent(step_), status(now)) + line_end();
    last_line_ = now;
  }
  std::fputs(text.c_str(), out_);
  std::fflush(out_);
}

void Progress::participation(const RunDescription& run, const EvaluationRow& row) {
  const std::vector<double> shares = recorded_in(run, row, "share_of_updates");
  if (shares.empty() || std::isnan(shares.front())) return;
  std::vector<double> staleness = recorded_in(run, row, "staleness");
  std::string line = fmt::format("Shares of the updates: {:.3g} to {:.3g} %", 100 * std::ranges::min(shares),
                                 100 * std::ranges::max(shares));
  // A worker that has delivered no update yet has no staleness.
  std::erase_if(staleness, [](double value) { return std::isnan(value); });
  if (!staleness.empty())
    line += fmt::format("; staleness {:.1f} to {:.1f}", std::ranges::min(staleness), std::ranges::max(staleness));
  log(line + worst_and_best_class(row.accuracy_by_class));
}

void Progress::result(const EvaluationRow& last) {
  std::string outcome = fmt::format("loss {:.4g}", worker_mean(last.loss));
  if (has_accuracy(last)) outcome = fmt::format("accuracy {:.1f} %, {}", 100 * worker_mean(last.accuracy), outcome);
  print("\n");
  if (is_sample_of_workers(last)) outcome += fmt::format(" (of {} sampled workers)", last.loss.size());
  log(fmt::format("Result: mean worker {}.", outcome));
  std::string cost = fmt::format("Cost:   {} sent per worker", quantity_text(worker_mean(last.payload_bytes), kSizes));
  const double training =
      last.seconds_total - (last.seconds_evaluation.empty() ? 0 : std::ranges::max(last.seconds_evaluation));
  if (training > 0) cost += fmt::format(", at {:.0f} samples/s in total", static_cast<double>(last.samples) / training);
  print(cost + ".\n");
}

void Progress::file(const std::string& path) {
  log_shell_text("File:   " + path);
  log_shell_text("Next:   skewbench report " + quoted_for_shell(path));
}

ProgressTicker::ProgressTicker(Progress& progress) {
  if (!progress.is_active()) return;
  thread_ = std::jthread([&progress](const std::stop_token& stop) {
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any stopped;
    while (!stopped.wait_for(lock, stop, std::chrono::milliseconds(250), [&] { return stop.stop_requested(); }))
      progress.refresh(progress.seconds());
  });
}

}  // namespace skewbench::train
